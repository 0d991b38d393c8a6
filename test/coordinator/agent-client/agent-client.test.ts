// Tests the requests that the coordinator sends to agents. Released agents expect exactly these methods, paths, scopes
// and bodies.

import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type IncomingMessage, type Server } from "node:http";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { afterEach, beforeEach, expect, test } from "vitest";
import { createAgentCalls } from "#coordinator/agent-client/agent-calls.ts";
import { createAgentShell } from "#coordinator/agent-client/agent-shell.ts";
import { type AgentClient, createAgentClient } from "#coordinator/agent-client/client.ts";
import { matchAgentRoute } from "#core/protocol/agent-api.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const world = new WorldModel();
const node = world.state.node.get(world.node("n1")) ?? expect.fail("no node");
const TASK = "a".repeat(25);

let folder: string;
let agent: Server;
let client: AgentClient;
let received: string[];
let sockets: Duplex[];
/** The status of the agent's responses. It does not respond if this is undefined. */
let status: number | undefined;
let problem: object;

function record({ method, url, headers }: IncomingMessage, rest: string): void {
  received.push(`${method} ${url} ${headers.authorization} ${rest}`.trim());
}

beforeEach(async () => {
  [received, sockets, status, problem] = [[], [], 200, { detail: "no way" }];
  folder = await mkdtemp(join(tmpdir(), "davit-agent-"));
  const path = join(folder, "agent.sock");
  agent = createServer((request, response) => {
    let body = "";
    request.on("error", () => {});
    request.on("data", (bytes: Buffer) => (body += bytes.toString()));
    request.on("end", () => {
      record(request, body);
      if (status !== undefined) response.writeHead(status).end(status === 200 ? "{}" : JSON.stringify(problem));
    });
  });
  agent.on("upgrade", (request: IncomingMessage, socket: Duplex) => {
    record(request, request.headers.upgrade ?? "");
    const accepted = "HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: davit-exec\r\n\r\n";
    socket.end(status === 200 ? accepted : `HTTP/1.1 ${status} No\r\ncontent-length: 0\r\n\r\n`);
  });
  await new Promise<void>((resolve) => agent.listen(path, resolve));
  client = createAgentClient({
    dial: async () => {
      const socket = connect(path);
      sockets.push(socket);
      return socket;
    },
    createToken: async (_node, scope) => scope,
  });
});

afterEach(async () => {
  agent.close();
  await rm(folder, { recursive: true });
});

test("each request to an agent has the method, path, scope and body that released agents expect", async () => {
  const calls = createAgentCalls(client);
  const { signal } = new AbortController();
  await calls.logs(node, TASK, { follow: "1", tail: "5" }, () => {}, signal);
  await calls.accessLog(node, { service: "shop_web", follow: "0" }, () => {}, signal);
  (await calls.exec(node, TASK, { argv: '["sh"]', tty: "1" })).destroy();
  await calls.state(node);
  await calls.measurePeer(node, node.id, true);
  await calls.trafficStats(node);
  await calls.usage(node);
  await createAgentShell(client, node).exec(["cat"], { stdin: "input", timeoutMs: 5_000 });
  await client.requestJson(node, "checkImage", { json: { reference: "a/b:1" } });
  await client.requestJson(node, "loadImage", { query: { reference: "a/b:1" }, bytes: [Buffer.from("archive")] });
  await client.requestJson(node, "pruneImages", { json: { references: [] } });
  expect(received).toEqual([
    `GET /v1/tasks/${TASK}/logs?follow=1&tail=5 Bearer agent:logs`,
    "GET /v1/ingress/log?service=shop_web&follow=0 Bearer agent:logs",
    `POST /v1/tasks/${TASK}/exec?argv=%5B%22sh%22%5D&tty=1 Bearer agent:exec davit-exec`,
    "GET /v1/state Bearer agent:observe",
    `GET /v1/peers?peer=${node.id}&stream=1 Bearer agent:observe`,
    "GET /v1/ingress/figures Bearer agent:observe",
    "GET /v1/usage Bearer agent:observe",
    'POST /v1/host/command Bearer agent:host {"argv":["cat"],"timeoutMs":5000}\ninput',
    'POST /v1/images/offer Bearer agent:host {"reference":"a/b:1"}',
    "POST /v1/images/load?reference=a%2Fb%3A1 Bearer agent:host archive",
    'POST /v1/images/keep Bearer agent:host {"references":[]}',
  ]);
  expect(sockets.filter((socket) => !socket.destroyed)).toEqual([]);
});

test("a request matches an endpoint of the agent's API only with the right method and a valid task ID", () => {
  expect(matchAgentRoute("GET", `/v1/tasks/${TASK}/logs`)).toEqual({ name: "taskLogs", taskId: TASK });
  expect(matchAgentRoute("POST", "/v1/images/keep")).toEqual({ name: "pruneImages", taskId: "" });
  expect(matchAgentRoute("GET", "/v1/images/keep")).toBeUndefined();
  for (const id of ["", "short", "{taskId}"]) expect(matchAgentRoute("GET", `/v1/tasks/${id}/logs`)).toBeUndefined();
});

test("when an agent lacks the endpoint for host commands, the error says that the agent is too old", async () => {
  status = 404;
  const tooOld = { code: "not_supported", message: expect.stringContaining("too old") as unknown };
  await expect(createAgentShell(client, node).exec(["true"])).rejects.toMatchObject(tooOld);
  expect(sockets.filter((socket) => !socket.destroyed)).toEqual([]);
});

test("when an agent rejects a host command, the error includes the command, the node and the agent's reason", async () => {
  status = 429;
  await expect(createAgentShell(client, node).exec(["true"])).rejects.toMatchObject({
    code: "unavailable",
    message: "cannot run true on n1: n1: no way",
  });
});

test("an agent request without a response times out and closes its socket", async () => {
  status = undefined;
  await expect(client.requestJson(node, "state", {}, 1)).rejects.toMatchObject({
    code: "unavailable",
    message: "cannot reach the agent of n1: no answer within 0.001 s",
  });
  expect(sockets[0]?.destroyed).toBe(true);
});

test("an agent request whose body cannot be read fails with the read error, not with an agent error", async () => {
  function* bytes(): Generator<Uint8Array> {
    yield Buffer.from("half");
    throw new Error("the layer's file is missing");
  }
  await expect(
    client.requestJson(node, "loadImage", { query: { reference: "a" }, bytes: bytes() }),
  ).rejects.toMatchObject({
    message: "the layer's file is missing",
  });
});

test("a request times out while its node is still connecting, and is not sent afterwards", async () => {
  const dial = Promise.withResolvers<Duplex>();
  const slow = createAgentClient({ dial: () => dial.promise, createToken: async () => "" });
  await expect(slow.requestJson(node, "state", {}, 1)).rejects.toThrow("n1: no answer within");
  const written: unknown[] = [];
  const socket = new Duplex({ read: () => undefined, write: (bytes) => void written.push(bytes) });
  dial.resolve(socket);
  await new Promise((resolve) => socket.once("close", resolve));
  expect(written).toEqual([]);
});

test.each([
  [{ detail: "any wording", kind: "staged_data_missing" }, "staged_data_missing"],
  [{ detail: "no way" }, undefined],
])("an agent's refusal keeps its kind: %j", async (response, kind) => {
  [status, problem] = [409, response];
  await expect(createAgentCalls(client).state(node)).rejects.toMatchObject({ code: "conflict", kind });
});

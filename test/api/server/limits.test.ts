// Tests per-caller limits, so that one caller cannot exhaust the API for others. Covers concurrent requests, unfinished
// bodies, cached responses, and logs and commands on nodes.

import { connect, type Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import type { ApiContext } from "#api/server/context.ts";
import { IdempotencyCache } from "#api/server/idempotency-cache.ts";
import { MAX_REQUESTS_PER_TOKEN } from "#api/server/limits.ts";
import { MIN_PROGRESS_BYTES, PROGRESS_INTERVAL_MS, RequestBodyReader } from "#api/server/request-body.ts";
import type { DavitClient } from "#client/types.ts";
import type { LogMessage } from "#contract/services/tasks.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { collect, deploy, serve, type Serving, until } from "../serving.ts";

const SHOP = stackOf("shop", [serviceOf("shop", "web")]);

type Upload = { readonly socket: Socket; readonly answer: () => string; readonly isClosed: () => boolean };

/** Starts a PUT of a stack on a new connection and sends only the headers. The test sends the body itself. */
async function upload({ url }: Serving, token: string, announced: number, path = "/v1/stacks/shop"): Promise<Upload> {
  let text = "";
  let isClosed = false;
  const socket = connect(Number(new URL(url).port), "127.0.0.1");
  socket.on("data", (data) => void (text += String(data)));
  socket.on("error", () => undefined);
  socket.on("close", () => void (isClosed = true));
  onTestFinished(() => void socket.destroy());
  await new Promise((resolve) => socket.once("connect", resolve));
  const headers = [
    `authorization: Bearer ${token}`,
    "host: 127.0.0.1",
    "content-type: application/json",
    `content-length: ${announced}`,
  ];
  socket.write(`PUT ${path} HTTP/1.1\r\n${headers.join("\r\n")}\r\n\r\n`);
  return { socket, answer: () => text, isClosed: () => isClosed };
}

/**
 * Sends a request that creates a token, with an Idempotency-Key. It uses TCP if `token` is given and the socket
 * otherwise.
 */
async function create(serving: Serving, key: string, body: unknown, token?: string): Promise<Response> {
  const headers = { "content-type": "application/json", "idempotency-key": key };
  const init = { method: "POST", body: JSON.stringify(body) };
  return token === undefined
    ? await fetch("http://localhost/v1/tokens", { ...init, headers, unix: serving.socketPath })
    : await fetch(`${serving.url}/v1/tokens`, {
        ...init,
        headers: { ...headers, authorization: `Bearer ${token}` },
      });
}

describe("unfinished request bodies", () => {
  test("one token's unfinished API requests do not block requests with other tokens or over the Unix socket", async () => {
    const serving = await serve();
    const token = await serving.tokenOf("deployer");
    const other = await serving.clientOf("viewer");
    const uploads = await Promise.all(Array.from({ length: 300 }, () => upload(serving, token, 100)));
    await until(
      () => uploads.filter(({ answer }) => answer().startsWith("HTTP/1.1 429")).length >= 300 - MAX_REQUESTS_PER_TOKEN,
    );
    expect(uploads.filter(({ answer }) => answer() === "").length).toBe(MAX_REQUESTS_PER_TOKEN);
    expect(await serving.client("GET /v1/nodes")).toEqual([]);
    expect(await other("GET /v1/nodes")).toEqual([]);
    for (const { socket } of uploads) socket.destroy();
    const own = await serving.clientOf("deployer");
    await deploy(own, SHOP);
  });

  test("a caller without permission is refused before its request body is read", async () => {
    const serving = await serve();
    const refused = await upload(serving, await serving.tokenOf("viewer"), 1_000_000);
    await until(() => refused.answer().includes("forbidden"));
    expect(refused.answer()).toMatch(/^HTTP\/1.1 403/);
    const unknown = await upload(serving, "no-token", 1_000_000);
    await until(() => unknown.answer() !== "");
    expect(unknown.answer()).toMatch(/^HTTP\/1.1 401/);
  });

  test("a stalled request body times out with 408, and its connection is closed", async () => {
    const clock = new FakeClock();
    const serving = await serve({ clock });
    const stuck = await upload(serving, await serving.tokenOf("deployer"), 1_000);
    await until(() => {
      void clock.advance(PROGRESS_INTERVAL_MS);
      return stuck.isClosed();
    });
    expect(stuck.answer()).toMatch(/^HTTP\/1.1 408/);
    expect(stuck.answer()).toContain("did not arrive in time");
  });

  test("a slow upload succeeds as long as it makes progress", async () => {
    const clock = new FakeClock();
    const bodies = new RequestBodyReader(clock);
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
    const writer = writable.getWriter();
    const request = new Request("http://localhost", { method: "PUT", body: readable });
    const received = bodies.read(request, { id: "socket", name: "socket", scopes: [] });
    for (let piece = 0; piece < 100; piece++) {
      await writer.write(new Uint8Array(MIN_PROGRESS_BYTES).fill(piece));
      await clock.advance(PROGRESS_INTERVAL_MS);
    }
    await writer.close();
    const { bytes } = await received;
    expect([bytes.length, bytes[0], bytes.at(-1)]).toEqual([100 * MIN_PROGRESS_BYTES, 0, 99]);
  });

  test("a request is refused if its token is revoked while the body is still arriving", async () => {
    const serving = await serve();
    const token = await serving.tokenOf("deployer");
    const body = JSON.stringify(SHOP);
    const late = await upload(serving, token, body.length);
    late.socket.write(body.slice(0, 50));
    await new Promise((resolve) => setTimeout(resolve, 50));
    await serving.client("DELETE /v1/tokens/{ref}", { ref: "deployer 1" });
    late.socket.write(body.slice(50));
    await until(() => late.answer() !== "");
    expect(late.answer()).toMatch(/^HTTP\/1.1 401/);
    expect(await serving.client("GET /v1/stacks")).toEqual([]);
  });
});

describe("cached responses to repeated requests", () => {
  const request = { name: "ci", role: "admin" };

  test("cached responses are not shared between Unix socket callers and a token named 'socket', or between a revoked and a new token of the same name", async () => {
    const serving = await serve();
    const made = await create(serving, "k1", request);
    expect(made.status).toBe(201);
    const { token } = await serving.client("POST /v1/tokens", { body: { name: "socket", role: "admin" } });
    const repeated = await create(serving, "k1", request, token);
    expect([repeated.status, await repeated.text()]).toEqual([409, expect.stringContaining("already_exists")]);
    expect((await create(serving, "k2", { name: "x", role: "viewer" }, token)).status).toBe(201);
    expect(serving.backend.entries.at(-1)?.actor).toBe("socket (token)");
    await serving.client("DELETE /v1/tokens/{ref}", { ref: "socket" });
    const next = await serving.client("POST /v1/tokens", { body: { name: "socket", role: "admin" } });
    expect((await create(serving, "k2", { name: "x", role: "viewer" }, next.token)).status).toBe(409);
  });

  test("access is checked before a cached response is returned", async () => {
    const serving = await serve();
    const { id, token } = await serving.client("POST /v1/tokens", { body: { name: "boss", role: "admin" } });
    expect((await create(serving, "k1", request, token)).status).toBe(201);
    expect((await create(serving, "k1", request, token)).status).toBe(201);
    const records = serving.backend.model.state.userToken;
    const record = [...records.values()].find((one) => one.id === id);
    if (record === undefined) throw new Error("the token has no record");
    records.set(record.id, { ...record, role: "viewer" });
    expect((await create(serving, "k1", request, token)).status).toBe(401);
    records.set(record.id, { ...record, revokedAtMs: 1 });
    expect((await create(serving, "k1", request, token)).status).toBe(401);
  });

  test("when one caller fills the response cache, only that caller's entries are evicted", async () => {
    const answers = new IdempotencyCache(() => 0, 100_000);
    let runs = 0;
    const ask = async (caller: string, key: string, length: number): Promise<void> => {
      const c = {
        req: { method: "POST", url: "http://localhost/v1/x", header: () => key },
        get: () => ({ id: caller }),
        res: new Response("x".repeat(length)),
      } as unknown as ApiContext;
      await answers.handle(c, new Uint8Array(), async () => void (runs += 1));
    };
    await ask("small", "first", 10);
    for (let at = 0; at < 40; at++) await ask("large", `key ${at}`, 5_000);
    runs = 0;
    await ask("small", "first", 10);
    await ask("large", "key 39", 10);
    expect(runs).toBe(0);
    await ask("large", "key 0", 10);
    expect(runs).toBe(1);
  });
});

describe("logs and commands on a node", () => {
  test("one token cannot use up all of a node's log streams, so other callers can still follow logs", async () => {
    const serving = await serve();
    const { backend, client } = serving;
    backend.model.node("n1");
    await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 20 })]));
    backend.run(5_000);
    let open = 0;
    backend.taskLogs = async (_id, { follow }, _onLine, signal) => {
      if (!follow) return;
      open += 1;
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      open -= 1;
    };
    const stop = new AbortController();
    const follow = (by: DavitClient): readonly LogMessage[] =>
      collect<LogMessage>(by.serviceLogs("shop_web", { follow: true }, stop.signal)).got;
    const viewer = await serving.clientOf("viewer");
    follow(viewer);
    follow(viewer);
    await until(() => open === 40);
    const refused = follow(viewer);
    await until(() => refused.length >= 20);
    expect(refused[0]).toMatchObject({
      message: expect.stringContaining(
        "too many log streams and exec sessions: 'viewer 1' on n1 already has 40 open",
      ) as string,
    });
    follow(await serving.clientOf("deployer"));
    await until(() => open === 56);
    follow(client);
    await until(() => open === 76);
    stop.abort();
    await until(() => open === 0);
  });
});

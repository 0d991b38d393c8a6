// Tests calls from the coordinator to an agent whose connection closes in the middle of the response. The error must
// name the node.

import { mkdtemp, rm } from "node:fs/promises";
import { connect, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { type AgentCalls, createAgentCalls } from "#coordinator/agent-client/agent-calls.ts";
import { createAgentClient } from "#coordinator/agent-client/client.ts";
import type { AgentLogLine } from "#core/protocol/agent-api.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const world = new WorldModel();
const node = world.state.node.get(world.node("n1")) ?? expect.fail("no node");
const HEAD = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
const LINE = JSON.stringify({
  stream: "stdout",
  at: "2026-01-01T00:00:00Z",
  text: "up",
  attempt: 1,
} satisfies AgentLogLine);

let folder: string;
let agent: Server;
let calls: AgentCalls;
/** The bytes that the agent sends before it closes the connection. */
let partialResponse: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "davit-agent-"));
  const path = join(folder, "agent.sock");
  agent = createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", () => socket.end(partialResponse));
  });
  await new Promise<void>((resolve) => agent.listen(path, resolve));
  calls = createAgentCalls(
    createAgentClient({
      dial: () => Promise.resolve(connect(path)),
      createToken: () => Promise.resolve("t"),
    }),
  );
});

afterEach(async () => {
  agent.close();
  await rm(folder, { recursive: true });
});

/** Encodes one chunk of a chunked HTTP body. */
function encodeChunk(text: string): string {
  return `${text.length.toString(16)}\r\n${text}\r\n`;
}

const TRUNCATED_ERROR = {
  code: "unavailable",
  message: expect.stringMatching(/^the agent of n1 did not finish its response: /) as unknown,
};

test("a truncated response from an agent fails with an error that names the node", async () => {
  partialResponse = HEAD + encodeChunk('{"half":');
  await expect(calls.state(node)).rejects.toMatchObject(TRUNCATED_ERROR);
});

test("a truncated log stream delivers the lines received so far, then fails with an error that names the node", async () => {
  partialResponse = HEAD + encodeChunk(`${LINE}\n`);
  const lines: AgentLogLine[] = [];
  const reading = calls.logs(
    node,
    "t1",
    { follow: "0" },
    (line) => void lines.push(line),
    new AbortController().signal,
  );
  await expect(reading).rejects.toMatchObject(TRUNCATED_ERROR);
  expect(lines.map(({ text }) => text)).toEqual(["up"]);
});

test("a caller that aborts a log stream gets no error", async () => {
  const stop = new AbortController();
  partialResponse = HEAD + encodeChunk(`${LINE}\n`);
  await expect(calls.logs(node, "t1", { follow: "0" }, () => stop.abort(), stop.signal)).resolves.toBeUndefined();
});

// Tests how a client with the addresses of a primary and its standby chooses one, and which requests it repeats.

import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { createClient } from "#client/client.ts";
import { createFailoverTransport } from "#client/failover.ts";
import { type ClientTarget, createTransport } from "#client/transport.ts";
import { DavitError } from "#core/base/errors.ts";
import { RateLimitError } from "#ports/rate-limit.ts";
import { serve } from "#test/api/serving.ts";

type Reply = "ok" | "cut" | "silent" | "no_primary" | "refusal";
type Member = { readonly target: ClientTarget; readonly requests: string[] };

const GONE: ClientTarget = { kind: "socket", socketPath: "/nonexistent/davit.sock" };
const [READ, WRITE] = [{ method: "GET", path: "/v1/nodes" } as const, { method: "POST", path: "/v1/tokens" } as const];

/** Starts a server that replies as `replyTo` says. `requests` lists all but the health checks. */
async function startMember(replyTo: (isHealthCheck: boolean, requests: readonly string[]) => Reply): Promise<Member> {
  const folder = mkdtempSync(join(tmpdir(), "davit-failover-"));
  const [socketPath, requests] = [join(folder, "s"), [] as string[]];
  const server = createServer(({ method, url }, response) => {
    const isHealthCheck = url === "/v1/health";
    if (!isHealthCheck) requests.push(`${method} ${url}`);
    send(response, replyTo(isHealthCheck, requests));
  });
  await new Promise<void>((resolve) => void server.listen(socketPath, resolve));
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
    rmSync(folder, { recursive: true });
  });
  return { target: { kind: "socket", socketPath }, requests };
}

function send(response: ServerResponse, reply: Reply): void {
  const problem = { code: "unavailable", detail: reply, ...(reply === "no_primary" && { kind: reply }) };
  if (reply === "cut") response.socket?.destroy();
  else if (reply === "ok") response.end('"done"');
  else if (reply !== "silent") response.writeHead(503).end(JSON.stringify(problem));
}

/** Has a primary until the first request, to which it gives this reply. */
function startDyingMember(reply: Reply): Promise<Member> {
  return startMember((isHealthCheck, requests) => (isHealthCheck ? (requests.length === 0 ? "ok" : "cut") : reply));
}

/**
 * Returns a transport with a fake clock. The delay before the next address is asked passes only if `isFirstSlow`, so
 * that the choice does not depend on this machine's speed.
 */
function failover(targets: readonly ClientTarget[], isFirstSlow = false) {
  const waits: string[] = [];
  let nowMs = 0;
  const transport = createFailoverTransport(
    targets.map((target) => createTransport(target, { headersTimeoutMs: 60_000 })),
    {
      nowMs: () => nowMs,
      pause: (delayMs, signal) =>
        signal === undefined || isFirstSlow ? Promise.resolve(void (nowMs += delayMs)) : new Promise(() => undefined),
      onWait: (message) => void waits.push(message),
    },
  );
  return { transport, waits, advance: (delayMs: number) => void (nowMs += delayMs) };
}

test("a client with two addresses reads and writes through the second if nothing listens at the first", async () => {
  const { socketPath } = await serve();
  const client = createClient([GONE, { kind: "socket", socketPath }]);
  await client("POST /v1/tokens", { body: { name: "ci", role: "viewer" } });
  expect(await client("GET /v1/tokens")).toMatchObject([{ name: "ci" }]);
});

test("a client sends no writes to a coordinator that has lost its data and started an empty cluster", async () => {
  const [empty, real] = [await serve(), await serve()];
  real.backend.model.node("n1");
  const client = createClient([empty, real].map(({ socketPath }) => ({ kind: "socket", socketPath })));
  await client("POST /v1/tokens", { body: { name: "ci", role: "viewer" } });
  expect([await empty.client("GET /v1/tokens"), await real.client("GET /v1/tokens")]).toMatchObject([[], [{}]]);
});

test("reads that start together and the write after them share one health check, and a later write has its own", async () => {
  let checkCount = 0;
  const member = await startMember((isHealthCheck) => ((checkCount += Number(isHealthCheck)), "ok"));
  const { transport, advance } = failover([member.target, GONE]);
  await Promise.all([transport.json(READ), transport.json(READ)]);
  await transport.json(WRITE);
  expect([checkCount, member.requests.length]).toEqual([1, 3]);
  advance(1_000);
  await transport.json(WRITE);
  expect(checkCount).toBe(2);
});

test("a write that finds the socket gone after its health check goes to the other address", async () => {
  const [first, second] = [await startMember(() => "ok"), await startMember(() => "ok")];
  const { transport } = failover([first.target, second.target]);
  await transport.json(READ);
  if (first.target.kind === "socket") rmSync(first.target.socketPath);
  await transport.json(WRITE);
  expect(second.requests).toEqual(["POST /v1/tokens"]);
});

test("the answer to a read does not count if its coordinator fails the health check", async () => {
  const [empty, real] = [await serve(), await serve()];
  real.backend.model.node("n1");
  const client = createClient([empty, real].map(({ socketPath }) => ({ kind: "socket", socketPath })));
  expect(await client("GET /v1/nodes")).toMatchObject([{ name: "n1" }]);
});

test("a write is not sent to a machine that does not answer the health check", async () => {
  const [first, second] = [await startMember(() => "silent"), await startMember(() => "ok")];
  expect(await failover([first.target, second.target], true).transport.json(WRITE)).toBe("done");
  expect([first.requests, second.requests]).toEqual([[], ["POST /v1/tokens"]]);
});

test.each([
  ["a read without an answer", READ, "cut"],
  ["a write that a member without a primary has refused", WRITE, "no_primary"],
] as const)("%s is repeated at the other member", async (_name, request, reply) => {
  const [first, second] = [await startDyingMember(reply), await startMember(() => "ok")];
  expect(await failover([first.target, second.target]).transport.json(request)).toBe("done");
  expect([first.requests.length, second.requests.length]).toEqual([1, 1]);
});

test("a write or a command without an answer is not repeated, and the error says that it may have been carried out", async () => {
  for (const method of ["json", "upgrade"] as const) {
    const [first, second] = [await startDyingMember("cut"), await startMember(() => "ok")];
    const sent = failover([first.target, second.target]).transport[method](method === "json" ? WRITE : READ);
    await expect(sent).rejects.toMatchObject({ code: "unavailable", hint: expect.stringContaining("may or may not") });
    expect([first.requests.length, second.requests]).toEqual([1, []]);
  }
});

test("the client does not retry a request on the other coordinator after the primary has answered with an error or an upload has begun", async () => {
  const upload = { ...WRITE, archive: Readable.from([Buffer.from("data")]) };
  for (const [request, reply] of [[READ, "refusal"] as const, [upload, "no_primary"] as const]) {
    const [first, second] = [await startMember((isCheck) => (isCheck ? "ok" : reply)), await startMember(() => "ok")];
    await expect(failover([first.target, second.target]).transport.json(request)).rejects.toThrow(reply);
    expect([first.requests.length, second.requests]).toEqual([1, []]);
  }
});

test("a request that is waiting for the standby to take over keeps waiting while no coordinator address answers", async () => {
  let checkCount = 0;
  const member = await startMember((isHealthCheck, requests) => {
    if (isHealthCheck) checkCount += 1;
    if (requests.length === 0 || checkCount === 1) return "no_primary";
    return checkCount < 4 ? "cut" : "ok";
  });
  expect(await failover([GONE, member.target], true).transport.json(WRITE)).toBe("done");
});

test("a client request waits for the standby to take over, reports the wait once, and gives up if no primary appears", async () => {
  const slow = await startMember((_isHealthCheck, requests) => (requests.length < 3 ? "no_primary" : "ok"));
  const { transport, waits } = failover([GONE, slow.target], true);
  expect([await transport.json(WRITE), waits]).toEqual(["done", ["waiting up to 15 s for a primary coordinator …"]]);
  const waiting = await startMember(() => "no_primary");
  await expect(failover([GONE, waiting.target], true).transport.json(READ)).rejects.toThrow("no_primary");
});

test("the client sends a request for the standby status even to a coordinator that has no primary", async () => {
  const waiting = await startMember((isHealthCheck) => (isHealthCheck ? "no_primary" : "ok"));
  expect(await failover([GONE, waiting.target], true).transport.json({ ...READ, path: "/v1/standby" })).toBe("done");
});

test("if no coordinator address answers, the client fails immediately with the reason for each address", async () => {
  const { transport, waits } = failover([GONE, GONE]);
  const detail = { message: expect.stringContaining("/nonexistent/davit.sock: there is no socket") };
  await expect(transport.json(READ)).rejects.toMatchObject({ code: "unavailable", details: [detail, detail] });
  expect(waits).toEqual([]);
});

function failingLogin(error: DavitError): ClientTarget {
  return { kind: "dial", dial: () => Promise.reject(error), displayAddress: "ssh://n1" };
}

test("if no login succeeds, the error has the advice of the host that has answered", async () => {
  const details = [{ message: "the key is locked" }];
  const dead = new DavitError("ssh_failed", "no answer", { kind: "host_unreachable", hint: "start it" });
  const locked = new DavitError("ssh_failed", "no key", { kind: "no_ssh_key", hint: "run ssh-add", details });
  await expect(failover([dead, locked].map(failingLogin)).transport.json(READ)).rejects.toMatchObject({
    hint: "run ssh-add",
    details: expect.arrayContaining(details),
  });
});

test("if the standby does not reach the primary, a request waits for the rate limit of the primary's host", async () => {
  const limit = new RateLimitError("n1", 1);
  const standby = await startMember(() => "no_primary");
  await expect(failover([failingLogin(limit), standby.target], true).transport.json(WRITE)).rejects.toBe(limit);
});

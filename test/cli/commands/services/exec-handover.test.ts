// Tests that `exec` waits for a coordinator that is away for a moment, and never starts a command twice.

import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { problemOf } from "#api/server/errors.ts";
import { createClient } from "#client/client.ts";
import { DavitError } from "#core/base/errors.ts";
import { Harness } from "../../harness.ts";

/** A coordinator that lists one running task. It answers the first requests to start a command with "no primary". */
function setUp(env: Record<string, string> = { DAVIT_HOST: "/run/davit.sock" }) {
  const folder = mkdtempSync(join(tmpdir(), "davit-exec-"));
  const socketPath = join(folder, "davit.sock");
  const starts: string[] = [];
  const server = createServer((_, response) => response.end(JSON.stringify([{ id: "t1", state: "running" }])));
  server.on("upgrade", ({ url = "" }, socket) => {
    const body = JSON.stringify(problemOf(new DavitError("unavailable", "no primary", { kind: "no_primary" })));
    socket.end(starts.push(url) > 2 ? "" : `HTTP/1.1 503 Unavailable\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
  });
  onTestFinished(() => (server.close(), rmSync(folder, { recursive: true })));
  const client = createClient({ kind: "socket", socketPath });
  return { client, env, starts, listen: () => server.listen(socketPath) };
}

const EXEC = ["service", "exec", "shop_web", "true"];

test("exec waits for the socket and for a primary, but does not repeat a start that got no answer", async () => {
  const { client, env, starts, listen } = setUp();
  let isBack = false;
  const cli = new Harness({ client, env, passes: () => isBack });
  const ended = cli.run(...EXEC);
  await vi.waitFor(() => expect(cli.stderr).toContain("waiting up to 15 s"));
  await new Promise((resolve) => listen().once("listening", resolve));
  isBack = true;
  cli.elapse(500);
  expect([await ended, starts.length], cli.stderr).toEqual([5, 3]);
  expect(cli.stderr).toContain("may or may not have started");
});

test("exec gives up after 15 s, with the reason", async () => {
  const cli = new Harness({ ...setUp(), nowMs: 0 });
  expect([await cli.run(...EXEC), cli.nowMs]).toEqual([5, 15_000]);
  expect(cli.stderr).toContain("there is no socket");
});

test("exec does not wait on a machine without a cluster", async () => {
  const cli = new Harness({ ...setUp({ HOME: "/nonexistent" }), nowMs: 0 });
  expect([await cli.run(...EXEC), cli.nowMs]).toEqual([5, 0]);
});

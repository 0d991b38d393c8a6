// Tests the HTTP health check against a server on the loopback address.

import { gzipSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { FakeEngine } from "#test/fakes/fake-engine.ts";
import { MAX_OUTPUT_BYTES } from "#workers/agent/engine/run-command.ts";
import { createProbeRunner } from "#workers/agent/tasks/probes.ts";
import { taskId } from "../agent-world.ts";

test("an HTTP health check calls the task's address and port, whatever its path starts with", async () => {
  const requested: string[] = [];
  const serve = (name: string): number => {
    const server = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      fetch: ({ url }) => (requested.push(`${name} ${url.slice(new URL(url).origin.length)}`), new Response("")),
    });
    onTestFinished(() => server.stop(true));
    return server.port ?? 0;
  };
  const [port, otherPort] = [serve("task"), serve("other")];
  const runner = createProbeRunner(new FakeEngine(new FakeClock(), []), new FakeClock());
  const otherServer = `@127.0.0.1:${otherPort}/`;
  for (const path of ["/ready?a=1", "", "?a=1", "ready", otherServer]) {
    const times = { intervalMs: 1_000, timeoutMs: 60_000, startPeriodMs: 0, startIntervalMs: 1_000 };
    const health = { probe: { kind: "http" as const, port, path }, retries: 1, ...times };
    const result = await runner.probe({ containerId: "c1", taskId: taskId(1), address: "127.0.0.1", health });
    expect(result).toEqual({ ok: true, output: "" });
  }
  expect(requested).toEqual(["task /ready?a=1", "task /", "task /?a=1", "task /ready", `task /${otherServer}`]);
});

/** Checks a server that answers with `respond`, and returns the result. */
function probeOf(respond: (request: Request) => Response, path = "/") {
  const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: respond });
  onTestFinished(() => server.stop(true));
  const times = { intervalMs: 1_000, timeoutMs: 600_000, startPeriodMs: 0, startIntervalMs: 1_000 };
  const health = { probe: { kind: "http" as const, port: server.port ?? 0, path }, retries: 1, ...times };
  const runner = createProbeRunner(new FakeEngine(new FakeClock(), []), new FakeClock());
  return runner.probe({ containerId: "c1", taskId: taskId(1), address: "127.0.0.1", health });
}

test.each([200, 500])("an HTTP health check closes the connection of a response %i that never ends", async (status) => {
  const closed = Promise.withResolvers<void>();
  const body = new ReadableStream({ start: (stream) => stream.enqueue(Buffer.alloc(100_000, "x")) });
  const { ok, output } = await probeOf(({ signal }) => {
    signal.addEventListener("abort", () => closed.resolve());
    return new Response(body, { status });
  });
  expect([ok, /x*$/.exec(output)?.[0].length]).toEqual(status === 200 ? [true, 0] : [false, MAX_OUTPUT_BYTES]);
  await closed.promise;
});

test("an HTTP health check asks for an uncompressed response, and does not unpack one that is compressed anyway", async () => {
  const encodings: unknown[] = [];
  const { output } = await probeOf(({ headers }) => {
    encodings.push(headers.get("accept-encoding"));
    return new Response(gzipSync("x".repeat(1_000_000)), { status: 500, headers: { "content-encoding": "gzip" } });
  });
  expect(encodings).toEqual(["identity"]);
  expect(output).toContain("500 Internal Server Error");
  expect(output).not.toContain("xxxx");
});

test("the failure of an HTTP health check names its path without the query, which may have a key", async () => {
  const { output } = await probeOf(() => new Response("", { status: 404 }), "/ready?key=secret");
  expect(output).toMatch(/^GET :\d+\/ready\?…: 404/);
});

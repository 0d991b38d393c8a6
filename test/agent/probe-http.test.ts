// Tests the HTTP health check against a server on the loopback address.

import { expect, onTestFinished, test } from "vitest";
import { createProbeRunner } from "../../workers/agent/tasks/probes.ts";
import { FakeClock } from "../fakes/fake-clock.ts";
import { FakeEngine } from "../fakes/fake-engine.ts";
import { taskId } from "./agent-world.ts";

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

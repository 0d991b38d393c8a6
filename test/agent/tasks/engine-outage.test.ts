// Tests how the agent behaves while its container engine does not respond. Covers the parts that the simulator replaces
// with fakes.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { EngineError } from "#ports/container-engine.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { FakeEngine } from "#test/fakes/fake-engine.ts";
import { template } from "#test/fakes/world-model.ts";
import { liveContainers } from "#workers/agent/host/live-containers.ts";
import { NodeInfoReader } from "#workers/agent/host/node-info.ts";
import { Prober } from "#workers/agent/tasks/prober.ts";
import { createProbeRunner } from "#workers/agent/tasks/probes.ts";

class StoppedEngine extends FakeEngine {
  override ping(): Promise<never> {
    return Promise.reject(new EngineError("unreachable", "the container engine does not answer"));
  }

  override exec(): Promise<never> {
    return this.ping();
  }
}

class HangingEngine extends FakeEngine {
  override ping(): Promise<never> {
    return new Promise(() => {});
  }

  override info(): Promise<never> {
    return this.ping();
  }
}

test.each([
  ["does not count while the engine is stopped", StoppedEngine, undefined],
  ["counts while the engine answers", FakeEngine, false],
])(
  "a health check command that cannot be started counts as a failure only while Docker is running (case: the failure %s)",
  async (_, Engine, healthy) => {
    const clock = new FakeClock();
    const prober = new Prober(createProbeRunner(new Engine(clock), clock), { listens: () => true }, clock, () => {});
    const health = { ...template().health, probe: { kind: "command", argv: ["true"] } } as const;
    prober.sync([{ containerId: "c1", taskId: asId("task"), address: "127.0.0.1", health }]);
    await clock.advance(20_000);
    expect(prober.verdicts.get("c1")?.healthy).toBe(healthy);
  },
);

test("the agent collects its host's details within two seconds, even if Docker hangs", async () => {
  const clock = new FakeClock();
  const fixed = { bootId: "boot-1", agentVersion: "1.0.0" };
  const facts = new NodeInfoReader(new HangingEngine(clock), clock, fixed, () => new Set()).read();
  await clock.advance(2_000);
  expect(await Promise.race([facts, Promise.resolve("still waiting")])).toMatchObject({ engineVersion: "" });
});

test("a container counts as live if its cgroup has a process that is not a zombie, with cgroup v1 and v2", () => {
  const proc = mkdtempSync(`${tmpdir()}/davit-proc-`);
  onTestFinished(() => rmSync(proc, { recursive: true }));
  const [v1, v2, zombie, threaded] = ["a", "b", "c", "d"].map((digit) => digit.repeat(64));
  const processes = [
    ["0::/init.scope", "S", 1],
    [`4:memory:/docker/${v1}\n0::/`, "S", 1],
    [`0::/system.slice/docker-${v2}.scope`, "R", 4],
    [`0::/system.slice/docker-${zombie}.scope`, "Z", 1],
    [`0::/system.slice/docker-${threaded}.scope`, "Z", 3],
  ] as const;
  for (const [at, [cgroup, state, threads]] of processes.entries()) {
    mkdirSync(`${proc}/${at + 1}`);
    writeFileSync(`${proc}/${at + 1}/cgroup`, `${cgroup}\n`);
    writeFileSync(`${proc}/${at + 1}/stat`, `${at + 1} (a) b) ${state} ${"0 ".repeat(16)}${threads} 0 0\n`);
  }
  // this process ended after the directory was listed
  mkdirSync(`${proc}/99`);
  expect(liveContainers(proc)).toEqual(new Set([v1, v2, threaded]));
});

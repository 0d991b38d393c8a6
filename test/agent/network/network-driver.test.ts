// Tests how often the agent applies the node's network: without changes, on very slow hosts, and while many tasks start.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { COLLECT_READY_TASKS_MS, NetworkStages } from "#workers/agent/network/network-driver.ts";

const HOUR_MS = 3_600_000;

function viewWith(network: string): NetworkView {
  return { tasks: [], services: [], networks: [{ name: network }] } as unknown as NetworkView;
}

function startDriver(passMs: number, outcome: "works" | "fails") {
  const clock = new FakeClock();
  const input = { view: viewWith("first"), version: { epoch: 1, generation: 1 } };
  const seen = { passes: 0 };
  const apply = async () => {
    seen.passes++;
    await clock.sleep(passMs);
    if (outcome === "fails") throw new Error("timed out");
  };
  const stages = new NetworkStages({
    controllers: [{ name: "mesh", apply, remove: () => Promise.resolve() }],
    clock,
    log: silentLog,
    input: () => ({ ...input }),
    onChange: () => undefined,
    onControllerApplied: () => undefined,
  });
  stages.wake();
  return { clock, stages, seen, input };
}

test("on a fast host, the agent checks the network every 30 seconds", async () => {
  const { clock, seen } = startDriver(100, "works");
  await clock.advance(HOUR_MS);
  expect(seen.passes).toBe(120);
});

test.each([
  ["works", 0.1],
  ["fails", 0.34],
] as const)(
  "a very slow host spends a limited share of its time on checking a network that %s",
  async (outcome, share) => {
    const { clock, seen } = startDriver(8_000, outcome);
    await clock.advance(HOUR_MS);
    expect(seen.passes).toBeGreaterThan(30);
    expect((seen.passes * 8_000) / HOUR_MS).toBeLessThan(share);
  },
);

test("the agent applies a network change immediately, even during the pause that follows a slow periodic check", async () => {
  const { clock, stages, seen, input } = startDriver(8_000, "works");
  await clock.advance(9_000);
  input.view = viewWith("second");
  stages.wake();
  await clock.advance(1);
  expect(seen.passes).toBe(2);
});

test("the agent acknowledges new routes that change nothing on its node without reapplying the network, and does not postpone the periodic check", async () => {
  const { clock, stages, seen, input } = startDriver(100, "works");
  await clock.advance(20_000);
  Object.assign(input, { view: viewWith("first"), version: { epoch: 1, generation: 2 } });
  stages.wake();
  await clock.advance(1);
  expect([seen.passes, stages.appliedVersion?.generation]).toEqual([1, 2]);
  await clock.advance(10_100);
  expect(seen.passes).toBe(2);
});

test("the agent immediately applies an unchanged network configuration again if the host's network may have changed", async () => {
  const { clock, stages, seen } = startDriver(100, "works");
  await clock.advance(1_000);
  stages.recheck();
  await clock.advance(1);
  expect(seen.passes).toBe(2);
});

test("the agent reapplies its network configuration even if only the port of its wake-up listener for an idle service has changed", async () => {
  const { clock, stages, seen, input } = startDriver(100, "works");
  for (const port of [40_000, 40_001]) {
    await clock.advance(1_000);
    const activation = { address: "10.210.1.1", ports: new Map([[80, port]]) };
    input.view = { ...input.view, wakeListeners: new Map([[asId<"service">("s".repeat(25)), activation]]) };
    stages.wake();
  }
  await clock.advance(1);
  expect(seen.passes).toBe(3);
});

describe("while the tasks of a service start", () => {
  const STANDINGS: Readonly<Record<string, string>> = { i: "in", w: "waiting", o: "out" };

  /** Each letter is the state of one task: in, waiting or out. */
  function viewOf(letters: string): NetworkView {
    const endpoints = letters
      .split("")
      .map((letter, at) => ({ taskId: `t${at}`, weight: 100, standing: STANDINGS[letter] }));
    return { tasks: [], services: [{ serviceId: "web", endpoints }] } as unknown as NetworkView;
  }

  async function startWith(letters: string) {
    const { clock, stages, seen, input } = startDriver(10, "works");
    const change = async (next: string): Promise<void> => {
      Object.assign(input, { view: viewOf(next), version: { epoch: 1, generation: input.version.generation + 1 } });
      stages.wake();
      await clock.advance(20);
    };
    await change(letters);
    seen.passes = 0;
    return { clock, stages, seen, change };
  }

  test("tasks that become ready are applied together within a second, and are not confirmed before", async () => {
    const { clock, stages, seen, change } = await startWith("iiiwwww");
    await change("iiiiwww");
    await change("iiiiiww");
    expect([seen.passes, stages.appliedVersion?.generation]).toEqual([0, 2]);
    await clock.advance(COLLECT_READY_TASKS_MS);
    expect([seen.passes, stages.appliedVersion?.generation]).toEqual([1, 4]);
  });

  test.each([
    ["the first task becomes ready", "www", "iww"],
    ["the number of ready tasks doubles", "iiwww", "iiiiw"],
    ["the last task becomes ready", "iiiw", "iiii"],
    ["a ready task fails", "iiiww", "wiiiw"],
    ["a ready task is to stop", "iiiww", "oiiiw"],
    ["a task is added", "iiiww", "iiiiww"],
  ])("the agent applies the change at once if %s", async (_, before, after) => {
    const { seen, change } = await startWith(before);
    await change(after);
    expect(seen.passes).toBe(1);
  });

  test("a change of the host's settings is checked at once, even while ready tasks are collected", async () => {
    const { clock, stages, seen, change } = await startWith("iiiww");
    await change("iiiiw");
    stages.recheck();
    await clock.advance(1);
    expect(seen.passes).toBe(1);
  });
});

test("the ingress is unavailable while the network cannot be set up, and from the start of a shutdown", async () => {
  const clock = new FakeClock();
  const seen = { isMeshBroken: true, isUnavailable: false };
  const remove = () => Promise.resolve();
  const stages = new NetworkStages({
    controllers: [
      {
        name: "mesh",
        remove,
        apply: () => (seen.isMeshBroken ? Promise.reject(new Error("no link")) : Promise.resolve()),
      },
      {
        name: "ingress",
        remove,
        servesOnlyExternalClients: true,
        apply: async (view) => void (seen.isUnavailable = view.isUnavailable === true),
      },
    ],
    clock,
    log: silentLog,
    input: () => ({ view: viewWith("first"), version: { epoch: 1, generation: 1 } }),
    onChange: () => undefined,
    onControllerApplied: () => undefined,
  });
  stages.wake();
  await clock.advance(1);
  expect(seen.isUnavailable).toBe(true);
  seen.isMeshBroken = false;
  await clock.advance(1_000);
  expect(seen.isUnavailable).toBe(false);
  stages.announceShutdown();
  await clock.advance(1);
  expect(seen.isUnavailable).toBe(true);
});

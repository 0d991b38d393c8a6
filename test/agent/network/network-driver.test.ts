// Tests how often the agent checks the node's network when nothing changes, on fast and on very slow hosts.

import { expect, test } from "vitest";
import type { NetworkView } from "../../../src/ports/node-network.ts";
import { NetworkStages } from "../../../workers/agent/network/network-driver.ts";
import { FakeClock } from "../../fakes/fake-clock.ts";
import { silentLog } from "../../fakes/silent-log.ts";

const HOUR_MS = 3_600_000;

function startDriver(passMs: number, outcome: "works" | "fails") {
  const clock = new FakeClock();
  const view = { tasks: [], services: [], networks: [] } as unknown as NetworkView;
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
    input: () => ({ view, version: { epoch: 1, generation: 1 } }),
    onChange: () => undefined,
    onControllerApplied: () => undefined,
  });
  stages.wake();
  return { clock, stages, seen };
}

test("a fast host checks its network every 30 seconds", async () => {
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

test("a change of the network is applied at once during the pause after a slow check", async () => {
  const { clock, stages, seen } = startDriver(8_000, "works");
  await clock.advance(9_000);
  stages.wake();
  await clock.advance(1);
  expect(seen.passes).toBe(2);
});

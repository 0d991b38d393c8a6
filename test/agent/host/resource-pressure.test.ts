// Tests the limits at which a node's disk and memory count as low, and when the agent checks its conditions.

import { expect, test } from "vitest";
import { conditionLabels, describeCondition } from "#core/model/nodes/node-conditions.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { type Capacity, diskPressure, memoryPressure } from "#workers/agent/host/resource-pressure.ts";
import { ConditionMonitor } from "#workers/agent/monitors/condition-monitor.ts";

const GIB = 1024 ** 3;
const PLENTY: Capacity = { free: 10 * GIB, total: 20 * GIB };

test.each([
  ["4 % of a small disk are free", { free: 0.4 * GIB, total: 10 * GIB }, PLENTY, false, "space"],
  ["1 % of a large disk is free", { free: 10 * GIB, total: 1_000 * GIB }, PLENTY, false, "none"],
  ["6 % are free", { free: 0.6 * GIB, total: 10 * GIB }, PLENTY, false, "none"],
  ["6 % are free after the disk was full", { free: 0.6 * GIB, total: 10 * GIB }, PLENTY, true, "space"],
  ["the inodes are used up", PLENTY, { free: 10, total: 1e6 }, false, "inodes"],
  ["the file system does not count inodes", PLENTY, { free: 0, total: 0 }, false, "none"],
])(
  "the agent reports a disk problem only when space or inodes are running out (case: %s)",
  (_, bytes, inodes, isActive, expected) => {
    const resources = { fileSystems: [{ path: "/data", bytes, inodes }], memoryBytes: PLENTY };
    expect(diskPressure(resources, isActive) ?? "none").toContain(expected);
  },
);

test("a node with a read-only disk reports the condition 'disk', with a label and remedy specific to read-only disks", () => {
  const fileSystems = [{ path: "/data", bytes: PLENTY, inodes: PLENTY, isReadOnly: true }];
  const reason = diskPressure({ fileSystems, memoryBytes: PLENTY }, false) ?? "";
  expect(conditionLabels([{ name: "disk", reason, isReadOnly: true }])).toBe("disk read-only");
  expect(describeCondition("disk", { reason, isReadOnly: true })).toMatch(/^the disk of \/data is read-only, .*dmesg/);
});

test("a node's memory counts as low only if both the free fraction and the free amount are small", () => {
  const isLow = (free: number, total: number): boolean =>
    memoryPressure({ fileSystems: [], memoryBytes: { free: free * GIB, total: total * GIB } }, false) !== undefined;
  expect([isLow(0.02, 0.5), isLow(0.05, 0.5), isLow(1, 64)]).toEqual([true, false, false]);
});

test.each([
  [false, ["ingress"]],
  [true, []],
])(
  "a node reports a failing ingress proxy unless the host is shutting down (shutting down: %s, reported conditions: %j)",
  async (isShuttingDown, names) => {
    const clock = new FakeClock();
    const monitor = new ConditionMonitor({
      clock,
      readResources: () => ({ fileSystems: [], memoryBytes: PLENTY }),
      readSwappableBytes: () => 0,
      network: { setupFailure: undefined, ingressFailure: "the ingress proxy does not start" },
      unreachablePeers: () => [],
      isShuttingDown: () => isShuttingDown,
      onChange: () => undefined,
    });
    monitor.start();
    await clock.advance(20_000);
    expect(Object.keys(monitor.mergeWith({}).conditions ?? {})).toEqual(names);
  },
);

test.each([
  [0, ["memory"]],
  [GIB, []],
])(
  "a node's memory is low only if stacks that sleep cannot make room (they can give %d bytes)",
  async (bytes, names) => {
    const clock = new FakeClock();
    const monitor = new ConditionMonitor({
      clock,
      readResources: () => ({ fileSystems: [], memoryBytes: { free: 0, total: 2 * GIB } }),
      readSwappableBytes: () => bytes,
      network: { setupFailure: undefined, ingressFailure: undefined },
      unreachablePeers: () => [],
      isShuttingDown: () => false,
      onChange: () => undefined,
    });
    monitor.start();
    await clock.advance(20_000);
    expect(Object.keys(monitor.mergeWith({}).conditions ?? {})).toEqual(names);
  },
);

// Tests the limits at which a node's disk and memory count as low.

import { expect, test } from "vitest";
import { type Capacity, diskPressure, memoryPressure } from "../../workers/agent/host/resource-pressure.ts";

const GIB = 1024 ** 3;
const PLENTY: Capacity = { free: 10 * GIB, total: 20 * GIB };

test.each([
  ["4 % of a small disk are free", { free: 0.4 * GIB, total: 10 * GIB }, PLENTY, false, "space"],
  ["1 % of a large disk is free", { free: 10 * GIB, total: 1_000 * GIB }, PLENTY, false, "none"],
  ["6 % are free", { free: 0.6 * GIB, total: 10 * GIB }, PLENTY, false, "none"],
  ["6 % are free after the disk was full", { free: 0.6 * GIB, total: 10 * GIB }, PLENTY, true, "space"],
  ["the inodes are used up", PLENTY, { free: 10, total: 1e6 }, false, "inodes"],
  ["the file system does not count inodes", PLENTY, { free: 0, total: 0 }, false, "none"],
])("the disk condition when %s", (_, bytes, inodes, isActive, expected) => {
  const resources = { fileSystems: [{ path: "/data", bytes, inodes }], memoryBytes: PLENTY };
  expect(diskPressure(resources, isActive) ?? "none").toContain(expected);
});

test("memory is low only if both the free fraction and the free amount are small", () => {
  const isLow = (free: number, total: number): boolean =>
    memoryPressure({ fileSystems: [], memoryBytes: { free: free * GIB, total: total * GIB } }, false) !== undefined;
  expect([isLow(0.02, 0.5), isLow(0.05, 0.5), isLow(1, 64)]).toEqual([true, false, false]);
});

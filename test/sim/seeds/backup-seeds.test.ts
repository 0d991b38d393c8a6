// Runs the simulation of the cluster's backups with two seeds: stacks are backed up among faults, and rebuilt.

import { expect, test } from "vitest";
import { violationsOf } from "../seeds.ts";

test("under random commands and faults, a cluster is backed up and rebuilt twice with the writes that it had", () => {
  expect(violationsOf(4, 4, "backups")).toEqual([]);
});

test("a service whose update had failed runs after a rebuild, with the stored image of its last good version", () => {
  expect(violationsOf(2_025, 2_025, "backups")).toEqual([]);
});

// Runs the simulation of the cluster's backups with a few seeds: stacks are backed up among faults, and rebuilt.

import { expect, test } from "vitest";
import { violationsOf } from "../seeds.ts";

test("under random commands and faults, a cluster is backed up and rebuilt with the writes that it had (seeds 1 to 3)", () => {
  expect(violationsOf(1, 3, "backups")).toEqual([]);
});

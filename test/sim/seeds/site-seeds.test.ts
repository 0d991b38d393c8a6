// Runs the simulation of edge nodes with seeds 1 to 4.

import { expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

test.each(seedBlocks(1, 4))(
  "under random faults of uplinks and gateways, edge nodes keep their tasks, delay nobody and come back (seeds %i to %i)",
  (first, last) => {
    expect(violationsOf(first, last, "sites")).toEqual([]);
  },
);

test("a stop that is being saved waits for the end of the coordinator's short pause", () => {
  expect(violationsOf(997_306_747, 997_306_747, "sites")).toEqual([]);
});

test("a task that is prepared beside its original holds up no move", () => {
  expect(violationsOf(997_306_748, 997_306_748, "sites")).toEqual([]);
});

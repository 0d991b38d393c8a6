// Runs the simulation of edge nodes with seeds 1 to 4.

import { expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

test.each(seedBlocks(1, 4))(
  "under random faults of uplinks and gateways, edge nodes keep their tasks, delay nobody and come back (seeds %i to %i)",
  (first, last) => {
    expect(violationsOf(first, last, "sites")).toEqual([]);
  },
);

// Runs the simulator with seeds 1 to 9: random clusters under many faults, which must then reach a steady state. The
// next seeds are in more-seeds.test.ts.

import { describe, expect, test } from "vitest";
import { runSeed } from "../run-seed.ts";
import { seedBlocks, violationsOf } from "../seeds.ts";

describe("a simulated cluster under random faults", () => {
  test.each(seedBlocks(1, 9))(
    "a simulated cluster under random faults keeps every invariant and reaches a steady state (seeds %i to %i)",
    (first, last) => {
      expect(violationsOf(first, last)).toEqual([]);
    },
  );
});

test.each([1, 2, 3, 4])("services that leave their updates to davit keep every invariant (seed %i)", (seed) => {
  expect(runSeed({ seed, nodes: 3, services: "plain file" }).violation).toBeUndefined();
});

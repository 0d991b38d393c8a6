// Runs the simulator with seeds 1 to 100: random clusters under many faults, which must then reach a steady state. The
// next hundred seeds are in seeds-b.test.ts, so that another worker can run them.

import { describe, expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

describe("a simulated cluster under random faults", () => {
  test.each(seedBlocks(1, 100))(
    "a simulated cluster under random faults keeps every invariant and reaches a steady state (seeds %i to %i)",
    (first, last) => {
      expect(violationsOf(first, last)).toEqual([]);
    },
  );
});

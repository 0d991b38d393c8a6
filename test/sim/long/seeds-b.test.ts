// Runs the simulator with seeds 101 to 200: random clusters under many faults. It is separate from seeds-a.test.ts, so
// that another worker can run it.

import { describe, expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

describe("a simulated cluster under random faults", () => {
  test.each(seedBlocks(101, 200))(
    "a simulated cluster under random faults keeps every invariant and reaches a steady state (seeds %i to %i)",
    (first, last) => {
      expect(violationsOf(first, last)).toEqual([]);
    },
  );
});

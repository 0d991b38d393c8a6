// Runs the simulator with seeds 10 to 197: random clusters under many faults, which must then reach a steady state.

import { describe, expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

describe("a simulated cluster under random faults", () => {
  test.each(seedBlocks(10, 197))(
    "a simulated cluster under random faults keeps every invariant and reaches a steady state (seeds %i to %i)",
    (first, last) => {
      expect(violationsOf(first, last)).toEqual([]);
    },
  );
});

test("an update goes on when a lost node returns with a new task whose replacement is already prepared", () => {
  expect(violationsOf(1_927_125_230, 1_927_125_230)).toEqual([]);
});

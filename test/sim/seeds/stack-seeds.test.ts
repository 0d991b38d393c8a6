// Runs the simulation of a stack's releases with seeds 1 to 6.

import { expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

test.each(seedBlocks(1, 6))(
  "under random faults, releases fail and are rolled back, and the stack runs one recorded deployment (seeds %i to %i)",
  (first, last) => {
    expect(violationsOf(first, last, "stacks")).toEqual([]);
  },
);

test.each([952_607_112, 952_607_234, 952_607_160, 952_607_162])(
  "a release does not wait for silent nodes, for room, or for a service that has lost its node (seed %i)",
  (seed) => {
    expect(violationsOf(seed, seed, "stacks")).toEqual([]);
  },
);

test("an agent whose Docker has not answered does not spin (seed 13)", () => {
  expect(violationsOf(13, 13, "stacks")).toEqual([]);
});

test.each([1_261_379_934, 1_261_379_849])(
  "a deployment does not succeed while a changed service has no working task, or still an old one (seed %i)",
  (seed) => {
    expect(violationsOf(seed, seed, "stacks")).toEqual([]);
  },
);

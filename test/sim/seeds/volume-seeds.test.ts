// Runs the simulation of volumes with seeds 1 to 40: a user works with data among faults, and no write may be lost.

import { expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

test.each(seedBlocks(1, 40))(
  "under random commands and faults, no write is lost and no task starts from outdated data (seeds %i to %i)",
  (first, last) => {
    expect(violationsOf(first, last, "volumes")).toEqual([]);
  },
);

test("after two restores, no task starts on the leftovers of a volume that its stack has removed and created again", () => {
  expect(violationsOf(1_229_201_731, 1_229_201_731, "volumes")).toEqual([]);
});

test("a volume that is being moved does not get a second move together with another volume of its service", () => {
  expect(violationsOf(1_229_500_352, 1_229_500_352, "volumes")).toEqual([]);
});

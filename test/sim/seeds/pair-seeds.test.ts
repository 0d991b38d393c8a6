// Runs the simulation of a primary and its standby with seeds 1 to 6.

import { expect, test } from "vitest";
import { seedBlocks, violationsOf } from "../seeds.ts";

test.each(seedBlocks(1, 6))(
  "under random faults on both members and the witness, no commit is lost and one coordinator acts (seeds %i to %i)",
  (first, last) => {
    expect(violationsOf(first, last, "pair")).toEqual([]);
  },
);

test("if a forced takeover has left two coordinators, the commands in the accepted one's status repair the pair", () => {
  expect(violationsOf(246_537_170, 246_537_170, "pair")).toEqual([]);
});

test("if the coordinator that took over has removed its standby, adding that again repairs the pair", () => {
  expect(violationsOf(1_924_260_736, 1_924_260_736, "pair")).toEqual([]);
});

test("if all nodes have lost their files and accepted a copy of old data, resetting them repairs the pair", () => {
  expect(violationsOf(589_909_666, 589_909_666, "pair")).toEqual([]);
});

test("if the standby's disk and the witness's vote are both lost, the takeover that the status names repairs the pair", () => {
  expect(violationsOf(1_859_497_347, 1_859_497_347, "pair")).toEqual([]);
});

test("a coordinator whose clock stands still twice at once still waits for a service's delay", () => {
  expect(violationsOf(1_067_296_079, 1_067_296_079, "pair")).toEqual([]);
});

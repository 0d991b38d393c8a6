// Tests when a mutant counts as caught, and the order in which seeds are tried.

import { expect, test } from "vitest";
import { batchesOf, findVerdict, type RunSweep } from "./verdict.ts";

const TEN_SEEDS = batchesOf([{ flags: [], share: 1 }], 10);

function failingAt(withMutant: number[], without: number[]): RunSweep {
  return async ({ first, last }, isMutated) => ({
    kind: "finished",
    violations: (isMutated ? withMutant : without)
      .filter((seed) => seed >= first && seed <= last)
      .map((seed) => ({ seed, invariant: "S1", sentence: "broken" })),
  });
}

test("a mutant is caught only by a seed that passes without it", async () => {
  expect(await findVerdict(failingAt([3], [3]), TEN_SEEDS, "S1")).toMatchObject({ kind: "survived" });
  for (const seed of [4, 10])
    expect(await findVerdict(failingAt([3, seed], [3]), TEN_SEEDS, "S1")).toEqual({
      kind: "caught",
      message: `--seed ${seed} violates S1: broken`,
    });
});

test.each([true, false])("a simulation that hangs is an error and catches no mutant (mutated: %s)", async (hangs) => {
  const sweep: RunSweep = async (batch, isMutated) =>
    isMutated === hangs ? { kind: "error", message: "hangs" } : await failingAt([3], [])(batch, isMutated);
  expect(await findVerdict(sweep, TEN_SEEDS, "S1")).toMatchObject({ kind: "error" });
});

test("the failure of another invariant than the named one catches no mutant", async () => {
  expect(await findVerdict(failingAt([3, 9], []), TEN_SEEDS, "S2")).toEqual({
    kind: "survived",
    message: "S2 holds for 10 seeds; 2 violate another invariant, such as --seed 3 violates S1: broken",
  });
});

test("the searches for a mutant take turns with growing batches, and each continues where it stopped", () => {
  const searches = [
    { flags: ["small"], share: 3 },
    { flags: ["any"], share: 1 },
  ];
  expect(batchesOf(searches, 110).map(({ flags, first, last }) => `${flags.join()} ${first}-${last}`)).toEqual([
    "small 1-24",
    "any 1-8",
    "small 25-96",
    "any 9-14",
  ]);
});

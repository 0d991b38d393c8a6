// Splits a range of seeds into blocks for tests, runs them, and formats their violations.

import { runSeed } from "./run-seed.ts";

const SEEDS_PER_BLOCK = 20;

/** Returns the first and last seed of each block. */
export function seedBlocks(first: number, last: number): readonly (readonly [number, number])[] {
  const blocks: (readonly [number, number])[] = [];
  for (let from = first; from <= last; from += SEEDS_PER_BLOCK)
    blocks.push([from, Math.min(last, from + SEEDS_PER_BLOCK - 1)]);
  return blocks;
}

/** Runs the seeds and returns a message for each violation, with the command that reproduces it. */
export function violationsOf(
  first: number,
  last: number,
  mode?: "volumes" | "pair" | "sites" | "stacks" | "backups" | "undo",
): readonly string[] {
  const found: string[] = [];
  for (let seed = first; seed <= last; seed++) {
    const { violation, lines } = runSeed({
      seed,
      isAboutVolumes: mode === "volumes",
      hasStandby: mode === "pair",
      hasSites: mode === "sites",
      isAboutBackups: mode === "backups",
      isAboutUndo: mode === "undo",
      isAboutStacks: mode === "stacks",
    });
    if (violation === undefined) continue;
    const { invariant, sentence } = violation;
    const flags = `${mode === undefined ? "" : `--${mode} `}--seed ${seed} --trace`;
    found.push(`${invariant}: ${sentence}; npm run sim -- ${flags}\n${lines.slice(-10).join("\n")}`);
  }
  return found;
}

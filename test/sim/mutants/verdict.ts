// Decides whether the simulator has caught a mutant. Only the invariant that the mutant names counts, on a seed that
// passes without the mutant. A simulation that hangs or crashes proves nothing.

import type { SeedViolation } from "../sweep.ts";

/** Most mutants are caught by the first seeds. Later batches are larger, because each starts a process. */
const FIRST_BATCH_SEEDS = 8;
const BATCH_GROWTH = 3;

type Violation = Pick<SeedViolation, "seed" | "invariant" | "sentence">;

export type SweepResult =
  | { readonly kind: "finished"; readonly violations: readonly Violation[] }
  | { readonly kind: "error"; readonly message: string };

export type Verdict = { readonly kind: "caught" | "survived" | "error"; readonly message: string };

/** One way to run the simulator. A search with twice the `share` of another one gets twice as many seeds. */
export type Search = { readonly flags: readonly string[]; readonly share: number };

export type Batch = { readonly flags: readonly string[]; readonly first: number; readonly last: number };

/** Runs the seeds of a batch. It may stop at the first violation of the named invariant. */
export type RunSweep = (batch: Batch, isMutated: boolean) => Promise<SweepResult>;

/** Divides the seeds among the searches, which take turns. */
export function batchesOf(searches: readonly Search[], seeds: number): readonly Batch[] {
  const batches: Batch[] = [];
  for (let [done, size, left] = [0, FIRST_BATCH_SEEDS, seeds]; left > 0; done += size, size *= BATCH_GROWTH)
    for (const { flags, share } of searches) {
      const count = Math.min(size * share, left);
      if (count > 0) batches.push({ flags, first: done * share + 1, last: done * share + count });
      left -= count;
    }
  return batches;
}

export async function findVerdict(sweep: RunSweep, batches: readonly Batch[], named: string): Promise<Verdict> {
  const others: string[] = [];
  for (const { flags, ...range } of batches)
    for (let { first } = range; first <= range.last;) {
      const mutated = await sweep({ flags, first, last: range.last }, true);
      if (mutated.kind === "error") return mutated;
      const found = mutated.violations.find(({ invariant }) => invariant === named);
      others.push(...mutated.violations.filter((one) => one !== found).map((one) => describe(flags, one)));
      if (found === undefined) break;
      const unchanged = await sweep({ flags, first: found.seed, last: found.seed }, false);
      if (unchanged.kind === "error") return unchanged;
      if (unchanged.violations.length === 0) return { kind: "caught", message: describe(flags, found) };
      first = found.seed + 1;
    }
  const seeds = batches.reduce((sum, { first, last }) => sum + last - first + 1, 0);
  const hint = others.length === 0 ? "" : `; ${others.length} violate another invariant, such as ${others[0]}`;
  return { kind: "survived", message: `${named} holds for ${seeds} seeds${hint}` };
}

function describe(flags: readonly string[], { seed, invariant, sentence }: Violation): string {
  return [...flags, `--seed ${seed} violates ${invariant}: ${sentence}`].join(" ");
}

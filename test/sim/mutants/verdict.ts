// Decides whether the simulator has caught a mutant. A violation counts only on a seed that passes without the mutant,
// and a simulation that hangs or crashes proves nothing.

export type SweepResult =
  | { readonly kind: "clean" }
  | { readonly kind: "violation"; readonly seed: number; readonly invariant: string; readonly sentence: string }
  | { readonly kind: "error"; readonly message: string };

export type Verdict = { readonly kind: "caught" | "survived" | "error"; readonly message: string };

/** Runs the seeds from `first` to `last`, and stops at the first violation. */
export type RunSweep = (first: number, last: number, isMutated: boolean) => Promise<SweepResult>;

export async function findVerdict(sweep: RunSweep, lastSeed: number): Promise<Verdict> {
  for (let first = 1; first <= lastSeed;) {
    const mutated = await sweep(first, lastSeed, true);
    if (mutated.kind === "error") return mutated;
    if (mutated.kind === "clean") break;
    const { seed, invariant, sentence } = mutated;
    const unchanged = await sweep(seed, seed, false);
    if (unchanged.kind === "error") return unchanged;
    if (unchanged.kind === "clean")
      return { kind: "caught", message: `--seed ${seed} violates ${invariant}: ${sentence}` };
    first = seed + 1;
  }
  return { kind: "survived", message: `survived ${lastSeed} seeds` };
}

// Runs many seeds and adds up their results. An exception in the simulated code counts as a violation, and the other
// seeds still run.

import { CHECKS, EXEMPTIONS, type SimulationKind } from "./checks/check-names.ts";
import { type AtMostOneStats, runSeed, type RunOptions, type RunResult } from "./run-seed.ts";
import { SITE_FAULTS } from "./sites/site-workload.ts";
import { FAULTS, type CoverageMatrix } from "./workload/faults.ts";
import { PAIR_FAULTS } from "./workload/pair-faults.ts";
import { PHASES } from "./workload/phases.ts";

/** Lines of the journal that are shown with a violation. */
const SHOWN_LINES = 30;
/** A smaller sweep may miss a rare case by chance. */
const SEEDS_FOR_ALL_CHECKS = 300;

export type SeedViolation = {
  readonly seed: number;
  readonly invariant: string;
  readonly sentence: string;
  readonly atMs: number;
  readonly nodes: number;
  readonly faults: readonly string[];
  /** The last lines of the journal. */
  readonly lines: readonly string[];
};

export type Sweep = {
  seeds: number;
  simulatedMs: number;
  events: number;
  leased: AtMostOneStats;
  readonly violations: SeedViolation[];
  readonly matrix: CoverageMatrix;
  /** How often each check and each exemption applied. */
  readonly uses: Map<string, number>;
};

export function emptySweep(): Sweep {
  return {
    seeds: 0,
    simulatedMs: 0,
    events: 0,
    leased: { handovers: 0, fences: 0, frozen: 0 },
    violations: [],
    matrix: new Map(),
    uses: new Map(),
  };
}

/** Runs one seed and adds its result to the sweep. Returns the result, or undefined if the run threw. */
export function addSeed(sweep: Sweep, options: RunOptions): RunResult | undefined {
  sweep.seeds += 1;
  let result: RunResult;
  try {
    result = runSeed(options);
  } catch (error) {
    const sentence = error instanceof Error ? (error.stack ?? error.message) : String(error);
    sweep.violations.push({
      seed: options.seed,
      invariant: "broken",
      sentence,
      atMs: 0,
      nodes: 0,
      faults: [],
      lines: [],
    });
    return undefined;
  }
  const { seed, violation, nodes, faults, lines } = result;
  sweep.simulatedMs += result.simulatedMs;
  sweep.events += result.events;
  sweep.leased = sum(sweep.leased, result.leased);
  addCounts(sweep.matrix, result.matrix);
  addCounts(sweep.uses, result.uses);
  if (violation !== undefined)
    sweep.violations.push({ seed, ...violation, nodes, faults, lines: lines.slice(-SHOWN_LINES) });
  return result;
}

/** Adds the results of another sweep. */
export function addSweep(sweep: Sweep, other: Sweep): void {
  sweep.seeds += other.seeds;
  sweep.simulatedMs += other.simulatedMs;
  sweep.events += other.events;
  sweep.leased = sum(sweep.leased, other.leased);
  sweep.violations.push(...other.violations);
  addCounts(sweep.matrix, other.matrix);
  addCounts(sweep.uses, other.uses);
}

function sum(a: AtMostOneStats, b: AtMostOneStats): AtMostOneStats {
  return { handovers: a.handovers + b.handovers, fences: a.fences + b.fences, frozen: a.frozen + b.frozen };
}

function addCounts(counts: Map<string, number>, other: ReadonlyMap<string, number>): void {
  for (const [name, hits] of other) counts.set(name, (counts.get(name) ?? 0) + hits);
}

/** Serialises a sweep as one line of JSON for `readSweep`. */
export function renderSweep(sweep: Sweep): string {
  return JSON.stringify({
    ...sweep,
    matrix: Object.fromEntries(sweep.matrix),
    uses: Object.fromEntries(sweep.uses),
    emptyCells: emptyCells(sweep.matrix),
  });
}

export function readSweep(line: string): Sweep {
  type Counts = Record<"matrix" | "uses", Record<string, number>>;
  const { matrix, uses, ...rest } = JSON.parse(line) as Omit<Sweep, keyof Counts> & Counts;
  return { ...rest, matrix: new Map(Object.entries(matrix)), uses: new Map(Object.entries(uses)) };
}

/** Returns the checks that never applied, although the sweep was large enough. */
export function unusedChecks({ seeds, uses }: Sweep, kind: SimulationKind): readonly string[] {
  const names: readonly string[] = seeds < SEEDS_FOR_ALL_CHECKS ? [] : CHECKS[kind];
  return names.filter((name) => !uses.has(name));
}

/** Renders how often each check and each exemption applied. */
export function renderUses({ uses }: Sweep, kind: SimulationKind): string {
  const checks = new Set([...(["volumes", "backups", "undo"].includes(kind) ? [] : CHECKS.general), ...CHECKS[kind]]);
  const row = (name: string): string => `${String(uses.get(name) ?? 0).padStart(12)} ${name}`;
  return ["checks:", ...[...checks].map(row), "exemptions:", ...EXEMPTIONS.map(row)].join("\n");
}

/** Returns the combinations of fault and phase that never occurred. */
export function emptyCells(matrix: ReadonlyMap<string, number>): readonly string[] {
  return FAULTS.flatMap(({ name }) => PHASES.map((phase) => `${name}/${phase}`)).filter((cell) => !matrix.has(cell));
}

/** Renders a table of how often each fault occurred in each phase. */
export function renderMatrix(matrix: ReadonlyMap<string, number>): string {
  const faults = [
    ...FAULTS,
    ...[...PAIR_FAULTS, ...SITE_FAULTS].filter(({ name }) => PHASES.some((phase) => matrix.has(`${name}/${phase}`))),
  ];
  const width = Math.max(...faults.map(({ name }) => name.length));
  const row = (name: string, cells: readonly string[]): string =>
    `${name.padEnd(width)} ${cells.map((cell) => cell.padStart(12)).join(" ")}`;
  const rows = faults.map(({ name }) =>
    row(
      name,
      PHASES.map((phase) => String(matrix.get(`${name}/${phase}`) ?? "-")),
    ),
  );
  return [row("", PHASES), ...rows].join("\n");
}

/** Renders a violation with the journal lines before it and the command that reproduces it. `flags` selects the simulation. */
export function renderViolation(
  { seed, invariant, sentence, atMs, nodes, faults, lines }: SeedViolation,
  flags = "",
): string {
  return [
    `seed ${seed} (${nodes} nodes; ${faults.join(", ")})`,
    ...lines.map((line) => `  ${line}`),
    `VIOLATION ${invariant} at ${(atMs / 1_000).toFixed(3)} s: ${sentence}`,
    `replay: npm run sim -- ${flags}--seed ${seed} --trace`,
  ].join("\n");
}

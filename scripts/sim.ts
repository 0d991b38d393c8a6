// Runs the simulator with a range of seeds and prints the violations. Exits with 1 if an invariant is violated or a
// large sweep never used a check, and with 2 on invalid arguments. `--seed` alone runs one seed; with `--seeds` it sets
// the first seed. Usage: npm run sim
// -- [--seeds N] [--seed SEED|new] [--trace] [--json] [--workers N] [--storm SECONDS] [--nodes N] [--faults a,b] [--jobs N]
// [--commands a,b] [--services TRAIT] [--stop] [--invariant NAME] [--progress] [--pair] [--sites]
// [--stacks] [--backups] [--undo] [--volumes [--actions a,b]]

import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { BACKUP_FAULT_NAMES } from "#test/sim/backups/backed-up-cluster.ts";
import { runSeed, type RunOptions } from "#test/sim/run-seed.ts";
import { SITE_FAULTS } from "#test/sim/sites/site-workload.ts";
import {
  addSeed,
  addSweep,
  emptySweep,
  readSweep,
  renderViolation,
  renderMatrix,
  renderSweep,
  renderUses,
  unusedChecks,
} from "#test/sim/sweep.ts";
import type { Sweep } from "#test/sim/sweep.ts";
import { ACTION_NAMES } from "#test/sim/volumes/data-operator.ts";
import { FAULTS } from "#test/sim/workload/faults.ts";
import { COMMAND_NAMES } from "#test/sim/workload/operator.ts";
import { PAIR_FAULTS } from "#test/sim/workload/pair-faults.ts";
import { SERVICE_TRAITS } from "#test/sim/workload/services.ts";

const DEFAULT_SEEDS = 100;
/**
 * Each worker process runs this many seeds and is then replaced. This limits memory use and lets all workers finish at
 * about the same time.
 */
const SEEDS_PER_PROCESS = 50;
/** With one of these flags, some checks may find no case. */
const RESTRICTIONS = ["storm", "nodes", "faults", "jobs", "commands", "services", "actions", "invariant"] as const;

const { values } = parseArgs({
  options: {
    seeds: { type: "string" },
    seed: { type: "string" },
    storm: { type: "string" },
    nodes: { type: "string" },
    faults: { type: "string" },
    jobs: { type: "string" },
    commands: { type: "string" },
    services: { type: "string" },
    actions: { type: "string" },
    invariant: { type: "string" },
    workers: { type: "string", default: "1" },
    volumes: { type: "boolean", default: false },
    pair: { type: "boolean", default: false },
    sites: { type: "boolean", default: false },
    stacks: { type: "boolean", default: false },
    backups: { type: "boolean", default: false },
    undo: { type: "boolean", default: false },
    stop: { type: "boolean", default: false },
    trace: { type: "boolean", default: false },
    json: { type: "boolean", default: false },
    progress: { type: "boolean", default: false },
  },
});

if (values.seed === "new") values.seed = String(randomInt(1_000_000, 2_000_000_000));

const MODES = (["pair", "sites", "stacks", "backups", "undo", "volumes"] as const).filter((name) => values[name]);
if (MODES.length > 1) {
  console.error("sim: use only one of --pair, --sites, --stacks, --backups, --undo and --volumes");
  process.exit(2);
}
const FAULT_NAMES = [
  ...[...FAULTS, ...(values.pair ? PAIR_FAULTS : []), ...(values.sites ? SITE_FAULTS : [])].map(({ name }) => name),
  ...(values.backups || values.undo ? BACKUP_FAULT_NAMES : []),
];
const UNREAD = (values.volumes ? (["jobs", "commands", "services"] as const) : (["actions"] as const)).find(
  (name) => values[name] !== undefined,
);
if (UNREAD !== undefined) {
  console.error(`sim: --${UNREAD} ${values.volumes ? "does not work with" : "needs"} --volumes`);
  process.exit(2);
}
const UNUSED =
  (values.stacks || values.backups || values.undo) &&
  (["jobs", "commands", "services"] as const).find((name) => values[name] !== undefined);
if (UNUSED) {
  console.error(`sim: --${UNUSED} does not work with --${MODES[0]}`);
  process.exit(2);
}
const KIND = MODES[0] ?? "general";
const IS_ABOUT_DATA = values.volumes || values.backups || values.undo;
const MODE_FLAG = MODES.map((name) => `--${name} `).join("");

function integerOption(name: "seeds" | "seed" | "storm" | "nodes" | "jobs" | "workers", least: number): number {
  const value = Number(values[name]);
  if (Number.isInteger(value) && value >= least) return value;
  console.error(`sim: --${name} must be a whole number from ${least}, not "${values[name]}"`);
  process.exit(2);
}

function optionsOf(seed: number): RunOptions {
  return {
    seed,
    isTraced: values.trace,
    isAboutVolumes: values.volumes,
    hasStandby: values.pair,
    hasSites: values.sites,
    isAboutBackups: values.backups,
    isAboutUndo: values.undo,
    isAboutStacks: values.stacks,
    ...(values.invariant === undefined ? {} : { invariant: values.invariant }),
    ...(values.storm === undefined ? {} : { stormMs: integerOption("storm", 1) * 1_000 }),
    ...(values.nodes === undefined ? {} : { nodes: integerOption("nodes", 1) }),
    ...(values.jobs === undefined ? {} : { jobs: integerOption("jobs", 0) }),
    ...(values.faults === undefined ? {} : { faults: parseNames("fault", values.faults, FAULT_NAMES) }),
    ...(values.commands === undefined ? {} : { commands: parseNames("command", values.commands, COMMAND_NAMES) }),
    ...(values.services === undefined ? {} : { services: parseName("trait", values.services, SERVICE_TRAITS) }),
    ...(values.actions === undefined ? {} : { actions: parseNames("action", values.actions, ACTION_NAMES) }),
  };
}

function parseNames<Name extends string>(noun: string, text: string, known: readonly Name[]): readonly Name[] {
  return text.split(",").map((name) => parseName(noun, name, known));
}

function parseName<Name extends string>(noun: string, name: string, known: readonly Name[]): Name {
  const found = known.find((one) => one === name);
  if (found !== undefined) return found;
  console.error(`sim: there is no ${noun} "${name}"; there are: ${known.join(", ")}`);
  process.exit(2);
}

/** Runs one seed, and prints its full trace if requested. */
function replay(seed: number): number {
  const { violation, lines, hash, nodes, faults } = runSeed(optionsOf(seed));
  if (values.trace) for (const line of lines) console.log(line);
  if (violation !== undefined)
    console.log(renderViolation({ seed, ...violation, nodes, faults, lines: lines.slice(-30) }, MODE_FLAG));
  console.log(`hash ${hash}`);
  return violation === undefined ? 0 : 1;
}

/** Prints violations while a sweep runs, so that nobody has to wait for its last seed. */
function printViolations(violations: Sweep["violations"]): void {
  for (const { seed, invariant, sentence } of violations)
    console.error(`seed ${seed} violates ${invariant}: ${sentence}`);
}

/** `--stop` ends a sweep at the first violation, or with `--invariant` at the first one of that invariant. */
function mustStop({ violations }: Sweep): boolean {
  return values.stop && violations.some(({ invariant }) => invariant === (values.invariant ?? invariant));
}

function sweepInThisProcess(first: number, count: number): Sweep {
  const sweep = emptySweep();
  for (let seed = first; seed < first + count; seed++) {
    if (values.progress) console.error(`seed ${seed}`);
    const known = sweep.violations.length;
    addSeed(sweep, optionsOf(seed));
    if (values.progress && !values.json) printViolations(sweep.violations.slice(known));
    if (mustStop(sweep)) break;
  }
  return sweep;
}

async function sweepInProcesses(first: number, count: number, workers: number): Promise<Sweep> {
  const sweep = emptySweep();
  let next = first;
  const work = async (): Promise<void> => {
    while (next < first + count && !mustStop(sweep)) {
      const from = next;
      next = Math.min(from + SEEDS_PER_PROCESS, first + count);
      const part = await sweepInChildProcess(from, next - from);
      addSweep(sweep, part);
      if (!values.progress) continue;
      printViolations(part.violations);
      console.error(`${sweep.seeds} of ${count} seeds, ${sweep.violations.length} violations`);
    }
  };
  await Promise.all(Array.from({ length: workers }, work));
  sweep.violations.sort((a, b) => a.seed - b.seed);
  return sweep;
}

async function sweepInChildProcess(first: number, count: number): Promise<Sweep> {
  const passed = RESTRICTIONS.flatMap((name) => (values[name] === undefined ? [] : [`--${name}`, values[name]]));
  const flags = (["stop", ...MODES] as const).flatMap((name) => (values[name] ? [`--${name}`] : []));
  const argv = ["--seeds", `${count}`, "--seed", `${first}`, "--json", ...passed, ...flags];
  const child = Bun.spawn([process.execPath, import.meta.filename, ...argv], { stdout: "pipe", stderr: "inherit" });
  const text = await new Response(child.stdout).text();
  await child.exited;
  const line = text.split("\n").find((one) => one.startsWith("{"));
  if (line === undefined) throw new Error(`the process for seeds from ${first} ended without a word`);
  return readSweep(line);
}

async function main(): Promise<number> {
  if (values.seed !== undefined && values.seeds === undefined && !values.json) return replay(integerOption("seed", 0));
  const first = values.seed === undefined ? 1 : integerOption("seed", 0);
  const isOne = values.seed !== undefined && values.seeds === undefined;
  const count = values.seeds === undefined ? (isOne ? 1 : DEFAULT_SEEDS) : integerOption("seeds", 1);
  const workers = integerOption("workers", 1);
  const startedMs = performance.now();
  const sweep = workers === 1 ? sweepInThisProcess(first, count) : await sweepInProcesses(first, count, workers);
  if (values.json) console.log(renderSweep(sweep));
  else {
    const seconds = (performance.now() - startedMs) / 1_000;
    for (const found of sweep.violations) console.log(`${renderViolation(found, MODE_FLAG)}\n`);
    const commands = [...sweep.matrix].map(([command, hits]) => `${command} ${hits}`).sort();
    console.log(IS_ABOUT_DATA ? `accepted commands and events: ${commands.join(", ")}` : renderMatrix(sweep.matrix));
    console.log(`\n${renderUses(sweep, KIND)}`);
    const speed = Math.round(sweep.simulatedMs / 1_000 / seconds);
    console.log(
      `\n${sweep.seeds} seeds from ${first}, ${Math.round(sweep.simulatedMs / 1_000)} simulated seconds in ${seconds.toFixed(1)} s: ` +
        `${speed} × real time; ${sweep.violations.length} violations`,
    );
    const { handovers, fences, frozen } = sweep.leased;
    if (!IS_ABOUT_DATA)
      console.log(
        `tasks that must never run twice: ${handovers} went to another host, ${fences} were ended by a fence; ` +
          `${frozen} ran twice while a machine stood still`,
      );
    for (const { seed, invariant, sentence } of sweep.violations)
      console.log(`  ${seed}: ${invariant}: ${sentence.split("\n")[0]}`);
  }
  const unused = RESTRICTIONS.some((name) => values[name] !== undefined) ? [] : unusedChecks(sweep, KIND);
  for (const name of unused)
    console.error(`sim: the check "${name}" never applied. Correct it, or add its case to the workload`);
  return sweep.violations.length === 0 && unused.length === 0 ? 0 : 1;
}

process.exitCode = await main();

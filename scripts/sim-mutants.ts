// Runs the simulator with each mutant (a deliberate bug) and prints the invariant and seed that caught it. For code that
// is not simulated it runs the mutant's unit test. Exits with 1 if a mutant survives, or if a simulation hangs or
// crashes. Usage: npm run sim:mutants [-- --seeds N] [--workers N] [--only PART_OF_NAME] [--volumes] [--pair]
// [--sites] [--stacks] [--backups] [--undo]

import { join } from "node:path";
import { parseArgs } from "node:util";
import type { Mutant } from "#test/sim/mutants/mutant.ts";
import { MUTANTS } from "#test/sim/mutants/mutants.ts";
import {
  batchesOf,
  findVerdict,
  type RunSweep,
  type Search,
  type SweepResult,
  type Verdict,
} from "#test/sim/mutants/verdict.ts";
import { readSweep } from "#test/sim/sweep.ts";

const ROOT = join(import.meta.dirname, "..");
/** A seed normally takes seconds. One that takes this long is in an endless loop. */
const HANG_SECONDS = 300;

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "2000" },
    workers: { type: "string", default: "2" },
    only: { type: "string", multiple: true, default: [""] },
    volumes: { type: "boolean", default: false },
    pair: { type: "boolean", default: false },
    sites: { type: "boolean", default: false },
    backups: { type: "boolean", default: false },
    undo: { type: "boolean", default: false },
    stacks: { type: "boolean", default: false },
  },
});

async function run(mutant: Mutant): Promise<Verdict> {
  if (mutant.test !== undefined) return await runUnitTest(mutant.name, mutant.test);
  const sweep: RunSweep = ({ flags, first, last }, isMutated) => {
    const all = ["--seed", `${first}`, "--seeds", `${last - first + 1}`, ...flags];
    return isMutated ? simulate(mutant, [...all, "--invariant", mutant.invariant]) : simulateUnchanged(all);
  };
  return await findVerdict(sweep, batchesOf(searchesFor(mutant), Number(values.seeds)), mutant.invariant);
}

/** Most seeds go to the quickest runs with the mutant's triggers, and some to unrestricted ones. */
function searchesFor(mutant: Mutant): readonly Search[] {
  const kind = kindFlags(mutant);
  if ((mutant.isAboutStacks ?? mutant.isAboutBackups ?? mutant.isAboutUndo) === true)
    return [{ flags: kind, share: 1 }];
  const restricted = [
    ...kind,
    ...(mutant.faults === undefined ? [] : ["--faults", mutant.faults.join(",")]),
    ...(mutant.commands === undefined ? [] : ["--commands", mutant.commands.join(",")]),
    ...(mutant.services === undefined ? [] : ["--services", mutant.services]),
    ...(mutant.actions === undefined ? [] : ["--actions", mutant.actions.join(",")]),
    ...(mutant.actions === undefined ? ["--jobs", `${mutant.jobs ?? 0}`] : []),
    ...(kind.length === 0 ? ["--nodes", "3"] : []),
  ];
  return [
    { flags: restricted, share: 3 },
    { flags: kind, share: 1 },
  ];
}

/** The test must pass without the mutant, or its failure would prove nothing. */
async function runUnitTest(name: string, { file, title }: NonNullable<Mutant["test"]>): Promise<Verdict> {
  const resultWith = async (config: string): Promise<string | undefined> => {
    const argv = ["run", file, "-t", title, "--config", config, "--reporter", "dot"];
    const child = Bun.spawn([process.execPath, "--bun", "node_modules/.bin/vitest", ...argv], {
      cwd: ROOT,
      env: { ...process.env, SIM_MUTANT: name, NO_COLOR: "1" },
      stderr: "ignore",
      // vitest cannot end a test that is in an endless loop.
      timeout: HANG_SECONDS * 1_000,
      killSignal: "SIGKILL",
    });
    return /^ +Tests +\d+ (failed|passed)/m.exec(await child.stdout.text())?.[1];
  };
  if ((await resultWith("vitest.config.ts")) !== "passed")
    return { kind: "error", message: `${file} does not pass without the mutant; it may need root` };
  const result = await resultWith("test/config/mutant.ts");
  if (result === undefined) return { kind: "error", message: `${file} hung or crashed: ${title}` };
  return { kind: result === "failed" ? "caught" : "survived", message: `${file} ${result}: ${title}` };
}

/** Returns the flags that select the simulation which runs the mutant's code. */
function kindFlags(mutant: Mutant): readonly string[] {
  const { actions, isAboutPair, isAboutSites, isAboutStacks, isAboutBackups, isAboutUndo } = mutant;
  if (isAboutUndo === true) return ["--undo"];
  if (isAboutBackups === true) return ["--backups"];
  if (isAboutStacks === true) return ["--stacks"];
  if (isAboutSites === true) return ["--sites"];
  if (isAboutPair === true) return ["--pair"];
  return actions === undefined ? [] : ["--volumes"];
}

/** Many mutants are caught by the same seed. */
const unchangedResults = new Map<string, Promise<SweepResult>>();

function simulateUnchanged(flags: readonly string[]): Promise<SweepResult> {
  const key = flags.join(" ");
  const result = unchangedResults.get(key) ?? simulate(undefined, flags);
  unchangedResults.set(key, result);
  return result;
}

async function simulate(mutant: Mutant | undefined, more: readonly string[]): Promise<SweepResult> {
  const preload = mutant === undefined ? [] : ["--preload", "./test/sim/mutants/preload.ts"];
  const argv = [...preload, "scripts/sim.ts", "--json", "--stop", "--progress", ...more];
  const child = Bun.spawn([process.execPath, ...argv], {
    cwd: ROOT,
    // Most of these processes end before Bun's slowest compiler has paid off.
    env: { ...process.env, SIM_MUTANT: mutant?.name, BUN_JSC_useFTLJIT: "0" },
    stdout: "pipe",
    stderr: "pipe",
  });
  const output = new Response(child.stdout).text();
  const { lastSeed, errors } = await watchProgress(child);
  await child.exited;
  if (child.signalCode !== null)
    return { kind: "error", message: `--seed ${lastSeed} hung or crashed (${child.signalCode})` };
  const line = (await output).split("\n").find((one) => one.startsWith("{"));
  if (line === undefined) return { kind: "error", message: /error: .*/.exec(errors)?.[0] ?? errors };
  return { kind: "finished", violations: readSweep(line).violations };
}

/** Reads the current seed from the child's progress output, and kills the child if it stops making progress. */
async function watchProgress(child: {
  readonly stderr: ReadableStream<Uint8Array>;
  kill(): void;
}): Promise<{ lastSeed: string; errors: string }> {
  const decoder = new TextDecoder();
  let errors = "";
  // Counted in steps, so that a pause of this machine is no hang.
  let silentSeconds = 0;
  const timer = setInterval(() => {
    silentSeconds += 1;
    if (silentSeconds > HANG_SECONDS) child.kill();
  }, 1_000);
  for await (const bytes of child.stderr) {
    errors += decoder.decode(bytes, { stream: true });
    silentSeconds = 0;
  }
  clearInterval(timer);
  const seeds = [...errors.matchAll(/^seed (\d+)$/gm)];
  return { lastSeed: seeds.at(-1)?.[1] ?? "?", errors: errors.replaceAll(/^seed \d+\n/gm, "") };
}

async function main(): Promise<number> {
  const startedMs = performance.now();
  const chosen = MUTANTS.filter(
    ({ name, actions, test, isAboutPair, isAboutSites, isAboutStacks, isAboutBackups, isAboutUndo }) =>
      values.only.some((part) => name.includes(part)) &&
      (!values.volumes || (actions ?? test) !== undefined) &&
      (!values.sites || isAboutSites === true) &&
      (!values.stacks || isAboutStacks === true) &&
      (!values.backups || isAboutBackups === true) &&
      (!values.undo || isAboutUndo === true) &&
      (!values.pair || isAboutPair === true),
  );
  const waiting = [...chosen];
  const failures: string[] = [];
  const work = async (): Promise<void> => {
    for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
      const begunMs = performance.now();
      const { kind, message: words } = await run(mutant);
      if (kind !== "caught") failures.push(`${kind}: ${mutant.name}`);
      const seconds = ((performance.now() - begunMs) / 1_000).toFixed(1);
      const text = words.replaceAll(/\s+/g, " ").slice(0, 400);
      console.log(`${kind.padEnd(8)} ${mutant.name} (${seconds} s)\n         ${text}`);
    }
  };
  await Promise.all(Array.from({ length: Number(values.workers) }, work));
  const minutes = ((performance.now() - startedMs) / 60_000).toFixed(1);
  console.log(`\n${chosen.length - failures.length} of ${chosen.length} mutants caught in ${minutes} minutes`);
  for (const failure of failures) console.log(failure);
  return failures.length === 0 ? 0 : 1;
}

process.exitCode = await main();

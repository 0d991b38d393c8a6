// Runs the simulator with each mutant (a deliberate bug) and prints the invariant and seed that caught it. For code that
// is not simulated it runs the mutant's unit test. Exits with 1 if a mutant survives, or if the unmodified code violates
// an invariant. Usage: npm run sim:mutants [-- --seeds N] [--workers N] [--only PART_OF_NAME] [--volumes] [--pair]
// [--sites]

import { join } from "node:path";
import { parseArgs } from "node:util";
import { MUTANTS } from "../test/sim/mutants/mutants.ts";
import type { Mutant } from "../test/sim/mutants/mutant.ts";
import { readSweep } from "../test/sim/sweep.ts";

const ROOT = join(import.meta.dirname, "..");
/** A seed normally takes a second. One that takes this long is in an endless loop, and the mutant counts as caught. */
const HANG_TIMEOUT_MS = 90_000;

type Outcome = { readonly isCaught: boolean; readonly message: string };

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "2000" },
    workers: { type: "string", default: "2" },
    only: { type: "string", default: "" },
    volumes: { type: "boolean", default: false },
    pair: { type: "boolean", default: false },
    sites: { type: "boolean", default: false },
  },
});

/** First runs seeds that are restricted to the mutant's triggers, then unrestricted seeds. */
async function run(mutant: Mutant): Promise<Outcome> {
  if (mutant.test !== undefined) return await runUnitTest(mutant.name, mutant.test);
  const all = Number(values.seeds);
  const trigger = [
    ...(mutant.faults === undefined ? [] : ["--faults", mutant.faults.join(",")]),
    ...(mutant.jobs === undefined ? [] : ["--jobs", `${mutant.jobs}`]),
    ...(mutant.actions === undefined ? [] : ["--actions", mutant.actions.join(",")]),
  ];
  const kind = kindFlags(mutant);
  const rounds = trigger.length === 0 ? [kind] : [[...kind, ...trigger], kind];

  for (const more of rounds) {
    const outcome = await simulate(mutant, ["--seeds", `${Math.ceil(all / rounds.length)}`, ...more]);
    if (outcome.isCaught) return outcome;
  }
  return { isCaught: false, message: `survived ${all} seeds` };
}

/** The test must pass without the mutant, or its failure would prove nothing. */
async function runUnitTest(name: string, { file, title }: NonNullable<Mutant["test"]>): Promise<Outcome> {
  const fails = async (config: string): Promise<boolean> => {
    const argv = ["run", file, "-t", title, "--config", config, "--reporter", "dot"];
    const child = Bun.spawn([process.execPath, "--bun", "node_modules/.bin/vitest", ...argv], {
      cwd: ROOT,
      env: { ...process.env, SIM_MUTANT: name, NO_COLOR: "1" },
      stderr: "ignore",
    });
    const result = /^ +Tests +\d+ (failed|passed)/m.exec(await child.stdout.text())?.[1];
    if (result === undefined) throw new Error(`${name}: no test of ${file} has run`);
    return result === "failed";
  };
  if (await fails("vitest.config.ts"))
    return { isCaught: false, message: `${file} fails without the mutant; it may need root` };
  const isCaught = await fails("test/config/mutant.ts");
  return { isCaught, message: `${file} ${isCaught ? "fails" : "passes"}: ${title}` };
}

/** Returns the flags that select the simulation which runs the mutant's code. */
function kindFlags({ actions, isAboutPair, isAboutSites }: Mutant): readonly string[] {
  if (isAboutSites === true) return ["--sites"];
  if (isAboutPair === true) return ["--pair"];
  return actions === undefined ? [] : ["--volumes"];
}

async function simulate(mutant: Mutant | undefined, more: readonly string[]): Promise<Outcome> {
  const preload = mutant === undefined ? [] : ["--preload", "./test/sim/mutants/preload.ts"];
  const argv = [...preload, "scripts/sim.ts", "--json", "--stop", "--progress", ...more];
  const child = Bun.spawn([process.execPath, ...argv], {
    cwd: ROOT,
    env: { ...process.env, SIM_MUTANT: mutant?.name },
    stdout: "pipe",
    stderr: "pipe",
  });
  const output = new Response(child.stdout).text();
  const { lastSeed, errors } = await watchProgress(child);
  await child.exited;
  if (errors.includes("does not fit")) throw new Error(/error: .*does not fit.*/.exec(errors)?.[0] ?? errors);
  if (child.signalCode !== null)
    return {
      isCaught: true,
      message: `standstill with seed ${lastSeed}: it simulates nothing further within ${HANG_TIMEOUT_MS / 1_000} s`,
    };
  const line = (await output).split("\n").find((one) => one.startsWith("{"));
  if (line === undefined) throw new Error(`${mutant?.name ?? "no mutant"}: ended without a word: ${errors}`);
  const [first] = readSweep(line).violations;
  if (first === undefined) return { isCaught: false, message: "" };
  // Skip the first two arguments, `--seeds N`.
  const how = ["--seed", first.seed, ...more.slice(2)].join(" ");
  return { isCaught: true, message: `${first.invariant} with ${how}: ${first.sentence}` };
}

/** Reads the current seed from the child's progress output, and kills the child if it stops making progress. */
async function watchProgress(child: {
  readonly stderr: ReadableStream<Uint8Array>;
  kill(): void;
}): Promise<{ lastSeed: string; errors: string }> {
  const decoder = new TextDecoder();
  let errors = "";
  let timer = setTimeout(() => child.kill(), HANG_TIMEOUT_MS);
  for await (const bytes of child.stderr) {
    errors += decoder.decode(bytes, { stream: true });
    clearTimeout(timer);
    timer = setTimeout(() => child.kill(), HANG_TIMEOUT_MS);
  }
  clearTimeout(timer);
  const seeds = [...errors.matchAll(/^seed (\d+)$/gm)];
  return { lastSeed: seeds.at(-1)?.[1] ?? "?", errors: errors.replaceAll(/^seed \d+\n/gm, "") };
}

async function main(): Promise<number> {
  const startedMs = performance.now();
  const chosen = MUTANTS.filter(
    ({ name, actions, test, isAboutPair, isAboutSites }) =>
      name.includes(values.only) &&
      (!values.volumes || (actions ?? test) !== undefined) &&
      (!values.sites || isAboutSites === true) &&
      (!values.pair || isAboutPair === true),
  );
  const simulated = chosen.filter(({ test }) => test === undefined);
  for (const flags of new Map(simulated.map((mutant) => [kindFlags(mutant).join(), kindFlags(mutant)])).values()) {
    const sound = await simulate(undefined, ["--seeds", "20", ...flags]);
    if (!sound.isCaught) continue;
    console.log(`the simulator finds something without any mutant: ${sound.message}`);
    return 1;
  }
  const waiting = [...chosen];
  const survivors: string[] = [];
  const work = async (): Promise<void> => {
    for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
      const begunMs = performance.now();
      const { isCaught, message: words } = await run(mutant);
      if (!isCaught) survivors.push(mutant.name);
      const seconds = ((performance.now() - begunMs) / 1_000).toFixed(1);
      const text = words.replaceAll(/\s+/g, " ").slice(0, 200);
      console.log(`${isCaught ? "caught  " : "SURVIVED"} ${mutant.name} (${seconds} s)\n         ${text}`);
    }
  };
  await Promise.all(Array.from({ length: Number(values.workers) }, work));
  const minutes = ((performance.now() - startedMs) / 60_000).toFixed(1);
  console.log(`\n${chosen.length - survivors.length} of ${chosen.length} mutants caught in ${minutes} minutes`);
  for (const name of survivors) console.log(`survived: ${name}`);
  return survivors.length === 0 ? 0 : 1;
}

process.exitCode = await main();

// Runs the parts of the test suite that a command includes, or those that are named, and adds up their results.
// A part's output goes to a log, and is shown only if it fails. Named files show theirs as they run.
// Usage: bun scripts/test.ts check|test|release|long|extended|kernel|standby|swarm|tutorial [PART|FILE]…

import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { reasonOf } from "#core/base/errors.ts";
import { type Part, selectSteps, type Step } from "./test/parts.ts";
import { Processes } from "./test/processes.ts";
import { Progress } from "./test/progress.ts";
import {
  type Counts,
  countTests,
  failureDetails,
  type FileReport,
  leftOut,
  type Result,
  summarise,
} from "./test/results.ts";

const ROOT = dirname(import.meta.dirname);
const BIN = join(ROOT, "node_modules", ".bin");
const LOGS = join("dist", "test-logs");
/** Chromium aborts requests whenever a network interface changes, so it gets a network with nothing but loopback. */
const IN_OWN_NETWORK = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"];

process.chdir(ROOT);
const [command = "", ...words] = process.argv.slice(2);
const steps = readSteps();
const obstacles = setUp();
const scratch = mkdtempSync(join(tmpdir(), "davit-test-"));
const processes = new Processes(needs("lab") && obstacles.lab === undefined);
const progress = command === "release" ? new Progress(ROOT) : undefined;
let startedCount = 0;

function readSteps(): readonly Step[] {
  try {
    return selectSteps(command, words, [...new Bun.Glob("test/**/*.test.ts").scanSync()].sort());
  } catch (error) {
    console.error(`cannot run the tests: ${reasonOf(error)}`);
    return process.exit(2);
  }
}

function needs(need: Part["needs"]): boolean {
  return steps.some(({ part }) => part.needs === need);
}

/** Installs what the steps need. Returns the reason for each need that this machine cannot meet. */
function setUp(): { readonly root?: string; readonly lab?: string } {
  if (!needs("root") && !needs("lab")) return {};
  const forBoth = (reason: string): { root: string; lab: string } => ({ root: reason, lab: reason });
  const fails = (program: string, ...argv: string[]): boolean =>
    spawnSync(program, argv, { stdio: "inherit" }).status !== 0;
  if (process.getuid?.() !== 0 || fails("unshare", "--net", "--mount", "true"))
    return forBoth("it needs root on Linux, with the right to create namespaces");
  if (fails("node", "scripts/setup.mjs", "tools", "browser")) return forBoth("its packages could not be installed");
  return needs("lab") && fails("test/lab/harness/hosts/lab", "prepare", "quiet")
    ? { lab: "npm run lab -- prepare fails" }
    : {};
}

async function execute({ part, files }: Step, isBackground: boolean, log?: string): Promise<Counts> {
  if (part.kind === "program") {
    const status = await processes.run(part.argv.with(0, join(BIN, part.argv[0] ?? "")), isBackground, log);
    const failures = status === 0 ? [] : [`${part.argv.join(" ")} ended with ${status}`];
    return { passed: 1 - failures.length, skipped: 0, failures };
  }
  const report = join(scratch, `${part.name}.json`);
  const vitest = [join(BIN, "bun"), "--bun", "run", "vitest", "run", "--config", part.config];
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${report}`];
  const argv = [...(part.hasOwnNetwork ? IN_OWN_NETWORK : []), ...vitest, ...reporters, ...files];
  const status = await processes.run(argv, isBackground, log);
  if (!existsSync(report))
    return { passed: 0, skipped: 0, failures: [`${part.name} ended with ${status}, without a report`] };
  const { testResults } = JSON.parse(readFileSync(report, "utf8")) as { testResults: readonly FileReport[] };
  return countTests(files, testResults, status);
}

/** Runs a step with one line of progress, and shows the details if it fails. */
async function executeQuietly(step: Step, isBackground: boolean): Promise<Counts> {
  const log = join(LOGS, `${step.part.name}.log`);
  mkdirSync(LOGS, { recursive: true });
  startedCount += 1;
  const fileCount = step.files.length > 1 ? ` (${step.files.length} files)` : "";
  console.log(`[${startedCount}/${steps.length}] ${step.part.name}${fileCount} runs, with its output in ${log}`);
  const counts = await execute(step, isBackground, log);
  if (counts.failures.length > 0 && !processes.isInterrupted)
    console.log(`\n${step.part.name} has failed:\n${failureDetails(readFileSync(log, "utf8"))}\n`);
  return counts;
}

async function runStep(step: Step, isBackground: boolean): Promise<Result> {
  const { name, needs: need } = step.part;
  const isWholeCommand = words.length === 0;
  const earlier = isWholeCommand ? progress?.passedBefore(name) : undefined;
  if (earlier !== undefined) return earlier;
  if (processes.isInterrupted) return leftOut(name, "the run was interrupted", true);
  const obstacle = need && obstacles[need];
  const isRequired = command !== "test" || !isWholeCommand || Boolean(process.env["CI"]);
  if (obstacle !== undefined) return leftOut(name, obstacle, isRequired);
  const startedMs = performance.now();
  const counts = await (step.isWholePart || isBackground ? executeQuietly : execute)(step, isBackground);
  // The chaos run ends with 0 after Ctrl-C.
  if (processes.isInterrupted) return leftOut(name, "the run was interrupted", true);
  const result = { ...counts, name, note: `${((performance.now() - startedMs) / 1_000).toFixed(1)} s` };
  if (isWholeCommand || words.includes(name)) progress?.record(result);
  return result;
}

async function runInTurn(isBackground: boolean): Promise<readonly Result[]> {
  const results: Result[] = [];
  for (const step of steps)
    if ((step.part.isBackground === true && steps.length > 1) === isBackground)
      results.push(await runStep(step, isBackground));
  return results;
}

const all = await Promise.all([runInTurn(true), runInTurn(false).finally(() => processes.endIdlePriority())]);
const { text, isSuccess } = summarise(all.flat());
process.stdout.write(`\n${text}\n`);
process.exitCode = isSuccess ? 0 : 1;
rmSync(scratch, { recursive: true, force: true });

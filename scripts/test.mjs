// Runs the suites and adds up what they counted. The last line is the sum alone: "N passed, N failed, N skipped".
// A tool counts as one check. A suite that ran nothing, or that ended without a report, is a failure; a missing lab too.
// Usage: node scripts/test.mjs check|all|long|extended|kernel|standby|swarm|tutorial [file…]   (files: only these of the tests, no tools)

import { spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { stripVTControlCharacters } from "node:util";

const ROOT = dirname(dirname(fileURLToPath(import.meta.url)));
const BIN = join(ROOT, "node_modules", ".bin");
const scratch = mkdtempSync(join(tmpdir(), "davit-test-"));
const BACKGROUND_OUTPUT = join(scratch, "background.log");

const TOOLS = [
  { name: "format", argv: ["oxfmt", "--check"] },
  { name: "lint", argv: ["oxlint"] },
  { name: "shell", argv: ["bun", "scripts/check-shell.ts"] },
  { name: "types", argv: ["tsc", "--noEmit"] },
  { name: "page types", argv: ["tsc", "--project", "src/dashboard/page"] },
  { name: "unused", argv: ["knip", "--no-progress"] },
  { name: "test-only", argv: ["knip", "--no-progress", "--production", "--include", "files,exports,types"] },
  { name: "methods", argv: ["bun", "scripts/unused-methods.ts"] },
];
/** A file of tests belongs to the last one whose folder it is in. Each runs with the commands that it names. */
const SUITES = [
  { name: "unit", config: "vitest.config.ts", folder: "test", runsWith: ["check", "all"] },
  {
    name: "browser",
    config: "vitest.browser.config.ts",
    folder: "test/browser",
    runsWith: ["all"],
    hasOwnNetwork: true,
  },
  { name: "lab", config: "vitest.lab.config.ts", folder: "test/lab", runsWith: ["all"] },
  {
    name: "simulation",
    config: "vitest.sim.config.ts",
    folder: "test/sim/long",
    runsWith: ["long"],
    isBackground: true,
  },
  { name: "long lab", config: "vitest.long-lab.config.ts", folder: "test/lab/long", runsWith: ["long"] },
  {
    name: "more seeds",
    config: "vitest.sim.config.ts",
    folder: "test/sim/extended",
    runsWith: ["extended"],
    isBackground: true,
  },
  { name: "extended", config: "vitest.long-lab.config.ts", folder: "test/lab/extended", runsWith: ["extended"] },
  { name: "kernel", config: "vitest.kernel.config.ts", folder: "test/lab/kernel", runsWith: ["kernel"] },
  { name: "standby", config: "vitest.standby.config.ts", folder: "test/lab/standby", runsWith: ["standby"] },
  { name: "swarm", config: "vitest.swarm.config.ts", folder: "test/lab/swarm", runsWith: ["swarm"] },
  { name: "tutorial", config: "vitest.tutorial.config.ts", folder: "test/lab/tutorial", runsWith: ["tutorial"] },
];
/**
 * Unit tests that `check` leaves to `all`. They simulate whole clusters, try thousands of random inputs, or start other
 * programs again and again. Those that need root are among them.
 */
const SLOW_UNIT_TESTS = [
  "test/sim/*.test.ts",
  "test/sim/pair/*.test.ts",
  "test/compose/hostile.test.ts",
  "test/{compose,kubernetes}/properties.test.ts",
  "test/function/{programs,servers}.test.ts",
  "test/cli/process.test.ts",
  "test/agent/volumes/transfer.test.ts",
  "test/coordinator/volumes/restic-client.test.ts",
  "test/store/durability.test.ts",
];
/** Chromium aborts requests whenever a network interface changes, so it gets a network with nothing but loopback. */
const IN_OWN_NETWORK = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"];
const WITH_IDLE_PRIORITY = ["chrt", "--idle", "0"];

const [what = "all", ...files] = process.argv.slice(2);
/** Whether background steps get only the CPU time that other steps leave. Virtual hosts must not wait for them. */
let isBackgroundIdle = what !== "check";
/** The running children, each with its options. */
const running = new Map();
let interrupted = false;
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
  process.on(signal, () => {
    interrupted = true;
    for (const [child, { isBackground }] of running) {
      if (isBackground) signalGroup(child, signal);
      // children of a terminal have their own SIGINT already
      else if (signal !== "SIGINT") child.kill(signal);
    }
  });

function signalGroup({ pid }, signal) {
  try {
    process.kill(-pid, signal);
  } catch (error) {
    if (error.code !== "ESRCH") throw error;
  }
}

/** Linux may share CPU time between sessions first (autogroups), and a process's priority then counts only within its session. */
function setSessionNice({ pid }, nice) {
  try {
    writeFileSync(`/proc/${pid}/autogroup`, String(nice));
  } catch {
    // this kernel has no autogroups, or the process has ended
  }
}

function endIdlePriority() {
  if (isBackgroundIdle) for (const child of running.keys()) setSessionNice(child, 0);
  isBackgroundIdle = false;
}

/** Runs a command to its end. In the background it has a session of its own, and its output comes in one piece at the end. */
function run([tool, ...args], { isBackground = false, wrapper = [] }) {
  const isIdle = isBackground && isBackgroundIdle;
  const [program, ...rest] = [...(isIdle ? WITH_IDLE_PRIORITY : []), ...wrapper, join(BIN, tool), ...args];
  const output = isBackground ? openSync(BACKGROUND_OUTPUT, "w") : "inherit";
  const child = spawn(program, rest, { cwd: ROOT, stdio: ["ignore", output, output], detached: isBackground });
  running.set(child, { isBackground });
  if (isIdle) setSessionNice(child, 19);
  return new Promise((resolve) => {
    child.on("error", (error) => resolve(error.message));
    child.on("close", (code, signal) => resolve(code ?? signal));
  }).finally(() => {
    running.delete(child);
    if (!isBackground) return;
    closeSync(output);
    process.stdout.write(readFileSync(BACKGROUND_OUTPUT));
  });
}

async function runTool({ name, argv }) {
  const status = await run(argv, { isBackground: true });
  if (status === 0) return { name, passed: 1, failed: 0, skipped: 0 };
  return { name, passed: 0, failed: 1, skipped: 0, failures: [`${argv.join(" ")} ended with ${status}`] };
}

async function runVitest({ name, config, isBackground, hasOwnNetwork }, filters) {
  const report = join(scratch, `${name}.json`);
  const argv = ["bun", "--bun", "run", "vitest", "run", "--config", config, "--passWithNoTests=false"];
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${report}`];
  const status = await run([...argv, ...reporters, ...filters], {
    isBackground: isBackground && files.length === 0,
    // `check` may run without root, which a network namespace needs
    wrapper: hasOwnNetwork && what !== "check" ? IN_OWN_NETWORK : [],
  });
  return { name, ...countOf(report, status) };
}

/** Counts of a vitest report. A file that failed outside its tests counts as one failure; so does a report without tests. */
function countOf(report, status) {
  let json;
  try {
    json = JSON.parse(readFileSync(report, "utf8"));
  } catch {
    return { passed: 0, failed: 1, skipped: 0, note: `it ended with ${status} and without a report` };
  }
  const skipped = json.numPendingTests + json.numTodoTests;
  const brokenFiles = json.testResults.filter(
    (file) => file.status === "failed" && !file.assertionResults.some((test) => test.status === "failed"),
  );
  const failed = json.numFailedTests + brokenFiles.length;
  const counts = { passed: json.numPassedTests, failed, skipped, failures: failuresOf(json) };
  if (counts.passed + failed === 0) return { ...counts, failed: 1, note: "it ran nothing" };
  if (status !== 0 && failed === 0) return { ...counts, failed: 1, note: `it ended with ${status}` };
  if (brokenFiles.length === 0) return counts;
  return { ...counts, note: `outside of tests: ${brokenFiles.map((file) => relative(ROOT, file.name)).join(", ")}` };
}

/** What failed, a line each with the start of its reason: said once more at the end, where the last screen of a long output shows it. */
function failuresOf(json) {
  return json.testResults.flatMap((file) => {
    const name = relative(ROOT, file.name);
    const failed = file.assertionResults.filter((test) => test.status === "failed");
    if (file.status === "failed" && failed.length === 0)
      return [`${name}: outside of its tests: ${startOf(file.message)}`];
    return failed.map((test) => `${name}: ${test.fullName}: ${startOf(test.failureMessages.join(" "))}`);
  });
}

function startOf(text) {
  return stripVTControlCharacters(text ?? "")
    .replaceAll(/\s+/g, " ")
    .slice(0, 600);
}

function suiteOf(file) {
  return SUITES.findLast(({ folder }) => file.replace(/^\.\//, "").startsWith(folder)) ?? SUITES[0];
}

/** Runs steps one after the other, and adds the duration to each result. */
async function runInTurn(steps) {
  const results = [];
  for (const step of steps) {
    if (interrupted) break;
    const started = Date.now();
    const result = await step();
    results.push({ ...result, seconds: (Date.now() - started) / 1000 });
  }
  return results;
}

/** Runs the suites of the given files. */
function runFiles() {
  const filesOf = (suite) => files.filter((file) => suiteOf(file) === suite);
  const suites = SUITES.filter((suite) => filesOf(suite).length > 0);
  return runInTurn(suites.map((suite) => () => runVitest(suite, filesOf(suite))));
}

/** Runs all that the command includes: the tools and the simulations in the background, beside the other suites. */
async function runEverything() {
  const filters = what === "check" ? SLOW_UNIT_TESTS.map((pattern) => `--exclude=${pattern}`) : [];
  // The folder tells apart suites that share a configuration.
  const stepOf = (suite) => () => runVitest(suite, [`${suite.folder}/`, ...filters]);
  const suites = SUITES.filter(({ runsWith }) => runsWith.includes(what));
  const tools = ["check", "all"].includes(what) ? TOOLS.map((tool) => () => runTool(tool)) : [];
  const results = await Promise.all([
    runInTurn([...tools, ...suites.filter(({ isBackground }) => isBackground).map(stepOf)]),
    runInTurn(suites.filter(({ isBackground }) => !isBackground).map(stepOf)).finally(endIdlePriority),
  ]);
  return results.flat();
}

async function main() {
  if (!["check", "all", "long", "extended", "kernel", "standby", "swarm", "tutorial"].includes(what)) {
    process.stderr.write(
      "usage: node scripts/test.mjs check|all|long|extended|kernel|standby|swarm|tutorial [file…]\n",
    );
    return 2;
  }
  return summarise(await (files.length > 0 ? runFiles() : runEverything()));
}

function summarise(results) {
  const sum = { passed: 0, failed: 0, skipped: 0 };
  process.stdout.write("\n");
  for (const failure of results.flatMap((result) => result.failures ?? []))
    process.stdout.write(`failed: ${failure}\n`);
  for (const { name, passed, failed, skipped, seconds, note } of results) {
    sum.passed += passed;
    sum.failed += failed;
    sum.skipped += skipped;
    const line = `${name.padEnd(10)} ${passed} passed, ${failed} failed, ${skipped} skipped in ${seconds.toFixed(1)} s`;
    process.stdout.write(`${line}${note === undefined ? "" : `: ${note}`}\n`);
  }
  if (interrupted) {
    sum.failed += 1;
    process.stdout.write("interrupted\n");
  }
  process.stdout.write(`${sum.passed} passed, ${sum.failed} failed, ${sum.skipped} skipped\n`);
  return sum.failed === 0 && sum.passed > 0 ? 0 : 1;
}

process.exitCode = await main();
rmSync(scratch, { recursive: true, force: true });

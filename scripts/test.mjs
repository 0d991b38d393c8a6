// Runs the suites and adds up what they counted. The last line is the sum alone: "N passed, N failed, N skipped".
// A tool counts as one check. A suite that ran nothing, or that ended without a report, is a failure; a missing lab too.
// Usage: node scripts/test.mjs check|all|long|kernel|standby|swarm|tutorial [file…]   (files: only these of the tests, no tools)

import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { stripVTControlCharacters } from "node:util";

const ROOT = dirname(dirname(fileURLToPath(import.meta.url)));
const BIN = join(ROOT, "node_modules", ".bin");
const scratch = mkdtempSync(join(tmpdir(), "davit-test-"));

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
  { name: "unit", config: "vitest.config.ts", folder: "", runsWith: ["check", "all"] },
  { name: "browser", config: "vitest.browser.config.ts", folder: "test/browser", runsWith: ["all"] },
  { name: "lab", config: "vitest.lab.config.ts", folder: "test/lab", runsWith: ["all"] },
  { name: "simulation", config: "vitest.sim.config.ts", folder: "test/sim/long", runsWith: ["long"] },
  { name: "long lab", config: "vitest.long-lab.config.ts", folder: "test/lab/long", runsWith: ["long"] },
  { name: "kernel", config: "vitest.kernel.config.ts", folder: "test/lab/kernel", runsWith: ["kernel"] },
  { name: "standby", config: "vitest.standby.config.ts", folder: "test/lab/standby", runsWith: ["standby"] },
  { name: "swarm", config: "vitest.swarm.config.ts", folder: "test/lab/swarm", runsWith: ["swarm"] },
  { name: "tutorial", config: "vitest.tutorial.config.ts", folder: "test/lab/tutorial", runsWith: ["tutorial"] },
];
/** These unit tests mount file systems or change the owners of files. Other users than root run the rest. */
const NEED_ROOT = [
  "test/agent/volumes/transfer.test.ts",
  "test/coordinator/volumes/restic-client.test.ts",
  "test/store/durability.test.ts",
];

let running;
let interrupted = false;
for (const signal of ["SIGINT", "SIGTERM"])
  process.on(signal, () => {
    interrupted = true;
    // children of a terminal have their own SIGINT already
    if (signal === "SIGTERM") running?.kill(signal);
  });

/** Runs a command to its end; its output goes through. */
function run(argv, env = {}) {
  return new Promise((resolve) => {
    running = spawn(join(BIN, argv[0]), argv.slice(1), {
      cwd: ROOT,
      stdio: ["ignore", "inherit", "inherit"],
      env: { ...process.env, ...env },
    });
    running.on("error", (error) => resolve(error.message));
    running.on("close", (code, signal) => resolve(code ?? signal));
  });
}

async function runTool({ name, argv }) {
  const status = await run(argv);
  return status === 0 ? { name, passed: 1, failed: 0, skipped: 0 } : { name, passed: 0, failed: 1, skipped: 0 };
}

async function runVitest({ name, config }, filters) {
  const report = join(scratch, `${name}.json`);
  const argv = ["bun", "--bun", "run", "vitest", "run", "--config", config, "--passWithNoTests=false"];
  const status = await run([
    ...argv,
    "--reporter=default",
    "--reporter=json",
    `--outputFile.json=${report}`,
    ...filters,
  ]);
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
  return SUITES.findLast(({ folder }) => file.replace(/^\.\//, "").startsWith(folder));
}

async function main() {
  const [what = "all", ...files] = process.argv.slice(2);
  if (!["check", "all", "long", "kernel", "standby", "swarm", "tutorial"].includes(what)) {
    process.stderr.write("usage: node scripts/test.mjs check|all|long|kernel|standby|swarm|tutorial [file…]\n");
    return 2;
  }
  const leftOut = what === "check" && files.length === 0 && process.getuid() !== 0 ? NEED_ROOT : [];
  const leftOutNotice = `These files need root, so this run leaves them out:\n  ${leftOut.join("\n  ")}\n`;
  if (leftOut.length > 0) process.stdout.write(leftOutNotice);
  const steps = files.length === 0 && ["check", "all"].includes(what) ? TOOLS.map((tool) => () => runTool(tool)) : [];
  for (const suite of SUITES) {
    const own = files.filter((file) => suiteOf(file) === suite);
    const isWanted = files.length === 0 ? suite.runsWith.includes(what) : own.length > 0;
    if (isWanted) steps.push(() => runVitest(suite, [...own, ...leftOut.map((file) => `--exclude=${file}`)]));
  }
  const results = [];
  for (const step of steps) {
    if (interrupted) break;
    const started = Date.now();
    const result = await step();
    results.push({ ...result, seconds: (Date.now() - started) / 1000 });
  }
  if (leftOut.length > 0) process.stdout.write(`\n${leftOutNotice}`);
  return summarise(results);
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

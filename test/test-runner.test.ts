// Tests the script that runs the test suite: which files it selects, what it counts, and how a release run continues.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { PARTS, selectSteps } from "../scripts/test/parts.ts";
import { Progress } from "../scripts/test/progress.ts";
import { countTests, failureDetails, leftOut, summarise } from "../scripts/test/results.ts";
import { ROOT } from "./tidy/sources.ts";

const FILES = [...new Bun.Glob("test/**/*.test.ts").scanSync(ROOT)].sort();
const PASSED = { name: "unit", passed: 3, skipped: 0, failures: [], note: "1.0 s" };

function reportOf(status: string, ...tests: string[]) {
  const assertionResults = tests.map((one) => ({ fullName: "adds", status: one, failureMessages: ["1 is not 2"] }));
  return { name: "/davit/a.test.ts", status, message: "no hosts", assertionResults };
}

test("the release tests run every test file exactly once, and no part is empty", () => {
  const steps = selectSteps("release", [], FILES);
  expect(steps.flatMap(({ files }) => files).sort()).toEqual(FILES);
  expect(steps.filter(({ part, files }) => part.kind === "vitest" && files.length === 0)).toEqual([]);
});

test("every name in the patterns of the parts matches a test file, so a renamed file cannot leave its part", () => {
  const patterns = PARTS.flatMap((part) => (part.kind === "vitest" ? part.patterns : []));
  const names = patterns.flatMap((pattern) => Bun.$.braces(pattern));
  expect(names.filter((name) => !FILES.some((file) => new Bun.Glob(name).match(file)))).toEqual([]);
});

test("the tools and the unit tests together include all of the check", () => {
  const check = [...selectSteps("check", [], FILES)];
  expect(selectSteps("check", ["tools", "unit"], FILES)).toEqual(expect.arrayContaining(check));
});

test("named parts and files run alone, and a name that matches nothing is refused", () => {
  const steps = selectSteps("test", ["lint", "./test/lab/nodes/faults.test.ts"], FILES);
  expect(steps.map(({ part, files }) => [part.name, files])).toEqual([
    ["lint", []],
    ["long", ["test/lab/nodes/faults.test.ts"]],
  ]);
  expect(() => selectSteps("test", ["lint", "tutoral"], FILES)).toThrow("'tutoral' is no test file");
});

test.each([
  ["a failed test", [reportOf("failed", "passed", "failed")], 1, "adds: 1 is not 2"],
  ["a failure outside the tests", [reportOf("failed", "skipped")], 1, "no hosts"],
  ["a file that did not run", [], 0, "no result"],
  ["a run with only skipped tests", [reportOf("passed", "skipped")], 0, "0 passed"],
  ["a crash after the last test", [reportOf("passed", "passed")], "SIGSEGV", "SIGSEGV"],
])("the test runner counts %s as one failure", (_, reports, status, words) => {
  expect(countTests(["a.test.ts"], reports, status).failures).toEqual([expect.stringContaining(words)]);
});

test("the details of a failed part are vitest's list of failures, or else the end of the output", () => {
  const passed = " ✓ a.test.ts\n".repeat(1_000);
  expect(failureDetails(`${passed}⎯⎯⎯ \u001b[41mFailed Tests 1\u001b[0m ⎯⎯⎯\n1 is not 2\n`)).toBe(
    "⎯⎯⎯ Failed Tests 1 ⎯⎯⎯\n1 is not 2",
  );
  expect(failureDetails(`${passed}Segmentation fault\n`)).toMatch(/^( ✓ a.test.ts\n){149}Segmentation fault$/);
});

test("CI runs every part of the unit tests, of the browser and of the stories", () => {
  const inCi = readFileSync(join(ROOT, "scripts/ci.mjs"), "utf8");
  const others = PARTS.filter(({ name }) => /unit|api|browser|stories/.test(name))
    .filter((part) => !selectSteps("test", [], FILES).some((step) => step.part === part))
    .map(({ name }) => name);
  expect(others).toContain("slow-unit");
  expect(others.filter((name) => !inCi.includes(`"${name}"`))).toEqual([]);
});

test("a part that is left out is named, and fails the run only if it is required", () => {
  const { text, isSuccess } = summarise([PASSED, leftOut("stories", "it needs root", false)]);
  expect(text).toMatch(/stories .*left out, because it needs root.*\n3 passed, 0 failed, 1 skipped$/);
  expect(isSuccess).toBe(true);
  expect(summarise([PASSED, leftOut("stories", "it needs root", true)]).isSuccess).toBe(false);
});

test("a release run remembers a passed part until that part fails or a file changes", () => {
  const checkout = mkdtempSync(join(tmpdir(), "davit-checkout-"));
  execFileSync("git", ["init", "--quiet", checkout]);
  writeFileSync(join(checkout, ".gitignore"), "dist/\n");
  const remembered = () => new Progress(checkout).passedBefore("unit")?.passed;
  new Progress(checkout).record(PASSED);
  expect(remembered()).toBe(3);
  new Progress(checkout).record({ ...PASSED, failures: ["a.test.ts"] });
  expect(remembered()).toBeUndefined();
  new Progress(checkout).record(PASSED);
  writeFileSync(join(checkout, "main.ts"), "");
  expect(remembered()).toBeUndefined();
});

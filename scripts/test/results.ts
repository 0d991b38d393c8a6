// Counts the results of the test suite's parts, and writes the summary. Its last line is the sum alone. Pure.

import { stripVTControlCharacters } from "node:util";

/** How much of a failure's message the summary repeats. */
const MAX_REASON_LENGTH = 600;

/** How much of a failed part's output is shown. Its log has the rest. */
const MAX_DETAIL_LINES = 150;
/** vitest lists its failures after all other output, under such headings. */
const FAILURES_HEADING = /⎯ (Failed (Tests|Suites)|Unhandled Errors?|Startup Error)/;

export type Counts = { readonly passed: number; readonly skipped: number; readonly failures: readonly string[] };
export type Result = Counts & { readonly name: string; readonly note: string };

/** A test file in vitest's JSON report. */
export type FileReport = {
  readonly name: string;
  readonly status: string;
  readonly message: string;
  readonly assertionResults: readonly {
    readonly fullName: string;
    readonly status: string;
    readonly failureMessages: readonly string[];
  }[];
};

/** A file that did not run, or failed outside its tests, counts as one failure. So does a run without any test. */
export function countTests(files: readonly string[], reports: readonly FileReport[], status: number | string): Counts {
  const tests = reports.flatMap(({ assertionResults }) => assertionResults);
  const passed = tests.filter((test) => test.status === "passed").length;
  const skipped = tests.filter((test) => test.status !== "passed" && test.status !== "failed").length;
  const failures = files.flatMap((file) =>
    failuresOf(reports.find(({ name }) => name.endsWith(`/${file}`))).map((failure) => `${file}: ${failure}`),
  );
  if (failures.length === 0 && (status !== 0 || passed === 0))
    failures.push(`vitest ended with ${status} after ${passed} passed tests`);
  return { passed, skipped, failures };
}

function failuresOf(report: FileReport | undefined): readonly string[] {
  if (report === undefined) return ["it has no result"];
  const failed = report.assertionResults.filter(({ status }) => status === "failed");
  if (report.status === "failed" && failed.length === 0) return [`outside of its tests: ${shorten(report.message)}`];
  return failed.map(({ fullName, failureMessages }) => `${fullName}: ${shorten(failureMessages.join(" "))}`);
}

function shorten(text: string): string {
  return stripVTControlCharacters(text).replaceAll(/\s+/g, " ").slice(0, MAX_REASON_LENGTH);
}

/** Returns the part of a failed program's output that explains the failure: vitest's list of failures, or else the end. */
export function failureDetails(output: string): string {
  const lines = stripVTControlCharacters(output).trimEnd().split("\n");
  const heading = lines.findIndex((line) => FAILURES_HEADING.test(line));
  return (heading < 0 ? lines.slice(-MAX_DETAIL_LINES) : lines.slice(heading, heading + MAX_DETAIL_LINES)).join("\n");
}

/** The result of a part that cannot run on this machine. */
export function leftOut(name: string, reason: string, isRequired: boolean): Result {
  const note = `left out, because ${reason}`;
  return { name, note, passed: 0, skipped: isRequired ? 0 : 1, failures: isRequired ? [`${name}: ${note}`] : [] };
}

export function summarise(results: readonly Result[]): { readonly text: string; readonly isSuccess: boolean } {
  const sum: Counts = {
    passed: results.reduce((total, { passed }) => total + passed, 0),
    skipped: results.reduce((total, { skipped }) => total + skipped, 0),
    failures: results.flatMap(({ failures }) => failures),
  };
  const width = Math.max(...results.map(({ name }) => name.length));
  const lines = [
    ...sum.failures.map((failure) => `failed: ${failure}`),
    ...results.map((result) => `${result.name.padEnd(width)} ${renderCounts(result)} (${result.note})`),
    renderCounts(sum),
  ];
  return { text: lines.join("\n"), isSuccess: sum.failures.length === 0 && sum.passed > 0 };
}

function renderCounts({ passed, failures, skipped }: Counts): string {
  return `${passed} passed, ${failures.length} failed, ${skipped} skipped`;
}

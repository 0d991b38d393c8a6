// Tests what `npm run chaos` concludes from the records of a run.

import { expect, test } from "vitest";
import {
  type Attempt,
  findingsOf,
  FOOTPRINT_HEADER,
  footprintLine,
  longestOutage,
  parseFootprints,
  parseWriterLog,
  type PrimaryClaim,
  renderReport,
  type RoundRecord,
  type RunRecord,
} from "#test/lab/chaos/report.ts";

const ROUND: RoundRecord = {
  faults: [{ kind: "host paused", host: "n1", peer: "n2", roles: ["primary"], delayMs: 0 }],
  startMs: 0,
  endMs: 40_000,
  healedMs: 60_000,
  unhealed: [],
};

/** One attempt a second: "+" for an answer, "-" for a failure. */
function attempts(results: string): readonly Attempt[] {
  return results.split("").map((result, at) => ({ startMs: at * 1_000, isOk: result === "+" }));
}

function claim(host: string, term: number, startMs: number, endMs: number): PrimaryClaim {
  return { host, term, startMs, endMs };
}

const GOOD_RUN: RunRecord = {
  seed: "7",
  hosts: 5,
  rounds: [ROUND],
  attempts: new Map([
    ["web", attempts("+--+----+")],
    ["function", attempts("+++")],
  ]),
  acknowledged: { changes: 30, deployments: 2, rows: 20 },
  lostChanges: [],
  lostRows: [],
  labErrors: [],
  claims: [claim("n1", 1, 0, 10), claim("n2", 2, 9_000, 9_010)],
  writerLines: [...parseWriterLog("1 1.00 .\n", "n1"), ...parseWriterLog("2 30.00 .\n", "n2")],
  footprints: [
    ...parseFootprints("davit 90-500 61440 30 2048\ndavit-agent 91-510 40960 20 512\n", "n1", 0),
    ...parseFootprints("davit 90-500 92160 45 4096\n", "n1", 60_000),
    ...parseFootprints("davit 90-9000 71680 28 3072\ndavit-agent 91-510 43008 21 512\n", "n1", 120_000),
  ],
};

test("the chaos test's report shows faults by kind, lost requests, the longest outages, what each process used and the number of acknowledged writes", () => {
  expect(renderReport(GOOD_RUN).split("\n")).toEqual([
    "seed 7, 5 hosts, 1 rounds in 1.0 minutes",
    "",
    "fault        times  on a coordinator's host  slowest healing",
    "host paused  1      1                        20.0 s",
    "",
    "service   requests  lost  longest outage  in round",
    "web       9         6     3.3 s           1",
    "function  3         0     none",
    "",
    "first / last / highest  processes  memory in MiB  open files    data folder in MiB",
    "agent on n1             1          40 / 42 / 42   20 / 21 / 21  0.5 / 0.5 / 0.5",
    "coordinator on n1       2          60 / 70 / 90   30 / 28 / 45  2.0 / 3.0 / 4.0",
    "",
    "acknowledged: 30 changes, 2 deployments, 20 rows",
    "lost: 0 changes or deployments, 0 rows",
    "",
    "passed",
  ]);
});

test("the chaos test writes a line for each sample, and skips a process that ended while it was measured", () => {
  const samples = parseFootprints("davit 90-500  1 2048\ndavit-agent 91-510 40960 20 512\n", "n2", 61_400);
  expect([FOOTPRINT_HEADER, ...samples.map(footprintLine)].map((line) => line.split("\t"))).toEqual([
    ["seconds", "host", "program", "process", "memory_kib", "open_files", "disk_kib"],
    ["61", "n2", "agent", "91-510", "40960", "20", "512"],
  ]);
});

test("the chaos report counts an outage that lasts until the end of the run", () => {
  expect(longestOutage(attempts("-+---"))).toEqual({ startMs: 2_000, durationMs: 2_333 });
});

const { healedMs: _, ...NEVER_HEALED } = { ...ROUND, unhealed: ["n1 is lost"] };

test.each<[string, Partial<RunRecord>, string]>([
  ["a lost change", { lostChanges: ["deployment 2"] }, "acknowledged changes were lost: deployment 2"],
  ["many lost rows", { lostRows: Array.from({ length: 12 }, (_row, id) => id) }, "; 8; 9; and 2 more"],
  ["a cluster that does not heal", { rounds: [ROUND, NEVER_HEALED] }, "did not heal in round 2: n1 is lost"],
  [
    "an old primary that answers after the new one",
    { claims: [...GOOD_RUN.claims, claim("n1", 1, 9_011, 9_020)] },
    "two coordinators acted: n1 with term 1 after n2 with term 2, in round 1",
  ],
  [
    "two primaries in one term",
    { claims: [claim("n1", 1, 0, 10), claim("n2", 1, 20, 30)] },
    "two coordinators acted: n2 with term 1 after n1 with term 1",
  ],
  [
    "an old writer after its replacement",
    { writerLines: [...GOOD_RUN.writerLines, ...parseWriterLog("1 45.00 .\n", "n1")] },
    "wrote after its replacement: on n1 in round 1",
  ],
  [
    "an interruption before the cluster has healed",
    { rounds: [{ ...NEVER_HEALED, isInterrupted: true }] },
    "round 1 was interrupted before the cluster had healed: n1 is lost",
  ],
  ["an error of the lab", { labErrors: ["round 1: n1 is off"] }, "could not cause or end a fault: round 1: n1 is off"],
  ["a run without rows", { acknowledged: { ...GOOD_RUN.acknowledged, rows: 0 } }, "no rows were acknowledged"],
  ["a writer without lines", { writerLines: [] }, "wrote nothing"],
])("the chaos test run fails on %s, and its report names the cause", (_name, change, sentence) => {
  const run = { ...GOOD_RUN, ...change };
  expect(findingsOf(run)).toEqual([expect.stringContaining(sentence)]);
  expect(renderReport(run)).toContain(`FAILED: ${findingsOf(run).join()}`);
});

test("the chaos report accepts a late answer from the old primary if the request was sent before the new primary answered", () => {
  expect(findingsOf({ ...GOOD_RUN, claims: [...GOOD_RUN.claims, claim("n1", 1, 8_000, 9_500)] })).toEqual([]);
});

test("the chaos report accepts a write by a replaced task just after that task's host has resumed, as the manual allows", () => {
  const withLineOn = (host: string): readonly string[] =>
    findingsOf({ ...GOOD_RUN, writerLines: [...GOOD_RUN.writerLines, ...parseWriterLog("1 40.20 .\n", host)] });
  expect([withLineOn("n1").length, withLineOn("n3").length]).toEqual([0, 1]);
});

test("the chaos test skips lines in the writer service's log that a full disk has truncated", () => {
  expect(parseWriterLog("7 1.50 .\n7 2.7 2.50 .\n7 3.", "n1")).toEqual([{ token: 7n, atMs: 1_500, host: "n1" }]);
});

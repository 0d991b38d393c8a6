// Tests how restic's error output becomes one line, and how its snapshots are read.

import { expect, test } from "vitest";
import {
  describeResticFailure,
  takesNoWrites,
  parseBackupProgress,
  parseSnapshots,
} from "#core/protocol/restic-output.ts";
import { runCaptured } from "#workers/agent/volumes/backup/backup-host.ts";

test("a missing file of the repository is named, although many errors about restored files follow", async () => {
  const damage = "Load(<data/6e15aa>, 60, 0) returned error, retrying after 552ms: file does not exist";
  const followUps = [...Array(100).keys()].map(
    (n) => `ignoring error for /_data/r${n}: UtimesNano: no such file or directory`,
  );
  const { stderrTail } = await runCaptured(["sh", "-c", 'echo "$0" >&2', [damage, ...followUps].join("\n")]);
  expect(describeResticFailure(stderrTail)).toContain(damage);
  expect(describeResticFailure(damage)).toBe(damage);
});

test("a missing repository is named in plain words before restic's own", () => {
  const line = "Fatal: unable to open config file: Lstat: file does not exist";
  expect(describeResticFailure(line)).toBe(`there is no repository at this place; ${line}`);
});

test("a failed write over SFTP says that the repository's disk may be full", () => {
  const line = 'Save(<data/4e20b0>) returned error, retrying after 1s: Write: sftp: "Failure" (SSH_FX_FAILURE)';
  expect(describeResticFailure(line)).toBe(`the repository's disk may be full; ${line}`);
});

test.each([
  ["a checked one", ["/davit-consistency/moment/7"], [], { consistency: "moment", momentMs: 7 }],
  ["an unchecked one", ["/davit-consistency/moment/7"], ["davit-incomplete"], { isIncomplete: true }],
  ["a live one", ["/davit-consistency/live"], [], { consistency: "live" }],
  ["one of an earlier release", [], [], {}],
  ["one with an unknown mark", ["/davit-consistency/moment/soon"], [], {}],
])("only a checked snapshot shows one moment: %s", (_, excludes, tags, fields) => {
  const output = JSON.stringify([{ short_id: "aa", time: "9", excludes, tags }]);
  expect(parseSnapshots(output, Number)).toEqual([{ id: "aa", atMs: 9, ...fields }]);
});

const STATUS = '{"message_type":"status","percent_done":0.5,"total_bytes":900,"bytes_done":450,"current_files":["/a"]}';

test.each([
  [`{"message_type":"status","percent_done":0}\n${STATUS}\n`, { doneBytes: 450, totalBytes: 900 }],
  ['{"message_type":"status","percent_done":0,"total_bytes":7}\n', { doneBytes: 0, totalBytes: 7 }],
  ['{"message_type":"status","total_bytes":7,"bytes_done":9}\n', { doneBytes: 9, totalBytes: 9 }],
  [
    `${JSON.stringify({ message_type: "status", current_files: [',"bytes_done":5'] })}\n`,
    { doneBytes: 0, totalBytes: 0 },
  ],
  ['{"message_type":"summary","total_bytes_processed":900}\n', undefined],
])("the progress in %j is %j", (output, progress) => {
  expect(parseBackupProgress(output)).toEqual(progress);
});

test("a line of progress that is cut anywhere gives no figures", () => {
  for (let at = 1; at < STATUS.length; at++)
    expect([STATUS.slice(0, at), STATUS.slice(at)].map(parseBackupProgress)).toEqual([undefined, undefined]);
});

test("a lock that cannot be written points to a full disk, but the lock of another restic does not", () => {
  const outputs = ["", ": repository is already locked by PID 7"].map(
    (end) => `unable to create lock in backend${end}`,
  );
  expect(outputs.map(takesNoWrites)).toEqual([true, false]);
  expect(outputs.map((output) => describeResticFailure(output).includes("may be full"))).toEqual([true, false]);
});

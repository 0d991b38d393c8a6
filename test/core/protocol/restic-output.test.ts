// Tests how restic's error output becomes one line, and how its snapshots are read.

import { expect, test } from "vitest";
import { describeResticFailure, parseSnapshots } from "#core/protocol/restic-output.ts";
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

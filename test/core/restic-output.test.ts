// Tests how restic's error output becomes one line.

import { expect, test } from "vitest";
import { describeResticFailure } from "../../src/core/protocol/restic-output.ts";
import { runCaptured } from "../../workers/agent/volumes/backup/backup-host.ts";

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

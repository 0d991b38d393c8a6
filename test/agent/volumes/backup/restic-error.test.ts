// Tests the kind that the agent gives to a failure of restic.

import { expect, test } from "vitest";
import { resticError } from "#workers/agent/volumes/backup/restic.ts";

test.each([
  ["Fatal: unable to create lock in backend: no space left on device", "repository_takes_no_writes"],
  ["unable to create lock in backend: repository is already locked by PID 7", undefined],
  ["Fatal: wrong password or no key found", undefined],
])("only a lock that restic cannot write means that the repository takes no writes: %s", (stderrTail, kind) => {
  expect(resticError({ exitCode: 1, stdout: "", stderrTail }).kind).toBe(kind);
});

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

test.each([
  ["Fatal: config cannot be loaded: unsupported repository version", "install restic 0.14 or newer"],
  [
    "ignoring error for /_data: xattr.LRemove /v/_data security.selinux: permission denied",
    "install restic 0.18 or newer",
  ],
])("a failure of an old restic says which version helps: %s", (stderrTail, advice) => {
  expect(resticError({ exitCode: 1, stdout: "", stderrTail }).message).toContain(advice);
});

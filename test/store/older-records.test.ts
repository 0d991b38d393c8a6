// Tests that records which have only a sentence get the field that the rules read.

import { expect, test } from "vitest";
import { withPresentShape } from "#migrations/0017_causes.ts";

/** Also checks that converting again changes nothing. */
function converted(kind: string, record: object): object {
  const result = withPresentShape(kind, record);
  expect(withPresentShape(kind, result)).toEqual(result);
  return result;
}

test.each([
  ["rolled back by alice", "rollback"],
  ["version 3 failed", "rollback"],
  ["its update failed, and version 4 replaced it", "update_after_failure"],
  ["version 4 replaced it", "update"],
])("a superseded version gets its cause from the message '%s'", (message, supersededBy) => {
  const outcome = { state: "superseded", message, atMs: 1 };
  expect(converted("serviceVersion", { id: "v", outcome })).toEqual({ id: "v", outcome: { ...outcome, supersededBy } });
});

test("a version that was found on the nodes is marked as rebuilt", () => {
  const record = { reason: "found on the nodes when the coordinator was restored" };
  expect(converted("serviceVersion", record)).toEqual({ ...record, isRebuiltFromTasks: true });
});

test.each([
  ["the volume is empty: davit volume backup data --force", { cause: "refused" }],
  ["If --delete-previous has already deleted the data, restore again", { cause: "data_deleted" }],
  ["the volume is new to davit, but the repository has backups", { hasEarlierBackups: true }],
  ["the disk is full", {}],
])("a failed backup gets its fields from the message '%s'", (message, fields) => {
  const failure = { atMs: 1, message };
  expect(converted("volumeBackup", { lastFailures: { backup: failure }, repositoryCheck: { atMs: 1 } })).toStrictEqual({
    lastFailures: { backup: { ...failure, ...fields } },
    repositoryCheck: { atMs: 1 },
  });
});

test("a task that was restarted after exit code 0 says so in a field", () => {
  const reason = "it ended by itself with exit code 0, and its restart policy starts it again: if it is to run once, …";
  const status = { reason: "", failureHistory: { atMs: [], reason } };
  expect(converted("taskStatus", status)).toEqual({ ...status, hasExitedCleanly: true });
});

test("a repository check that has found earlier backups says so in a field", () => {
  const repositoryCheck = { atMs: 1, failure: "the volume is new to davit, but the repository has backups" };
  expect(converted("volumeBackup", { repositoryCheck })).toEqual({
    repositoryCheck: { ...repositoryCheck, hasEarlierBackups: true },
  });
});

test.each([
  ["serviceVersion", { outcome: { state: "superseded", message: "rolled back", supersededBy: "update" } }],
  ["serviceVersion", { outcome: { state: "completed", message: "rolled back" }, reason: "deployed" }],
  ["volumeBackup", { id: "v" }],
  ["task", { reason: "found on the nodes when the coordinator was restored" }],
])("a %s record in the present shape stays as it is: %j", (kind, record) => {
  expect(converted(kind, record)).toStrictEqual(record);
});

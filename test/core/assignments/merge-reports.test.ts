// Tests the merging of task status reports. A report never moves a task backwards, and an ended task stays ended even
// if the agent has lost its state.

import { expect, test } from "vitest";
import { mergeStatus } from "#core/assignments/merge-status.ts";
import { asId } from "#core/base/ids.ts";
import type { TaskStatus } from "#core/model/records.ts";

function status(changes: Partial<TaskStatus>): TaskStatus {
  return { id: asId("t"), state: "running", stateAtMs: 1, attempt: 1, reason: "", exhausted: false, ...changes };
}

test("a status report of an earlier attempt, or of an earlier state of the same attempt, changes nothing", () => {
  expect(mergeStatus(status({ attempt: 3 }), status({ attempt: 2 }))).toBeUndefined();
  expect(mergeStatus(status({ state: "failed" }), status({ state: "running" }))).toBeUndefined();
  expect(mergeStatus(status({ healthy: true }), status({ healthy: true }))).toBeUndefined();
  expect(mergeStatus(status({ limitsOf: 1 }), status({ limitsOf: 2 }))).toMatchObject({ limitsOf: 2 });
});

test("a failed task stays failed when an agent that lost its state reports the task as shut down", () => {
  const failed = status({ state: "failed", attempt: 3, reason: "exit code 1" });
  const over = { ...failed, exhausted: true };
  expect(mergeStatus(failed, status({ state: "shutdown", attempt: 3 }))).toEqual(over);
  expect(mergeStatus(failed, status({ state: "shutdown", attempt: 1 }))).toEqual(over);
  expect(mergeStatus(over, status({ state: "shutdown", attempt: 1 }))).toBeUndefined();
  expect(mergeStatus(status({ attempt: 3 }), status({ state: "shutdown", attempt: 1 }))).toMatchObject({
    state: "shutdown",
    attempt: 3,
  });
});

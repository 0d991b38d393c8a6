// Tests which of two status reports about a task wins, even if reports arrive late or repeatedly.

import { describe, expect, test } from "vitest";
import { mergeStatus } from "#core/assignments/merge-status.ts";
import { asId } from "#core/base/ids.ts";
import type { TaskStatus } from "#core/model/records.ts";

const base: TaskStatus = {
  id: asId("t"),
  state: "running",
  stateAtMs: 1,
  attempt: 2,
  reason: "",
  exhausted: false,
};

describe("merging of task status reports", () => {
  test("when two status reports of a task are merged, the later attempt wins, and within one attempt the later state wins", () => {
    expect(mergeStatus(base, { ...base, attempt: 1, state: "failed" })).toBeUndefined();
    expect(mergeStatus(base, { ...base, state: "starting" })).toBeUndefined();
    expect(mergeStatus(base, { ...base, attempt: 3, state: "preparing" })?.attempt).toBe(3);
    expect(mergeStatus(base, { ...base, state: "failed" })?.state).toBe("failed");
  });

  test("a repeated status report changes nothing", () => {
    expect(mergeStatus(base, { ...base })).toBeUndefined();
  });

  test("when an agent that lost its state reports a failed task as shut down, the task keeps its failure and has no attempts left", () => {
    const failed: TaskStatus = { ...base, state: "failed", exitCode: 2, reason: "exit code 2" };
    const told = mergeStatus(failed, { ...base, state: "shutdown", exhausted: true });
    expect(told).toEqual({ ...failed, exhausted: true });
    expect(told === undefined ? undefined : mergeStatus(told, { ...base, state: "shutdown", exhausted: true })).toBe(
      undefined,
    );
  });
});

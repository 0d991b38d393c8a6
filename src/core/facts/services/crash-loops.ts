// Records the recent failures of a task, and detects crash loops from them. An agent reports only the current attempt
// (the task's latest start). Without this history, a task that keeps crashing would look healthy while it runs. Pure.

import type { TaskFailureCause } from "#contract/base/constants.ts";
import { optionalField } from "../../base/optional-field.ts";
import type { Service, Task, TaskStatus } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { failedAttempts, failureCauseOf, hasExhaustedRetries, isCompleted } from "./tasks.ts";

/** The number of failures that counts as a crash loop. A few failures are normal while a task's dependencies start. */
const CRASH_LOOP_FAILURES = 3;
/** Failures that are spread over a longer time than this are separate incidents. */
const CRASH_LOOP_WINDOW_MS = 1_800_000;
/** The minimum time without a failure after which a crash loop has ended. It exceeds the longest restart delay. */
const MIN_RECOVERY_MS = 180_000;

/** Returns the newly reported status with the stored failure history, extended if more attempts have failed. */
export function withFailureHistory(
  stored: TaskStatus | undefined,
  reported: TaskStatus,
  nowMs: number,
  findDownDependency?: () => string | undefined,
): TaskStatus {
  const { failureHistory: _reportedHistory, ...status } = reported;
  const history = stored?.failureHistory;
  const newFailures = failedAttempts(status) - failedAttempts(stored);
  if (newFailures <= 0) return history === undefined ? status : { ...status, failureHistory: history };
  // Reports are batched, so the next attempt may be running already. Its status no longer has the failure's reason.
  const failedStatus = [status, stored].find((candidate) => candidate?.state !== "running" && candidate?.reason);
  const { reason = "", lastOutput } = failedStatus ?? history ?? {};
  const cause = (failedStatus === undefined ? history?.cause : failureCauseOf(failedStatus)) ?? "exit";
  // A rejected attempt had no container, so it is not a crash.
  const newCrashCount = status.state === "rejected" ? 0 : Math.min(newFailures, CRASH_LOOP_FAILURES);
  const atMs = [...(history?.atMs ?? []), ...Array.from({ length: newCrashCount }, () => nowMs)].slice(
    -CRASH_LOOP_FAILURES,
  );
  const details = {
    ...optionalField("lastOutput", lastOutput),
    ...optionalField("downDependency", findDownDependency?.()),
  };
  return { ...status, failureHistory: { atMs, cause, reason, ...details } };
}

export type CrashLoop = {
  /** The newest task of the slot (one replica). If the slot waits for a replacement, this task has ended. */
  readonly task: Task;
  /** The reason of the last failure. Empty if it is unknown. */
  readonly reason: string;
  readonly cause: TaskFailureCause;
};

/**
 * Finds a slot of the service whose containers keep failing. Failures count across the tasks of a slot, because a task
 * that has no attempts left is replaced. `hasEmptySlot` is true if the service has fewer tasks than it should have.
 */
export function findCrashLoop(
  state: State,
  service: Service,
  { tasks, hasEmptySlot }: { readonly tasks: readonly Task[]; readonly hasEmptySlot: boolean },
  nowMs: number,
): CrashLoop | undefined {
  if (tasks.every(({ id }) => failureTimesOf(state.taskStatus.get(id)).length === 0)) return undefined;
  // A slot is the position of one replica. Failures before and after an update or forced restart are counted separately.
  const slots = Map.groupBy(tasks, (task) =>
    [task.slot, task.boundNodeId, task.specVersion, task.forceUpdateCount].join("/"),
  );
  for (const slotTasks of slots.values()) {
    const sortedTasks = slotTasks.toSorted((a, b) => a.createdAtMs - b.createdAtMs);
    const task = sortedTasks.at(-1);
    if (task === undefined || isCompleted(state, task)) continue;
    if (task.desired !== "running" && !(hasEmptySlot && awaitsReplacement(state, service, task))) continue;
    const statuses = sortedTasks.flatMap(({ id }) => state.taskStatus.get(id) ?? []);
    if (!isCrashLooping(statuses.flatMap(failureTimesOf), nowMs)) continue;
    const { reason = "", cause = "exit" } = statuses.findLast((status) => status.failureHistory)?.failureHistory ?? {};
    return { task, reason, cause };
  }
  return undefined;
}

function awaitsReplacement(state: State, service: Service, task: Task): boolean {
  return (
    task.specVersion === service.version &&
    task.forceUpdateCount === service.forceUpdateCount &&
    hasExhaustedRetries(state, task)
  );
}

/** A status that a restore has adopted has no history. Its failures count as having happened at its last start. */
function failureTimesOf(status: TaskStatus | undefined): readonly number[] {
  if (status?.failureHistory !== undefined) return status.failureHistory.atMs;
  if (status?.state !== "running" || failedAttempts(status) === 0) return [];
  return Array.from({ length: Math.min(failedAttempts(status), CRASH_LOOP_FAILURES) }, () => status.stateAtMs);
}

/**
 * A crash loop ends when nothing has failed for twice the longest interval between its failures. This keeps a slow loop
 * from being reported repeatedly.
 */
function isCrashLooping(failureTimesMs: readonly number[], nowMs: number): boolean {
  const timesMs = failureTimesMs.toSorted((a, b) => a - b).slice(-CRASH_LOOP_FAILURES);
  const [firstMs, lastMs] = [Math.min(...timesMs), Math.max(...timesMs)];
  if (timesMs.length < CRASH_LOOP_FAILURES || lastMs - firstMs > CRASH_LOOP_WINDOW_MS) return false;
  const longestIntervalMs = Math.max(...timesMs.map((atMs, index) => atMs - (timesMs[index - 1] ?? atMs)));
  // The absolute value keeps a clock that was set back from prolonging the problem.
  return Math.abs(nowMs - lastMs) < Math.max(MIN_RECOVERY_MS, 2 * longestIntervalMs);
}

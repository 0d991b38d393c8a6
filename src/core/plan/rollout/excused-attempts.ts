// A new task may fail only because a service that it calls is being updated by the same deployment, as after a change of
// a shared password. Such attempts do not count, and the task gets another one afterwards. Pure.

import { failedAttempts } from "../../facts/services/tasks.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import { isHealthyOrCompleted, type ServiceSnapshot } from "../view/service-snapshot.ts";
import type { SlotProgress } from "./task-sets.ts";

/** Returns true if it added a step. */
export function excuseAttempts(
  { steps, view }: PlanBuilder,
  { service, tasks }: ServiceSnapshot,
  rollout: Rollout,
): boolean {
  if (service.stack === undefined || !["updating", "rolling_back", "watching"].includes(rollout.state)) return false;
  const candidates = tasks.filter(
    ({ record, status, isActive, isCurrent }) =>
      isActive &&
      isCurrent &&
      record.createdAtMs >= rollout.startedAtMs &&
      !rollout.failedTaskIds.includes(record.id) &&
      // Without a container, the task has called nobody. Without another attempt, there is nothing to wait for.
      status?.startedAtMs !== undefined &&
      !status.exhausted &&
      status.attempt - (status.interrupted ?? 0) > (record.excusedAttempts ?? 0),
  );
  if (candidates.length === 0 || !view.callsChangingService(service)) return false;
  for (const { record, status } of candidates)
    steps.push({ kind: "excuse", taskId: record.id, attempts: (status?.attempt ?? 1) - (status?.interrupted ?? 0) });
  return true;
}

/**
 * Starts the monitor period again after a crash that does not fail the rollout, so that the next attempt must pass it.
 * That is an excused crash, or that of a first version.
 */
export function restartMonitoring(
  builder: PlanBuilder,
  rollout: Rollout,
  { failed, outdated, preparing, updating }: SlotProgress,
): boolean {
  // A slot that another task serves, or whose node is away, would end the restarted rollout at once.
  const down = [...failed, ...outdated, ...preparing, ...updating]
    .flatMap(({ active }) => active)
    .filter((task) => task.isCurrent && !isHealthyOrCompleted(task) && failedAttempts(task.status) > 0);
  if (down.length === 0) return false;
  const isExcused = down.some(({ record, hasFailed }) => record.excusedAttempts !== undefined && !hasFailed);
  if (!isExcused && rollout.fromVersion !== undefined) return false;
  const { convergedAtMs: _convergedAtMs, ...rest } = rollout;
  const message = "a task has crashed, and starts again";
  builder.saveRollout({ ...rest, state: "updating", message }, message);
  return true;
}

// Holds the planner's rules for a migration: a service that others wait for until it has completed. It changes data,
// so an update lets it finish, and it is not repeated once its deployment has failed. Pure.

import type { StartCause, Task } from "../../model/records.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

/** Half a minute with the default delays, for a database that starts at the same time. */
const RESTARTS_AT_START = 5;
/** Three minutes with the default delays, for a user who waits for the result. */
const RESTARTS_ON_REQUEST = 8;

/**
 * Returns the limit for a new task. The node must know it beforehand: an order to stop could arrive in the middle of
 * the next attempt.
 */
export function maxRestartsField(
  view: ClusterView,
  { service }: ServiceSnapshot,
  { mode, template: { restart }, update }: ServiceSpec,
  cause: StartCause | undefined,
): Pick<Task, "maxRestarts"> {
  if (restart.condition !== "on-failure" || isJobMode(mode) || !view.mustComplete(service)) return {};
  if (restart.maxAttempts > 0) return { maxRestarts: restart.maxAttempts };
  if (update.failureAction === "continue") return { maxRestarts: RESTARTS_ON_REQUEST };
  return { maxRestarts: cause === "update" ? 0 : RESTARTS_AT_START };
}

/** Returns why a change must wait, if an earlier version of the migration is running. A rollback does not wait. */
export function runningMigrationReason(view: ClusterView, { service, tasks }: ServiceSnapshot): string | undefined {
  const task = tasks.find(
    ({ isActive, isCurrent, isOnLostNode, status, template }) =>
      isActive &&
      !isCurrent &&
      !isOnLostNode &&
      (status?.state === "starting" || status?.state === "running") &&
      (isJobMode(service.mode) || template?.restart.condition !== "any"),
  );
  if (task === undefined || service.isRollback || !view.mustComplete(service)) return undefined;
  return `waiting until the earlier run of ${view.taskName(task.record)} has ended; if it hangs, stop the service and deploy again`;
}

/** Whether the task is a migration without attempts left. It does not run elsewhere while its node is away. */
export function awaitsNextDeployment({ record, status }: EvaluatedTask): boolean {
  return record.maxRestarts !== undefined && status?.state === "failed" && status.exhausted;
}

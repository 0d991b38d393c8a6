// Changes the resource limits of a running container in place when they differ from its assignment, and records the
// result. In the task's status, `limitsOf` is the spec version whose limits apply, and `unresizedTo` is a version whose
// limits Docker refused. Has no side effects.

import { canonicalJson } from "#core/base/canonical.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ResourceSpec } from "#core/model/services/service-spec.ts";
import { advanceRun } from "./base/transitions.ts";
import { type Operation, type Outcome, type ObservedContainer, type TaskRun, taskResourceKey } from "./base/types.ts";

/** The label that holds the limits with which a container was created. */
export const LIMITS_LABEL = "davit.limits";

/** Marks the limits as unknown: an update was sent to Docker, and its result has not arrived. */
const UNKNOWN_LIMITS = "?";

/** Returns a comparable string for the limits and the memory reservation that are passed to Docker. */
export function limitsKey({ limits, reservations }: ResourceSpec): string {
  return canonicalJson({ ...limits, reserved: reservations.memoryBytes });
}

/**
 * Returns a resize operation if the container's limits differ from its assignment. Otherwise records that they are
 * current.
 */
export function planResize(
  assignment: TaskAssignment,
  run: TaskRun,
  container: ObservedContainer,
  nowMs: number,
): { readonly run: TaskRun; readonly operation?: Operation } {
  const desiredLimits = limitsKey(assignment.resources);
  const currentLimits = run.limits ?? container.labels[LIMITS_LABEL] ?? desiredLimits;
  if (currentLimits === desiredLimits)
    return { run: advanceRun(run, "running", nowMs, { limitsOf: assignment.specVersion }) };
  if (run.refusedLimits === desiredLimits) return { run };
  const { memorySwapBytes } = assignment.container.runtime;
  const operation: Operation = {
    kind: "resize",
    pool: "change",
    resourceKey: taskResourceKey(assignment.taskId),
    taskId: assignment.taskId,
    containerId: container.id,
    version: assignment.specVersion,
    resources: assignment.resources,
    previousLimits: currentLimits,
    ...(run.status.limitsOf === undefined ? {} : { previousVersion: run.status.limitsOf }),
    ...(memorySwapBytes === undefined ? {} : { memorySwapBytes }),
  };
  // The container's limits are unknown until Docker has responded.
  const { limitsOf: _, ...status } = run.status;
  return { run: { ...run, status, limits: UNKNOWN_LIMITS }, operation };
}

/**
 * Returns the run record after a resize operation. If Docker gave no definite response, the record is unchanged and the
 * resize is retried.
 */
export function afterResize(
  run: TaskRun,
  operation: Extract<Operation, { kind: "resize" }>,
  outcome: Outcome,
  nowMs: number,
): TaskRun {
  const key = limitsKey(operation.resources);
  if (outcome.ok) {
    const { refusedLimits: _, ...rest } = run;
    const { unresizedTo: __, ...status } = rest.status;
    return advanceRun({ ...rest, status, limits: key }, run.status.state, nowMs, { limitsOf: operation.version });
  }
  if (outcome.errorKind === "unreachable" || outcome.errorKind === "timeout" || outcome.errorKind === "not_found")
    return run;
  const reason = `its limits could not be changed in place: ${outcome.reason}`;
  return advanceRun({ ...run, limits: operation.previousLimits, refusedLimits: key }, run.status.state, nowMs, {
    unresizedTo: operation.version,
    reason,
    ...(operation.previousVersion === undefined ? {} : { limitsOf: operation.previousVersion }),
  });
}

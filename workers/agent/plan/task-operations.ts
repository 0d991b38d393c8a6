// Builds the operations on a task's containers for the planner (plan-task.ts). Operations with the same
// `resourceKey` run one at a time, and each `pool` has its own concurrency limit.

import type { TaskId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { stopTimeoutMs } from "#core/model/functions/function.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import { currentRestart } from "./base/restarted-container.ts";
import { type Operation, type ObservedContainer, type TaskRun, taskResourceKey } from "./base/types.ts";

const URGENT_GRACE_MS = 1_000;

/**
 * Stops a container with the grace period and hooks of the task's spec. Without a spec, the container's own stop
 * timeout applies.
 */
export function stopOperation(
  taskId: TaskId,
  container: ObservedContainer,
  reason: string,
  spec: ContainerSpec | undefined,
): Operation {
  return {
    kind: "stop",
    pool: "stop",
    resourceKey: taskResourceKey(taskId),
    taskId,
    containerId: container.id,
    reason,
    hooks: container.state === "running" ? (spec?.preStop ?? []) : [],
    ...(spec === undefined ? {} : { graceMs: stopTimeoutMs(spec) }),
  };
}

/** Stops a container that is using up its host, and goes on with that until it has ended. */
export function urgentStopOperation(
  taskId: TaskId,
  container: ObservedContainer,
  reason: string,
  spec: ContainerSpec,
): Operation {
  return stopOperation(taskId, container, reason, {
    ...spec,
    preStop: [],
    stopGraceMs: Math.min(spec.stopGraceMs, URGENT_GRACE_MS),
  });
}

export function removeOperation(taskId: TaskId, container: ObservedContainer, reason: string): Operation {
  return {
    kind: "remove",
    pool: "change",
    resourceKey: taskResourceKey(taskId),
    taskId,
    containerId: container.id,
    reason,
  };
}

/** Reads the exit details and last log lines of an exited container. */
export function readExitInfoOperation(run: TaskRun, container: ObservedContainer): Operation {
  const taskId = run.status.id;
  return {
    kind: "readExitInfo",
    pool: "inspect",
    resourceKey: taskResourceKey(taskId),
    taskId,
    containerId: container.id,
    ...optionalField("sinceMs", currentRestart(run)?.sinceMs),
  };
}

export function startOperation(
  { taskId, container: { mounts } }: TaskAssignment,
  container: ObservedContainer,
  isRetry: boolean,
): Operation {
  const { state, startedAtMs: earlierStartMs } = container;
  return {
    kind: "start",
    pool: "start",
    resourceKey: taskResourceKey(taskId),
    taskId,
    containerId: container.id,
    isRetry,
    ...(state === "exited" && earlierStartMs !== undefined && { again: { earlierStartMs, mounts } }),
  };
}

/**
 * Runs the post_start hooks. This operation has its own resource key, so the task can still be stopped if a hook hangs.
 */
export function postStartOperation(
  taskId: TaskId,
  container: ObservedContainer,
  attempt: number,
  spec: ContainerSpec,
): Operation {
  return {
    kind: "postStart",
    pool: "hook",
    resourceKey: `hook/${taskId}`,
    taskId,
    containerId: container.id,
    attempt,
    hooks: spec.postStart ?? [],
  };
}

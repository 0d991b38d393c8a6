// Builds the operations on a task's containers for the planner (plan-task.ts). Operations with the same
// `resourceKey` run one at a time, and each `pool` has its own concurrency limit.

import type { TaskId } from "#core/base/ids.ts";
import { stopTimeoutMs } from "#core/model/functions/function.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import { type Operation, type ObservedContainer, taskResourceKey } from "./base/types.ts";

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
export function readExitInfoOperation(taskId: TaskId, container: ObservedContainer): Operation {
  return {
    kind: "readExitInfo",
    pool: "inspect",
    resourceKey: taskResourceKey(taskId),
    taskId,
    containerId: container.id,
  };
}

export function startOperation(taskId: TaskId, container: ObservedContainer, isRetry: boolean): Operation {
  return {
    kind: "start",
    pool: "start",
    resourceKey: taskResourceKey(taskId),
    taskId,
    containerId: container.id,
    isRetry,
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

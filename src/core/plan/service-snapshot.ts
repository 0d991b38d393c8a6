// A snapshot of one service: its records, and each of its tasks evaluated once. All decisions about the service read it, so they agree on
// the state of a task. Pure.

import {
  hasFailed,
  isCurrent,
  isFinished,
  isHealthy,
  isOnDeadNode,
  isOnLeavingNode,
  isOnLostNode,
  isResizeRefused,
  isResizing,
  isStranded,
  isUsedUp,
  templateOf,
} from "../facts/tasks.ts";
import type { NodeId } from "../model/ids.ts";
import type { Service, ServiceVersion, Task, TaskStatus } from "../model/records.ts";
import type { Rollout } from "../model/rollout.ts";
import type { TaskTemplate } from "../model/service-spec.ts";
import type { World } from "../model/world.ts";

/** A task with its state in this plan. */
export type EvaluatedTask = {
  /** The database record. Evaluated fields are kept apart from it, so that none of them is saved by mistake. */
  readonly record: Task;
  readonly status: TaskStatus | undefined;
  readonly template: TaskTemplate | undefined;
  /** It should run, and is not being stopped. */
  readonly isActive: boolean;
  /** davit is stopping it, and its container may still exist. */
  readonly isTerminating: boolean;
  /** It has stopped, and is kept as history. */
  readonly hasEnded: boolean;
  /** It runs what its service should run. */
  readonly isCurrent: boolean;
  readonly isHealthy: boolean;
  /** It ended successfully, and its restart policy does not start it again. */
  readonly isCompleted: boolean;
  readonly hasFailed: boolean;
  /** Its restart policy allows no further attempt. */
  readonly hasExhaustedRetries: boolean;
  /** Its node is lost, or it is stranded. */
  readonly isOnLostNode: boolean;
  /** It does not work, and the container engine of its node does not answer. */
  readonly isStranded: boolean;
  /** Its node was removed or confirmed dead. */
  readonly isOnDeadNode: boolean;
  /** Its node's host shuts down. */
  readonly isOnLeavingNode: boolean;
  /** Its agent has not yet confirmed the new limits of a running container. */
  readonly isResizing: boolean;
  /** The engine rejected the new limits, so the task is still outdated. */
  readonly isResizeRefused: boolean;
};

export type ServiceSnapshot = {
  readonly service: Service;
  /** What it should run. */
  readonly version: ServiceVersion;
  /** Its kept versions, by number. */
  readonly versionOf: (number: number) => ServiceVersion | undefined;
  readonly rollout: Rollout | undefined;
  /** Oldest first. */
  readonly tasks: readonly EvaluatedTask[];
  /** While two versions run side by side: which of them this plan is about, and the load-balancing weight of its tasks. */
  readonly taskSet?: { readonly isNew: boolean; readonly weight: number };
};

/** A place for one task: a number for replicated services, a node for global ones. */
export type Slot = {
  readonly slot: number;
  readonly onlyNode?: NodeId;
  readonly active: readonly EvaluatedTask[];
  readonly terminating: readonly EvaluatedTask[];
  /** Newest last. */
  readonly ended: readonly EvaluatedTask[];
};

/** Evaluates a task. `of`: its service and the current version; undefined if the service was removed. */
export function evaluateTask(
  world: World,
  of: Pick<ServiceSnapshot, "service" | "version"> | undefined,
  record: Task,
  isTerminating: boolean,
): EvaluatedTask {
  const { state } = world;
  const status = state.taskStatus.get(record.id);
  return {
    record,
    status,
    template: templateOf(state, record),
    isActive: record.desired === "running" && record.withdrawal === undefined,
    isTerminating,
    hasEnded: record.desired === "shutdown" && !isTerminating,
    isCurrent: of !== undefined && isCurrent(state, of.service, of.version, record),
    isHealthy: isHealthy(world, record),
    isCompleted: isFinished(state, record),
    hasFailed: hasFailed(status),
    hasExhaustedRetries: isUsedUp(state, record),
    isOnLostNode: isOnLostNode(world, record),
    isStranded: isStranded(world, record),
    isOnDeadNode: isOnDeadNode(world, record),
    isOnLeavingNode: isOnLeavingNode(world, record),
    isResizing: isResizing(state, record),
    isResizeRefused: isResizeRefused(state, record),
  };
}

/** It is healthy or completed: nothing waits for it. */
export function isWorking({ isHealthy: isInService, isCompleted }: EvaluatedTask): boolean {
  return isInService || isCompleted;
}

/** Groups the tasks of one slot. */
export function slotOf(slot: number, tasks: readonly EvaluatedTask[], onlyNode?: NodeId): Slot {
  return {
    slot,
    active: tasks.filter(({ isActive }) => isActive),
    terminating: tasks.filter(({ isTerminating }) => isTerminating),
    ended: tasks.filter(({ hasEnded }) => hasEnded),
    ...(onlyNode === undefined ? {} : { onlyNode }),
  };
}

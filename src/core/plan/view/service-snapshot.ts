// Defines the snapshot of one service that the planner works on: its records, and each of its tasks evaluated once. All
// decisions about the service read the snapshot, so all see the same state of a task. Pure.

import type { NodeId } from "../../base/ids.ts";
import {
  hasAttemptsLeft,
  hasFailed,
  isTaskUpToDate,
  isCompleted,
  isExcused,
  isHealthy,
  isOnDeadNode,
  isOnShuttingDownNode,
  isOnLostNode,
  isResizeRefused,
  isResizing,
  isDownDuringEngineOutage,
  hasExhaustedRetries,
  templateOf,
} from "../../facts/services/tasks.ts";
import type { Service, ServiceVersion, Task, TaskStatus } from "../../model/records.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import type { World } from "../../model/world.ts";

/** A task with its state in this plan. */
export type EvaluatedTask = {
  /** The database record. Derived fields are kept separate from it, so that none of them is saved by mistake. */
  readonly record: Task;
  readonly status: TaskStatus | undefined;
  readonly template: TaskTemplate | undefined;
  /** The task should run and is not being stopped. */
  readonly isActive: boolean;
  /** davit is stopping the task, and its container may still exist. */
  readonly isTerminating: boolean;
  /** The task has stopped and is kept as history. */
  readonly hasEnded: boolean;
  /** The task has the service's current template, and no restart was forced since its creation. */
  readonly isCurrent: boolean;
  readonly isHealthy: boolean;
  /** The task exited successfully, and its restart policy does not restart it. */
  readonly isCompleted: boolean;
  readonly hasFailed: boolean;
  /** The task's restart policy allows no further attempt. */
  readonly hasExhaustedRetries: boolean;
  /** The task's node is lost, or the task is down while its node's container engine is not responding. */
  readonly isOnLostNode: boolean;
  /** The task is down and cannot be restarted, because its node's container engine is not responding. */
  readonly isDownDuringEngineOutage: boolean;
  /** The task's node was removed or confirmed dead. */
  readonly isOnDeadNode: boolean;
  /** The host of the task's node is shutting down. */
  readonly isOnShuttingDownNode: boolean;
  /** The agent has not yet confirmed the new limits of the running container. */
  readonly isResizing: boolean;
  /** The engine rejected the new limits, so the task is still outdated. */
  readonly isResizeRefused: boolean;
};

export type ServiceSnapshot = {
  readonly service: Service;
  /** The version that the service should run. */
  readonly version: ServiceVersion;
  /** Looks up a stored version of the service by its number. */
  readonly versionOf: (number: number) => ServiceVersion | undefined;
  readonly rollout: Rollout | undefined;
  /** Oldest first. */
  readonly tasks: readonly EvaluatedTask[];
  /**
   * Set while two versions run side by side: whether the new or the old tasks are being planned, and their
   * load-balancing weight.
   */
  readonly taskSet?: { readonly isNewVersion: boolean; readonly weight: number };
};

/**
 * A position for one task. It is identified by a number for a replicated service, and by a node for a global service.
 */
export type Slot = {
  readonly slot: number;
  readonly boundNodeId?: NodeId;
  readonly active: readonly EvaluatedTask[];
  readonly terminating: readonly EvaluatedTask[];
  /** Newest last. */
  readonly ended: readonly EvaluatedTask[];
};

/**
 * Evaluates a task. `owner` is its service with the current version, or undefined if the service was removed. A
 * record's `deregistration` is set once the task has been removed from the routes, which is the first phase of a stop.
 */
export function evaluateTask(
  world: World,
  owner: Pick<ServiceSnapshot, "service" | "version"> | undefined,
  record: Task,
  isTerminating: boolean,
): EvaluatedTask {
  const { state } = world;
  const status = state.taskStatus.get(record.id);
  return {
    record,
    status,
    template: templateOf(state, record),
    isActive: record.desired === "running" && record.deregistration === undefined,
    isTerminating,
    hasEnded: record.desired === "shutdown" && !isTerminating,
    isCurrent: owner !== undefined && isTaskUpToDate(state, owner.service, owner.version, record),
    isHealthy: isHealthy(world, record),
    isCompleted: isCompleted(state, record),
    hasFailed: hasFailed(status) && !hasAttemptsLeft(record, status) && !isExcused(record, status),
    hasExhaustedRetries: hasExhaustedRetries(state, record),
    isOnLostNode: isOnLostNode(world, record),
    isDownDuringEngineOutage: isDownDuringEngineOutage(world, record),
    isOnDeadNode: isOnDeadNode(world, record),
    isOnShuttingDownNode: isOnShuttingDownNode(world, record),
    isResizing: isResizing(state, record),
    isResizeRefused: isResizeRefused(state, record),
  };
}

/** Whether the task is healthy or completed, so that nothing has to wait for it. */
export function isHealthyOrCompleted(task: EvaluatedTask): boolean {
  return task.isHealthy || task.isCompleted;
}

/** Groups the tasks of one slot by their state. */
export function slotOf(slot: number, tasks: readonly EvaluatedTask[], boundNodeId?: NodeId): Slot {
  return {
    slot,
    active: tasks.filter(({ isActive }) => isActive),
    terminating: tasks.filter(({ isTerminating }) => isTerminating),
    ended: tasks.filter(({ hasEnded }) => hasEnded),
    ...(boundNodeId === undefined ? {} : { boundNodeId }),
  };
}

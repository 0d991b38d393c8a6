// Provides queries about a service's tasks and slots that several checks share.

import type { Task } from "#core/model/records.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { type State, versionKey } from "#core/model/world.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";

export type HostContainers = {
  readonly id: string;
  readonly engine: { readonly running: readonly Pick<SimContainer, "labels">[] };
};

export type Slot = {
  readonly live: readonly Task[];
  /** The newest task that ended, if any. */ readonly last: readonly Task[];
};

export function slotOf(tasks: readonly Task[]): Slot {
  const live = tasks.filter((task) => task.desired === "running" && task.deregistration === undefined);
  const ended = tasks.filter((task) => task.desired !== "running").toSorted((a, b) => a.createdAtMs - b.createdAtMs);
  return { live, last: ended.slice(-1) };
}

export function specOf(state: State, task: Task): ServiceSpec | undefined {
  return state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
}

export function nameOf(state: State, task: Task): string {
  return `${state.service.get(task.serviceId)?.name ?? task.serviceId}.${task.slot}`;
}

/** Whether the task has completed and its restart policy does not restart it. */
export function isFinished(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  const condition = specOf(state, task)?.template.restart.condition;
  return status?.state === "complete" && status.exhausted && condition !== "any";
}

/** Whether an attempt of the task failed. Interrupted attempts do not count. */
export function hasFailed(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  if (status === undefined) return false;
  const isOne = status.state === "failed" || status.state === "rejected" || status.healthy === false;
  return status.attempt - (isOne ? 0 : 1) > (status.interrupted ?? 0);
}

/**
 * Whether a stopped task has no process and its replacement already runs on the same node, with its resources. While
 * the engine is down or hangs, the old task's status is not final, so only its host shows that.
 */
export function hasHandedOver(state: State, task: Task, hosts: readonly HostContainers[]): boolean {
  if (task.desired === "running") return false;
  const containers = hosts.find(({ id }) => id === task.nodeId)?.engine.running ?? [];
  if (containers.some(({ labels }) => labels["davit.task"] === task.id)) return false;
  return [...state.task.values()].some(
    ({ id, replaces, nodeId }) =>
      replaces === task.id && nodeId === task.nodeId && state.taskStatus.get(id)?.state === "running",
  );
}

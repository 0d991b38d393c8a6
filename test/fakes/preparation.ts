// Helps invariant checks count prepared tasks, whose containers are created while the tasks that they replace still
// run.

import { hasTerminated, isCompleted } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import { type State, versionKey } from "#core/model/world.ts";

/**
 * Returns the task on the same node that a prepared task replaces, unless it has ended. Until then the two share one
 * reservation.
 */
export function predecessorOnSameNode(
  state: State,
  { isPrepareOnly, replaces, startsAfter = [], nodeId }: Task,
): Task | undefined {
  if (isPrepareOnly !== true) return undefined;
  // If the replaced task was itself only prepared, the task waits for that one's predecessor too.
  return [replaces ?? "", ...startsAfter]
    .flatMap((id) => state.task.get(id) ?? [])
    .find((other) => other.nodeId === nodeId && !hasTerminated(state.taskStatus.get(other.id)));
}

/** Returns the CPUs that a task reserves in addition to those of the task whose reservation it shares. */
export function reservedCpus(state: State, task: Task): number {
  const cpusOf = ({ serviceId, specVersion }: Task): number =>
    state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec.template.resources.reservations.cpus ?? 0;
  const other = predecessorOnSameNode(state, task);
  return Math.max(0, cpusOf(task) - (other === undefined ? 0 : cpusOf(other)));
}

/**
 * Whether a slot's new task is only prepared while its old task still runs. `live` holds the slot's tasks that are not
 * stopping.
 */
export function awaitsStartOrder(live: readonly Task[]): boolean {
  const waits = ({ isPrepareOnly, startsAfter }: Task): boolean => isPrepareOnly === true && startsAfter === undefined;
  return live.some(waits) && !live.every(waits);
}

/** Whether an update must replace the task. A version that differs only in policies or labels keeps the same tasks. */
export function isOldTask(state: State, service: Service, task: Task): boolean {
  const hashOf = (version: number): string | undefined =>
    state.serviceVersion.get(versionKey(service.id, version))?.templateHash;
  return hashOf(task.specVersion) !== hashOf(service.version) || task.forceUpdateCount < service.forceUpdateCount;
}

/** Whether none of the old ones among `tasks` works or ever worked. In that case an update replaces all of them at once. */
export function areAllOldTasksBroken(
  state: State,
  service: Service,
  isHealthy: (task: Task) => boolean,
  tasks: readonly Task[] = [...state.task.values()],
): boolean {
  const old = tasks.filter(
    (task) =>
      task.serviceId === service.id &&
      task.desired === "running" &&
      task.deregistration === undefined &&
      isOldTask(state, service, task),
  );
  const isLost = (task: Task): boolean =>
    !isHealthy(task) &&
    !isCompleted(state, task) &&
    state.serviceVersion.get(versionKey(service.id, task.specVersion))?.stable !== true;
  return old.length > 0 && old.every(isLost);
}

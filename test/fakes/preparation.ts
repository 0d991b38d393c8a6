// How checkers count tasks that are prepared while the tasks that they replace still run.

import { isEnded, isFinished } from "../../src/core/facts/tasks.ts";
import type { Service, Task } from "../../src/core/model/records.ts";
import { type State, versionKey } from "../../src/core/model/world.ts";

/** The task on the same node whose place a prepared one takes: until it has ended, both need one place. */
export function placeTakenBy(state: State, { onlyPrepare, replaces, nodeId }: Task): Task | undefined {
  const other = onlyPrepare === true ? state.task.get(replaces ?? "") : undefined;
  return other?.nodeId === nodeId && other !== undefined && !isEnded(state.taskStatus.get(other.id))
    ? other
    : undefined;
}

/** CPUs that a task reserves beyond those of the task whose place it takes. */
export function reservedCpus(state: State, task: Task): number {
  const cpusOf = ({ serviceId, specVersion }: Task): number =>
    state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec.template.resources.reservations.cpus ?? 0;
  const other = placeTakenBy(state, task);
  return Math.max(0, cpusOf(task) - (other === undefined ? 0 : cpusOf(other)));
}

/** Whether a slot's new task is only prepared, and its old one still runs. `live`: tasks of the slot that are not stopping. */
export function isOnlyPrepared(live: readonly Task[]): boolean {
  const waits = ({ onlyPrepare, startsAfter }: Task): boolean => onlyPrepare === true && startsAfter === undefined;
  return live.some(waits) && !live.every(waits);
}

/** Whether no old task of a service works or ever did: then all are replaced at once. */
export function hasNothingToLose(
  state: State,
  service: Service,
  isHealthy: (task: Task) => boolean,
  isCounted: (task: Task) => boolean = () => true,
): boolean {
  const hashOf = (version: number): string | undefined =>
    state.serviceVersion.get(versionKey(service.id, version))?.templateHash;
  // a version that differs in policies or labels alone has the same tasks
  const old = [...state.task.values()].filter(
    (task) =>
      task.serviceId === service.id &&
      task.desired === "running" &&
      task.withdrawal === undefined &&
      isCounted(task) &&
      (hashOf(task.specVersion) !== hashOf(service.version) || task.force < service.force),
  );
  const isLost = (task: Task): boolean =>
    !isHealthy(task) &&
    !isFinished(state, task) &&
    state.serviceVersion.get(versionKey(service.id, task.specVersion))?.stable !== true;
  return old.length > 0 && old.every(isLost);
}

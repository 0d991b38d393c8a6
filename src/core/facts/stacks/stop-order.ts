// Tells which tasks of a stack must still stop before its data is exchanged, and which of them go first. Pure.

import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import type { Service, Task } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { servicesOfStack } from "../cluster/deployments.ts";
import { isStoredAsLost } from "../nodes/nodes.ts";
import { specOf } from "../services/current-version.ts";
import { hasReleasedResources, isCompleted } from "../services/tasks.ts";

/** The usual drain time of a last task. Callers that ignore their stop signal must not make the stops add up. */
export const MAX_CALLER_WAIT_MS = 5_000;

/** Returns the tasks that may still run. One on a lost node reaches no other node, and stops when its node is back. */
export function remainingTasks(state: State, { stack, removedServiceIds = [] }: DataRollback): readonly Task[] {
  return [...state.task.values()].filter(
    (task) =>
      task.nodeId !== undefined &&
      (state.service.get(task.serviceId)?.stack === stack || removedServiceIds.includes(task.serviceId)) &&
      state.node.has(task.nodeId) &&
      !isStoredAsLost(state, task.nodeId) &&
      !hasReleasedResources(state, task) &&
      !isCompleted(state, task),
  );
}

/**
 * Whether a service that depends on this one, also through others, still has a task. The requests in that task would
 * hang without this one, and keep it from stopping for all of its drain time.
 */
export function hasRemainingCallers(state: State, rollback: DataRollback, service: Service): boolean {
  const services = servicesOfStack(state, rollback.stack);
  const callers = new Set([service]);
  for (const { name } of callers)
    for (const other of services)
      if (specOf(state, other).dependsOn?.some((one) => one.service === name)) callers.add(other);
  const ids = new Set(callers.values().flatMap(({ id }) => (id === service.id ? [] : [id])));
  return remainingTasks(state, rollback).some(({ serviceId }) => ids.has(serviceId));
}

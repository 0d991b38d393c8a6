// Finds a service of `depends_on` that is down, which is the likely cause if the service that needs it crashes. Pure.

import type { Task } from "../../model/records.ts";
import { isRunSkipped } from "../../model/scale.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";
import { isStoredAsLost } from "../nodes/nodes.ts";
import { isCompleted } from "./tasks.ts";

/** Returns the full name of the first dependency without a healthy task. One that sleeps or has completed is not down. */
export function downDependencyOf(state: State, { serviceId, specVersion }: Task): string | undefined {
  const { dependsOn = [] } = state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec ?? {};
  return dependsOn.find(
    ({ service, condition }) => condition !== "service_completed_successfully" && isDown(state, service),
  )?.service;
}

function isDown(state: State, name: string): boolean {
  const service = state.service.values().find((one) => one.name === name);
  if (service === undefined || isJobMode(service.mode) || service.idleReplicas !== undefined || isRunSkipped(service))
    return false;
  return !state.task.values().some((task) => task.serviceId === service.id && works(state, task));
}

function works(state: State, task: Task): boolean {
  if (task.desired !== "running" || task.nodeId === undefined) return false;
  return (
    isCompleted(state, task) || (state.taskStatus.get(task.id)?.healthy === true && !isStoredAsLost(state, task.nodeId))
  );
}

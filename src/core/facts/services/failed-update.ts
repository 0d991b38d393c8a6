// Tells what remains of an update that davit has rolled back by itself: the task that shows why it failed, and the other
// services of its deployment. Pure.

import type { Service, Task } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { deploymentOf } from "../cluster/deployments.ts";
import { hasFailed } from "./tasks.ts";

/** Returns the newest task of the failed version that has failed, or else one that has run. */
export function failedTaskOfRollback(state: State, { id, isAutoRollback, previousVersion }: Service): Task | undefined {
  if (isAutoRollback !== true) return undefined;
  const tasks = [...state.task.values()]
    .filter((task) => task.serviceId === id && task.specVersion === previousVersion)
    // A rejected attempt had no container, and so has no logs.
    .filter((task) => state.taskStatus.get(task.id)?.state !== "rejected")
    .sort((a, b) => a.createdAtMs - b.createdAtMs);
  return (
    tasks.findLast((task) => hasFailed(state.taskStatus.get(task.id))) ??
    tasks.findLast((task) => state.taskStatus.get(task.id)?.lastOutput !== undefined) ??
    tasks.findLast((task) => state.taskStatus.get(task.id)?.startedAtMs !== undefined)
  );
}

/** Returns the sorted names of the services that were updated together with the failed version, and have not gone back. */
export function servicesLeftUpdated(state: State, service: Service): readonly string[] {
  return (deploymentOf(state, service, service.previousVersion ?? 0)?.services ?? [])
    .filter(({ id, version, fromVersion = version }) => {
      const isBlocked = state.rollout.get(id)?.isBlocked === true;
      return fromVersion !== version && state.service.get(id)?.version === version && !isBlocked;
    })
    .map(({ name }) => name);
}

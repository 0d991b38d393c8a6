// Tells whether the failure that has paused a service's rollout is over. The rollout does not resume by itself, because
// a version that crashes now and then is healthy in between. Pure.

import type { Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { currentVersion } from "./current-version.ts";
import { awaitsFronts } from "./rollouts.ts";
import { closedPortReason, servesWithErrors } from "./served-ports.ts";
import { isTaskUpToDate } from "./tasks.ts";

/** Whether all tasks are up to date and healthy, and listen and answer where their update requires it. */
export function hasRecovered(state: State, service: Service): boolean {
  const version = currentVersion(state, service);
  const requiredPorts = state.rollout.get(service.id)?.requiredPorts;
  const tasks = [...state.task.values()].filter((task) => task.serviceId === service.id && task.desired === "running");
  return (
    tasks.length > 0 &&
    !awaitsFronts(state.rollout.get(service.id)) &&
    tasks.every((task) => {
      const status = state.taskStatus.get(task.id);
      const works = status?.healthy === true && closedPortReason(status, requiredPorts) === undefined;
      return works && !servesWithErrors(task) && isTaskUpToDate(state, service, version, task);
    })
  );
}

// Tells a program that is done from one that ends in order to be restarted, such as a worker. Both exit with code 0,
// and neither needs a restart policy in its Compose file. Also has the messages for such exits. Pure.

import type { Task, TaskStatus } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";

export const CLEAN_EXIT_MESSAGE = "it ended by itself with exit code 0";
export const CLEAN_EXIT_RESTART_HINT = `${CLEAN_EXIT_MESSAGE}, and its restart policy starts it again: if it is to run once, write restart: on-failure, or make it a job`;
export const DONE_MESSAGE = "done: it ended with exit code 0, and runs again when it changes or at `davit start`";

/** Scripts that fill a table are quicker, and workers that limit their own lifetime run longer. */
export const MAX_ONE_TIME_RUN_MS = 300_000;

/** In the network of its host or of another service, the agent cannot tell whether a program serves a port. */
export function allowsFinishing({ hasDefaultRestart, template, ingress = [], scale }: ServiceSpec): boolean {
  const { ports, restart, container } = template;
  const mayServe = ports.length + ingress.length > 0 || scale !== undefined;
  const sharesNetwork = container.networkMode === "host" || container.networkMode === "service";
  return hasDefaultRestart === true && restart.condition === "any" && !mayServe && !sharesNetwork;
}

/** Adding `restart: always` or a route replaces no task, but must keep this one running, or start its successor. */
export function mayFinish(state: State, task: Task): boolean {
  return task.mayFinish === true && !isKeptRunning(state, task);
}

export function isKeptRunning(state: State, { serviceId, specVersion }: Task): boolean {
  const own = state.serviceVersion.get(versionKey(serviceId, specVersion));
  const current = state.serviceVersion.get(versionKey(serviceId, state.service.get(serviceId)?.version ?? 0));
  return own !== undefined && current?.templateHash === own.templateHash && isKeptRunningBy(own.spec, current.spec);
}

/** An earlier release sends no `hasDefaultRestart`, which changes nothing. */
export function isKeptRunningBy(earlier: ServiceSpec, later: ServiceSpec): boolean {
  return allowsFinishing(earlier) && !allowsFinishing({ hasDefaultRestart: true, ...later });
}

/** Whether an attempt of the task has ended by itself with exit code 0, and another follows or has followed. */
export function wasRestartedAfterCleanExit(status: TaskStatus | undefined): boolean {
  if (status === undefined || status.isDone === true) return false;
  return status.hasExitedCleanly === true || (status.state === "complete" && status.failureCause === "exit");
}

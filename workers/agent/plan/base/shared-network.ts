// Finds the container whose network a sidecar (`network_mode: service:NAME`) uses. That container is called the main
// container. The agent looks it up locally, so a sidecar can join a restarted main container without the coordinator's
// help. Also finds containers that have lost their network. Has no side effects.

import { asId } from "#core/base/ids.ts";
import { mountSharedWithSidecars } from "#core/facts/services/sidecars.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isUp, type ObservedContainer, type PlanInput, type TaskRun } from "./types.ts";

/** Every container has the address that it was created with in this label. */
export const ADDRESS_LABEL = "davit.address";
/** A sidecar's container has the ID and the address of the main container in these labels. */
export const MAIN_CONTAINER_LABEL = "davit.main-container";
export const MAIN_ADDRESS_LABEL = "davit.main-address";

type Input = Pick<PlanInput, "tasks" | "containers">;
type Main = { readonly container: ObservedContainer; readonly task: TaskAssignment };

function runningMains({ tasks, containers }: Input): readonly Main[] {
  return containers.flatMap((container) => {
    const task = tasks.get(asId<"task">(container.labels["davit.task"] ?? ""));
    return task !== undefined && isUp(container) && container.hasDied !== true ? [{ container, task }] : [];
  });
}

/**
 * Returns the container that a new container of the sidecar joins, if one runs. The service name alone is not enough to
 * select the container, because the sidecar could then join the network of another stack, or of the host.
 */
export function findMain(input: Input, { mainService, stack, slot }: TaskAssignment): Main | undefined {
  if (mainService === undefined) return undefined;
  return runningMains(input).find(
    ({ task }) =>
      task.serviceName === mainService &&
      task.stack === stack &&
      task.slot === slot &&
      task.desired === "running" &&
      task.container.networkMode === undefined &&
      mountSharedWithSidecars(task.container) === undefined,
  );
}

function joinedMain(input: Input, { labels }: ObservedContainer): Main | undefined {
  return runningMains(input).find(({ container }) => container.id === labels[MAIN_CONTAINER_LABEL]);
}

/**
 * Returns why a container must end, if it no longer has its task's network. A sidecar loses the network with its main
 * container. Any task can get another address from a coordinator that was restored while the node did not answer.
 */
export function lostNetworkReason(
  input: Input,
  task: TaskAssignment,
  { mainStartedAtMs }: TaskRun,
  container: ObservedContainer,
): string | undefined {
  const address = container.labels[ADDRESS_LABEL] ?? task.address;
  if (address !== task.address) return `its address changed from ${address} to ${task.address}`;
  if (task.mainService === undefined) return undefined;
  const main = joinedMain(input, container)?.container;
  if (main !== undefined && main.startedAtMs === (mainStartedAtMs ?? main.startedAtMs)) return undefined;
  return `the container of ${task.mainService}.${task.slot} has ended, and its network with it`;
}

/** Records which run of the main container a sidecar has joined, unless that is known. */
export function withMainStart(input: Input, run: TaskRun, container: ObservedContainer): TaskRun {
  if (run.mainStartedAtMs !== undefined || !(MAIN_CONTAINER_LABEL in container.labels)) return run;
  const mainStartedAtMs = joinedMain(input, container)?.container.startedAtMs;
  return mainStartedAtMs === undefined ? run : { ...run, mainStartedAtMs };
}

/**
 * Whether the main container is shutting down. Its last connections may need the sidecar, so the sidecar stops after
 * it.
 */
export function isMainShuttingDown(input: Input, task: TaskAssignment, container: ObservedContainer): boolean {
  return task.mainService !== undefined && joinedMain(input, container)?.task.desired === "shutdown";
}

/** Returns the address at which the node reaches a task's container. */
export function addressOf({ container, address }: TaskAssignment, labels: ObservedContainer["labels"] = {}): string {
  if (container.networkMode === "host") return "127.0.0.1";
  return (container.networkMode === "service" ? labels[MAIN_ADDRESS_LABEL] : undefined) ?? address;
}

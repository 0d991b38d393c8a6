// Derives facts about a service or job that others wait for with `service_completed_successfully`, such as a database
// migration. It has succeeded only when it has exited with 0, however healthy it is while it runs. Pure.

import type { Service, Task } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";
import { hasEverStarted, isRejected } from "./rollouts.ts";
import { hasAttemptsLeft, isCompleted, isTaskUpToDate } from "./tasks.ts";

/** Returns the names of the services that must complete before this one starts. */
export function awaitedCompletions({ dependsOn = [] }: Pick<ServiceSpec, "dependsOn">): readonly string[] {
  return dependsOn.flatMap(({ service, condition }) => (condition === "service_completed_successfully" ? service : []));
}

/** Returns the services of its stack that start only after this one has completed. */
export function servicesAwaiting(state: State, awaited: Service): readonly Service[] {
  return [...state.service.values()].filter(
    ({ id, version, stack }) =>
      stack === awaited.stack &&
      awaitedCompletions(state.serviceVersion.get(versionKey(id, version))?.spec ?? {}).includes(awaited.name),
  );
}

/**
 * Returns an up-to-date task that has failed, and whose slot has not completed since. A task that runs again or was
 * replaced counts only if it failed after the service's last change, so that a new deployment gets its own result.
 */
export function findFailedAttempt(
  state: State,
  service: Service,
  tasks = upToDateTasks(state, service),
): Task | undefined {
  const completedSlots = slotsOf(tasks.filter((task) => task.desired === "running" && isCompleted(state, task)));
  return tasks.find((task) => {
    const { id, desired, boundNodeId, slot } = task;
    const status = state.taskStatus.get(id);
    if (status === undefined || completedSlots.has(boundNodeId ?? slot) || hasAttemptsLeft(task, status)) return false;
    const isDown = desired === "running" && (status.state === "failed" || status.state === "rejected");
    return isDown || (status.failureHistory?.atMs.at(-1) ?? 0) > service.updatedAtMs;
  });
}

/** Includes the tasks that have ended. A caller that knows the service's tasks passes them as `candidates`. */
export function upToDateTasks(
  state: State,
  service: Service,
  candidates: Iterable<Task> = state.task.values(),
): readonly Task[] {
  const version = state.serviceVersion.get(versionKey(service.id, service.version));
  if (version === undefined) return [];
  return [...candidates].filter(
    (task) => task.serviceId === service.id && isTaskUpToDate(state, service, version, task),
  );
}

/** Returns the replica numbers of the tasks or, for a global service, their nodes. */
export function slotsOf(tasks: readonly Task[]): ReadonlySet<string | number> {
  return new Set(tasks.map(({ boundNodeId, slot }) => boundNodeId ?? slot));
}

/**
 * Whether `awaited` was rolled back or stopped while a version of `dependent` waited for it. The work that this version
 * needs has then not been done, even if an older version of `awaited` completes.
 */
export function wasCancelledFor(state: State, awaited: Service, dependent: Service): boolean {
  if (dependent.isRollback || (!awaited.isRollback && awaited.stopped !== true)) return false;
  const tasks = [...state.task.values()].filter(({ serviceId }) => serviceId === dependent.id);
  for (let number = dependent.version; number > 0; number--) {
    const version = state.serviceVersion.get(versionKey(dependent.id, number));
    if (version === undefined || isRejected(dependent, version)) continue;
    if (hasEverStarted(version, tasks)) return false;
    if (version.createdAtMs <= awaited.updatedAtMs) return true;
  }
  return false;
}

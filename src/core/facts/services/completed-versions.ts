// Remembers which versions of a migration (a service or job that others wait for) or of a one-time script have
// completed, so that a rollback does not run them again. Tasks and runs cannot tell this for long, because their
// history is limited. Pure.

import type { Service, ServiceVersion } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import { servicesAwaiting, slotsOf } from "./completion.ts";
import { runsOf } from "./jobs.ts";
import { isKeptRunningBy } from "./restarts.ts";

/** Returns the service with `completedVersions` brought up to date. Call it before the service leaves a version. */
export function withCompletedVersions(state: State, service: Service): Service {
  const isAwaited = servicesAwaiting(state, service).length > 0;
  if (!isAwaited && !hasDoneTask(state, service)) return service;
  const versions = [...state.serviceVersion.values()].filter(
    ({ serviceId, spec: { job, hasDefaultRestart } }) =>
      serviceId === service.id &&
      (isAwaited || hasDefaultRestart === true) &&
      job?.schedule === undefined &&
      (job?.after.length ?? 0) === 0,
  );
  const hashes = versions.flatMap((version) => (hasCompleted(state, service, version) ? version.templateHash : []));
  const completedVersions = versions.flatMap(({ version, templateHash }) =>
    hashes.includes(templateHash) ? version : [],
  );
  return { ...service, completedVersions };
}

function hasDoneTask(state: State, { id }: Service): boolean {
  return state.task.values().some((task) => task.serviceId === id && state.taskStatus.get(task.id)?.isDone === true);
}

function hasCompleted(state: State, service: Service, { version, spec }: ServiceVersion): boolean {
  if (service.completedVersions?.includes(version) === true) return true;
  if (spec.job !== undefined)
    return runsOf({ state }, service).some((run) => run.specVersion === version && run.state === "succeeded");
  const tasks = [...state.task.values()].filter(
    (task) => task.serviceId === service.id && task.specVersion === version,
  );
  const completedTasks = tasks.filter(({ id }) => state.taskStatus.get(id)?.state === "complete");
  return completedTasks.length > 0 && slotsOf(completedTasks).size === slotsOf(tasks).size;
}

/** Prepares the service for a rollback to `version`, which is skipped if it has completed before. */
export function withSkipIfCompleted(state: State, service: Service, version: number): Service {
  const next = withCompletedVersions(state, service);
  if (next.completedVersions?.includes(version) !== true) return next;
  return { ...next, skippedRun: { version, forceUpdateCount: service.forceUpdateCount } };
}

/** Carries a skipped run over to a new version that has the same tasks, as after a change of labels. */
export function inheritedSkip(state: State, service: Service, next: ServiceVersion): Pick<Service, "skippedRun"> {
  const { id, version, skippedRun } = service;
  const current = state.serviceVersion.get(versionKey(id, version));
  const hasSameTasks = current?.templateHash === next.templateHash;
  return skippedRun?.version === version && hasSameTasks && !isKeptRunningBy(current.spec, next.spec)
    ? { skippedRun: { ...skippedRun, version: next.version } }
    : {};
}

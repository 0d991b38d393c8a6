// Tells how far the change of one service has come, for the outcome of its deployment. It uses committed records only.
// Pure.

import type { VersionRef } from "../../model/deployment.ts";
import type { Service, ServiceVersion, Task } from "../../model/records.ts";
import { isRunSkipped } from "../../model/scale.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";
import { isStoredAsLost } from "../nodes/nodes.ts";
import { findFailedAttempt, servicesAwaiting, upToDateTasks } from "../services/completion.ts";
import { currentVersion } from "../services/current-version.ts";
import { deploymentKey, runsOf } from "../services/jobs.ts";
import { awaitsFronts, currentRolloutOf, isPausedByFailure } from "../services/rollouts.ts";
import { type TaskLookup, taskLookupOf } from "../services/task-lookup.ts";
import { failedAttempts, isCompleted, isTaskUpToDate, PERSISTENT_FAILURE_ATTEMPTS } from "../services/tasks.ts";

/** `monitored`: all new tasks are healthy, and a failure would still count. */
export type ChangeResult = "running" | "monitored" | "succeeded" | "failed";

/** A caller with many services shares one `tasksOf`. */
export function changeResultOf(state: State, { id, version }: VersionRef, tasksOf = taskLookupOf(state)): ChangeResult {
  const service = state.service.get(id);
  if (service?.version !== version) return "failed";
  if (service.stopped === true || isRunSkipped(service)) return "succeeded";
  if (isJobMode(service.mode)) return jobResultOf(state, service);
  const rollout = currentRolloutOf(state, service);
  if (rollout === undefined) return "running";
  const result = rolloutResultOf(state, service, rollout, tasksOf);
  if (result === "failed" || servicesAwaiting(state, service).length === 0) return result;
  const upToDate = upToDateTasks(state, service, tasksOf(id));
  if (findFailedAttempt(state, service, upToDate) !== undefined && rollout.fromVersion !== undefined) return "failed";
  const tasks = upToDate.filter(({ desired }) => desired === "running");
  return tasks.every((task) => isCompleted(state, task)) ? result : "running";
}

/** The result of a change for which a leaving service waits. A later correction counts in its place. */
export function awaitedResultOf(state: State, awaited: VersionRef): ChangeResult {
  return changeResultOf(state, mendedVersionOf(state, awaited));
}

/**
 * Returns the later version that stands for an awaited one, as after `davit service update`. One that only changes the
 * settings of the version to which the service had gone back does not, because that code may need what is leaving.
 */
function mendedVersionOf(state: State, awaited: VersionRef): VersionRef {
  const { id } = awaited;
  const versionOf = (number = 0): ServiceVersion | undefined => state.serviceVersion.get(versionKey(id, number));
  const current = versionOf(state.service.get(id)?.version);
  let origin = current;
  while (origin !== undefined && origin.version > awaited.version) origin = versionOf(origin.replacedVersion);
  if (current === undefined || origin === undefined) return awaited;
  const isOldCode =
    origin.version < awaited.version && origin.spec.template.container.image === current.spec.template.container.image;
  return isOldCode ? awaited : { id, version: current.version };
}

function rolloutResultOf(state: State, service: Service, rollout: Rollout, tasksOf: TaskLookup): ChangeResult {
  if (isPausedByFailure(rollout))
    return (service.rolloutRequest?.resumes ?? 0) > (rollout.handledRequests?.resumes ?? 0) ? "running" : "failed";
  if (awaitsFronts(rollout)) return "running";
  if (rollout.state === "switched") return "monitored";
  if (["watching", "completed", "rolled_back"].includes(rollout.state))
    return endedResultOf(state, service, rollout, tasksOf);
  const keepsFailing = (id: string): boolean => {
    const status = state.taskStatus.get(id);
    const isHopeless = status?.exhausted === true || failedAttempts(status) >= PERSISTENT_FAILURE_ATTEMPTS;
    return isHopeless && status?.healthy !== true && status?.state !== "complete";
  };
  return rollout.fromVersion === undefined && rollout.failedTaskIds.some(keepsFailing) ? "failed" : "running";
}

/** A rollout also ends without tasks, or with new ones that fail. So the tasks decide, unless edge nodes are offline. */
function endedResultOf(state: State, service: Service, rollout: Rollout, tasksOf: TaskLookup): ChangeResult {
  const result = rollout.state === "watching" ? "monitored" : "succeeded";
  if (rollout.finalMessage !== undefined) return rollout.unhealthyCount === undefined ? result : "failed";
  const tasks = upToDateTasks(state, service, tasksOf(service.id)).filter(({ desired }) => desired === "running");
  const working = tasks.filter((task) => state.taskStatus.get(task.id)?.healthy === true || isCompleted(state, task));
  const isMixed = runsOutdatedTask(state, service, tasksOf(service.id));
  if (rollout.unhealthyCount !== undefined && (isMixed || working.length < tasks.length)) return "failed";
  // A service that has lost its node since says nothing against its version.
  const isStarting =
    working.length === 0 && tasks.some(({ nodeId }) => nodeId !== undefined && !isStoredAsLost(state, nodeId));
  return isMixed || isStarting ? "running" : result;
}

/** A task on a lost node counts only if a rollout would wait for it: it is not bound to that node, and not stopping. */
export function runsOutdatedTask(
  state: State,
  service: Service,
  candidates: Iterable<Task> = state.task.values(),
): boolean {
  const version = currentVersion(state, service);
  return Iterator.from(candidates)
    .filter(({ serviceId, desired }) => serviceId === service.id && desired === "running")
    .some(
      (task) =>
        task.nodeId !== undefined &&
        (!isStoredAsLost(state, task.nodeId) ||
          (task.boundNodeId === undefined && task.deregistration === undefined)) &&
        !isTaskUpToDate(state, service, version, task),
    );
}

function jobResultOf(state: State, service: Service): ChangeResult {
  const version = currentVersion(state, service);
  const { schedule, after = [] } = version.spec.job ?? {};
  if (schedule !== undefined || after.length > 0 || service.job?.suspended === true) return "succeeded";
  if (state.job.get(service.id)?.deploymentKey !== deploymentKey(service, version)) return "running";
  const runs = runsOf({ state }, service);
  const ownRuns = runs.slice(
    Math.max(
      0,
      runs.findLastIndex(({ cause }) => cause === "deployed"),
    ),
  );
  if (ownRuns.length === 0 || ownRuns.some((run) => run.state === "succeeded")) return "succeeded";
  return ownRuns.some((run) => run.state === "running") ? "running" : "failed";
}

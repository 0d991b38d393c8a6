// Evaluates `depends_on`. A service waits for its dependencies before it starts its first tasks. A new version waits
// for those that change too or must complete. Tasks that are later moved, restarted or added do not wait. Dependencies
// that are scaled to zero, stopped, removed or suspended are ignored. A rollback waits only while that does no harm.
// Pure.

import type { Service, ServiceVersion, Task } from "../../model/records.ts";
import { desiredReplicas, isRunSkipped } from "../../model/scale.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import { type Dependency, isJobMode } from "../../model/services/service-spec.ts";
import { versionKey, type World } from "../../model/world.ts";
import { hasGoneBackAlone } from "../cluster/deployments.ts";
import { rebuildOf } from "../cluster/rebuild.ts";
import { isOfflineEdgeNode } from "../nodes/nodes.ts";
import { findFailedAttempt, slotsOf, upToDateTasks, wasCancelledFor } from "./completion.ts";
import { deploymentKey, runsOf } from "./jobs.ts";
import { currentRolloutOf, isPaused } from "./rollouts.ts";
import { hasFailed, isTaskUpToDate, isCompleted, isHealthy, isOnLostNode, isOverdue } from "./tasks.ts";

/** A dependency that blocks a service, and the reason. */
export type UnmetDependency = {
  readonly blocker: Service;
  readonly reason: string;
  /** Set if the dependency will not complete unless it is deployed again. */
  readonly isCancelled?: true;
  /** Set if the wait ends at this time, whatever the dependency does. */
  readonly untilMs?: number;
};

/**
 * How long an update waits for a changed dependency to become healthy, although its condition only asks for a start.
 * The dependency's health check may need the new version of the service that waits.
 */
const MAX_HEALTH_WAIT_MS = 120_000;

/** The longest time that the planner lets a rollback wait. A rollback is urgent, and a dependency may hang. */
export const MAX_ROLLBACK_WAIT_MS = 60_000;

/**
 * Rollouts in these states make no more changes. In "watching", the new tasks are only being monitored for failures.
 */
const SETTLED_STATES: ReadonlySet<Rollout["state"]> = new Set(["watching", "completed", "rolled_back", "superseded"]);

/**
 * Returns the dependency that keeps the service's current version from starting. Returns undefined if the version may
 * start or has started. `tasks` are all tasks of the service.
 */
export function unmetDependency(
  world: World,
  service: Service,
  version: ServiceVersion,
  tasks: readonly Task[],
  nowMs = Number.NEGATIVE_INFINITY,
): UnmetDependency | undefined {
  const { dependsOn = [] } = version.spec;
  if (service.stopped === true || isRunSkipped(service)) return undefined;
  if (dependsOn.length === 0) return undefined;
  const startsAgain = !isJobMode(service.mode) && isFirstStartInRebuild(world, tasks);
  const inRebuild = startsAgain ? unmetAfterRestore(world, dependsOn) : undefined;
  if (inRebuild !== undefined || (startsAgain && version.stable)) return inRebuild;
  if (hasVersionStarted(world, service, version, tasks)) return undefined;
  if (service.isRollback && !mayRollbackWait(world, service, tasks)) return undefined;
  for (const dependency of dependsOn) {
    const blocker = findServiceByName(world, dependency.service);
    if (blocker === undefined || (service.isRollback && !blocker.isRollback)) continue;
    const required = dependency.required && !service.isRollback;
    const mustComplete = dependency.condition === "service_completed_successfully";
    if (mustComplete && required && wasCancelledFor(world.state, blocker, service)) {
      const reason = `its dependency ${blocker.name} was ${blocker.stopped === true ? "stopped" : "rolled back"} before it completed`;
      return { blocker, reason, isCancelled: true };
    }
    if (required && !version.stable && hasGoneBackAlone(world.state, blocker, service))
      return {
        blocker,
        reason: `its dependency ${blocker.name} has gone back to version ${blocker.version}`,
        isCancelled: true,
      };
    // A restart, and an update whose dependency is optional, only keep their order with other changes.
    const isOnlyOrdered = version.stable || (!required && service.previousVersion !== undefined);
    const isPointless = service.previousVersion !== undefined && hasNothingToStart(world, blocker, dependency);
    const isUnrelated = blocker.updatedAtMs < version.createdAtMs && hasRunBefore(world, service, tasks);
    if ((isOnlyOrdered || isPointless || isUnrelated) && !mustComplete && !isBeingUpdated(world, blocker)) continue;
    // Edge nodes may be offline for days. Only a first start that requires the dependency waits for them.
    const isFirstStart = service.previousVersion === undefined && !version.stable;
    if (!mustComplete && !(required && isFirstStart) && runsOnlyOnOfflineEdgeNodes(world, blocker)) continue;
    const reason = checkDependency(world, blocker, { ...dependency, required });
    if (reason !== undefined) return { blocker, reason: `waiting for its dependency ${blocker.name}: ${reason}` };
    const isUpdate =
      dependency.required && (service.isRollback || !version.stable) && service.previousVersion !== undefined;
    const unproven =
      isUpdate && dependency.condition === "service_started" ? unprovenChangeOf(world, blocker) : undefined;
    if (unproven !== undefined && (unproven.untilMs ?? Infinity) > nowMs) return unproven;
  }
  return undefined;
}

/** Whether the cluster is being rebuilt, and none of the service's tasks has been placed on a new host. */
export function isFirstStartInRebuild({ state }: World, tasks: readonly Task[]): boolean {
  return rebuildOf(state) !== undefined && !tasks.some(({ nodeId }) => state.node.has(nodeId ?? ""));
}

/** All services start at once then. None waits for one that has failed, because it has worked with this data before. */
export function unmetAfterRestore(world: World, dependsOn: readonly Dependency[]): UnmetDependency | undefined {
  for (const dependency of dependsOn) {
    const blocker = findServiceByName(world, dependency.service);
    if (blocker === undefined || hasNothingToStart(world, blocker, dependency)) continue;
    const reason = checkDependency(world, blocker, { ...dependency, required: false });
    if (reason !== undefined) return { blocker, reason: `waiting for its dependency ${blocker.name}: ${reason}` };
  }
  return undefined;
}

export function isYetToComplete(world: World, target: Service): boolean {
  const condition = "service_completed_successfully";
  return (
    checkDependency(world, target, { service: target.name, condition, required: true, restart: false }) !== undefined
  );
}

/** A task that has started may be about to crash, and the old version of the service that waits still works. */
function unprovenChangeOf(world: World, blocker: Service): UnmetDependency | undefined {
  const { state } = world;
  if (isJobMode(blocker.mode) || !isBeingUpdated(world, blocker)) return undefined;
  const tasks = upToDateTasks(state, blocker).filter(({ desired }) => desired === "running");
  if (tasks.length === 0 || tasks.some((task) => isHealthy(world, task) || isCompleted(state, task))) return undefined;
  const reason = `waiting for its dependency ${blocker.name}: none of its tasks is healthy yet`;
  if (tasks.some(({ id }) => hasFailed(state.taskStatus.get(id)))) return { blocker, reason };
  return {
    blocker,
    reason,
    untilMs: Math.min(...tasks.map(({ assignedAtMs = Infinity }) => assignedAtMs)) + MAX_HEALTH_WAIT_MS,
  };
}

/** A service that sleeps or is stopped may have no task left. */
function hasRunBefore({ state }: World, { id, previousVersion = 0 }: Service, tasks: readonly Task[]): boolean {
  const previous = state.serviceVersion.get(versionKey(id, previousVersion));
  return previous?.stable === true || tasks.some(({ nodeId }) => nodeId !== undefined);
}

function liveTasksOf({ state }: World, { id }: Service): readonly Task[] {
  return [...state.task.values()].filter((task) => task.serviceId === id && task.desired === "running");
}

function runsOnlyOnOfflineEdgeNodes(world: World, target: Service): boolean {
  const tasks = isJobMode(target.mode) ? [] : liveTasksOf(world, target);
  return tasks.length > 0 && tasks.every(({ nodeId }) => isOfflineEdgeNode(world, nodeId));
}

/** Whether the dependency is global and has no node, or only had to start and has since ended for good. */
function hasNothingToStart({ state }: World, target: Service, { condition }: Dependency): boolean {
  const tasks = upToDateTasks(state, target).filter(({ desired }) => desired === "running");
  if (tasks.length === 0) return target.mode.kind === "global";
  const statuses = tasks.map(({ id }) => state.taskStatus.get(id));
  return condition === "service_started" && statuses.every((status) => status?.state === "failed" && status.exhausted);
}

/** A rollback may wait only if a user asked for it, and as long as all tasks of the service work. */
function mayRollbackWait(world: World, service: Service, tasks: readonly Task[]): boolean {
  if (isJobMode(service.mode)) return true;
  const works = (task: Task): boolean => isHealthy(world, task) || isCompleted(world.state, task);
  return service.isAutoRollback !== true && tasks.filter(({ desired }) => desired === "running").every(works);
}

/**
 * Whether this version has started: one of its tasks was placed on a node or, for a job, a run was created. The service
 * then does not wait for its dependencies again, even if the task's node is gone. A job's `deploymentKey` field
 * identifies the last deployment that started a run, and `forceUpdateCount` counts a service's forced restarts.
 */
function hasVersionStarted(world: World, service: Service, version: ServiceVersion, tasks: readonly Task[]): boolean {
  if (isJobMode(service.mode))
    return world.state.job.get(service.id)?.deploymentKey === deploymentKey(service, version);
  const rollout = currentRolloutOf(world.state, service);
  if ((rollout?.progress?.done ?? 0) > 0) return true;
  if (rollout?.fromVersion !== undefined && SETTLED_STATES.has(rollout.state)) return true;
  // A task that has ended may be from an earlier deployment of the same template.
  const isOfThisChange = ({ desired, specVersion }: Task): boolean =>
    desired === "running" || (specVersion === version.version && !service.isRollback);
  return tasks.some(
    (task) => task.nodeId !== undefined && isOfThisChange(task) && isTaskUpToDate(world.state, service, version, task),
  );
}

/** A job has no rollouts, and always counts as being updated. */
function isBeingUpdated(world: World, service: Service): boolean {
  const rollout = currentRolloutOf(world.state, service);
  return rollout === undefined || !SETTLED_STATES.has(rollout.state);
}

function checkDependency(world: World, target: Service, dependency: Dependency): string | undefined {
  const version = world.state.serviceVersion.get(versionKey(target.id, target.version));
  if (version === undefined || target.stopped === true) return undefined;
  const unmetCondition = isJobMode(target.mode)
    ? checkJobDependency(world, target, version, dependency)
    : checkServiceDependency(world, target, dependency);
  // A service waits for an optional dependency that is starting, but not for one that has failed.
  return unmetCondition === undefined || (unmetCondition.hasFailed && !dependency.required)
    ? undefined
    : unmetCondition.reason;
}

type UnmetCondition = { readonly reason: string; readonly hasFailed: boolean };

function checkJobDependency(
  world: World,
  target: Service,
  version: ServiceVersion,
  { condition }: Dependency,
): UnmetCondition | undefined {
  const job = world.state.job.get(target.id);
  const { spec } = version;
  const runsAtDeploy = spec.job?.schedule === undefined && spec.job?.after.length === 0;
  if (target.job?.suspended === true) return undefined;
  if (!runsAtDeploy)
    return (job?.lastSucceededRun ?? 0) > 0
      ? undefined
      : { reason: "none of its runs has succeeded yet", hasFailed: false };
  if (job?.deploymentKey !== deploymentKey(target, version))
    return { reason: "its run has not started yet", hasFailed: false };
  const runs = runsOf(world, target).filter(({ state }) => state !== "skipped");
  const lastRun = runs.at(-1);
  // After one successful run of this version, later failed runs do not matter.
  const deploymentRunNumber = runs.findLast(({ cause }) => cause === "deployed")?.number ?? 0;
  const hasSucceeded = runs.some(({ number, state }) => number >= deploymentRunNumber && state === "succeeded");
  if (lastRun === undefined || hasSucceeded || condition === "service_started") return undefined;
  if (lastRun.state === "running") return { reason: `its run ${lastRun.number} is under way`, hasFailed: false };
  const detail = lastRun.message === "" ? "" : `: ${lastRun.message}`;
  return { reason: `its run ${lastRun.number} ${lastRun.state}${detail}`, hasFailed: true };
}

function checkServiceDependency(world: World, target: Service, { condition }: Dependency): UnmetCondition | undefined {
  const { state } = world;
  const replicas = desiredReplicas(target);
  if (replicas === 0 || isRunSkipped(target)) return undefined;
  const tasks = upToDateTasks(state, target).filter(({ desired }) => desired === "running");
  const rollout = currentRolloutOf(world.state, target);
  const failedTasks = tasks.filter(
    ({ id }) => hasFailed(state.taskStatus.get(id)) || isOverdue(state.taskStatus.get(id)),
  );
  const isStuck =
    (rollout !== undefined && isPaused(rollout)) || (tasks.length > 0 && failedTasks.length === tasks.length);
  switch (condition) {
    case "service_started": {
      const hasStarted = (task: Task): boolean =>
        ["running", "complete"].includes(state.taskStatus.get(task.id)?.state ?? "");
      return tasks.some(hasStarted) ? undefined : { reason: "none of its tasks has started yet", hasFailed: isStuck };
    }
    case "service_healthy":
      // A program that is done may have ended before its first check.
      return tasks.some((task) => isHealthy(world, task) || state.taskStatus.get(task.id)?.isDone === true)
        ? undefined
        : { reason: "none of its tasks is healthy yet", hasFailed: isStuck };
    case "service_completed_successfully": {
      const completedTasks = tasks.filter((task) => isCompleted(state, task));
      const reachableTasks = liveTasksOf(world, target).filter(
        (task) => !isOnLostNode(world, task) && !isOfflineEdgeNode(world, task.nodeId),
      );
      const completedCount = slotsOf(completedTasks).size;
      const requiredCount = replicas ?? Math.max(1, slotsOf([...completedTasks, ...reachableTasks]).size);
      if (completedCount >= requiredCount) return undefined;
      if (findFailedAttempt(state, target) !== undefined) return { reason: "it has failed", hasFailed: true };
      return { reason: `${completedCount} of its ${requiredCount} tasks have completed`, hasFailed: isStuck };
    }
  }
}

export function findServiceByName(world: World, name: string): Service | undefined {
  for (const service of world.state.service.values()) if (service.name === name) return service;
  return undefined;
}

// Derives facts about one task: its name, and whether it is healthy, has failed, has terminated or still uses
// resources. The planner, the API and sessions share these functions, so they agree. A task with
// `x-davit.on_lease_lost: stop` must never run in two places at the same time. It therefore has a task lease: a time
// limit for running without contact with the coordinator. Its replacement is delayed until that lease has expired,
// allowing for clock drift (Gray and Cheriton, 1989). Pure.

import type { TaskFailureCause } from "#contract/base/constants.ts";
import { deepEqual } from "../../base/canonical.ts";
import { DEFAULT_TASK_LEASE_MS } from "../../model/nodes/lease.ts";
import type { Service, ServiceVersion, Task, TaskState, TaskStatus } from "../../model/records.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import { type State, versionKey, type World } from "../../model/world.ts";
import { engineDownCondition, isLost } from "../nodes/nodes.ts";
import { isProgramMissing } from "./docker-errors.ts";
import { isKeptRunning } from "./restarts.ts";
import { SERVER_ERROR_STATUS } from "./served-ports.ts";

/** Returns the task template of the task's service version. */
export function templateOf(state: State, task: Task): TaskTemplate | undefined {
  return state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec.template;
}

/**
 * Whether the task must never run in two places at the same time. Its node stops such a task when the task lease
 * expires.
 */
export function hasTaskLease({ state }: World, task: Task): boolean {
  return templateOf(state, task)?.onLeaseLost === "stop";
}

/** Returns the placed tasks that have a task lease. */
export function leasedTasks(state: State): readonly Task[] {
  const versions = [...state.serviceVersion.values()];
  if (!versions.some(({ spec }) => spec.template.onLeaseLost === "stop")) return [];
  return [...state.task.values()].filter(
    (task) => task.nodeId !== undefined && templateOf(state, task)?.onLeaseLost === "stop",
  );
}

/**
 * Returns how long the task's node must be unresponsive before the task has certainly stopped. Returns 0 if the task
 * has no task lease.
 */
export function taskReplacementDelayMs({ state }: World, task: Task): number {
  const template = templateOf(state, task);
  return template === undefined ? 0 : (safeReplacementDelayMs(template) ?? 0);
}

/**
 * Whether the task's container is created but may start only when the coordinator says so. A task with `startsAfter`
 * does not count, because its agent starts it as soon as those other tasks have ended.
 */
export function awaitsStartOrder({ isPrepareOnly, startsAfter }: Task): boolean {
  return isPrepareOnly === true && startsAfter === undefined;
}

/**
 * Whether the task's node is lost, so that the task's last status may be wrong. Also true if the task is down during
 * an outage of the container engine, because the node cannot restart the task then.
 */
export function isOnLostNode(world: World, task: Task): boolean {
  return task.nodeId !== undefined && (isLost(world, task.nodeId) || isDownDuringEngineOutage(world, task));
}

/**
 * Whether the task is down and cannot be restarted because its node's container engine is not responding, although the
 * node is connected. `outage` is a failure that was detected while the engine was down. Always false for a task with
 * a task lease, because such a task may be replaced only after the engine has responded.
 */
export function isDownDuringEngineOutage(world: World, task: Task): boolean {
  const { nodeId } = task;
  if (nodeId === undefined || engineDownCondition(world.state, nodeId) === undefined || isLost(world, nodeId))
    return false;
  const status = world.state.taskStatus.get(task.id);
  if (hasTerminated(status) || hasTaskLease(world, task)) return false;
  return status?.state !== "running" || status.outage !== undefined;
}

/**
 * Returns the task state to display. If the process has exited while the engine is down, the stored state stays
 * `running` until the engine reports the exit.
 */
export function displayStateOf({ desired }: Task, { state, outage }: TaskStatus): TaskState {
  if (state !== "running" || outage !== "exited") return state;
  return desired === "running" ? "failed" : "shutdown";
}

/** Whether the host of the task's node is shutting down. */
export function isOnShuttingDownNode({ shuttingDown }: World, { nodeId }: Task): boolean {
  return nodeId !== undefined && shuttingDown?.has(nodeId) === true;
}

/** Whether the task's node was removed or confirmed dead. The task will then not come back. */
export function isOnDeadNode(world: World, task: Task): boolean {
  if (task.nodeId === undefined) return false;
  const node = world.state.node.get(task.nodeId);
  return node === undefined || node.confirmedDeadAtMs !== undefined;
}

/**
 * Whether the task is running, its node is not lost, and its agent reports it as healthy. The agent evaluates health by
 * davit's check, the image's check or just the uptime, so clocks of two machines are never compared.
 */
export function isHealthy(world: World, task: Task): boolean {
  const status = world.state.taskStatus.get(task.id);
  return (
    task.desired === "running" && status?.state === "running" && status.healthy === true && !isOnLostNode(world, task)
  );
}

/**
 * Whether the task's node does not respond while failover (the replacement of such a node's tasks) is suspended. The
 * node then never counts as lost, so the task's stored status may be outdated. False if the task has terminated, or if
 * its node is still expected to connect.
 */
export function isUnreachableWithoutFailover(world: World, { id, nodeId }: Task): boolean {
  if (!world.failoverSuspended || nodeId === undefined || world.connecting?.has(nodeId) === true) return false;
  return world.presence.get(nodeId) !== "ready" && !hasTerminated(world.state.taskStatus.get(id));
}

/**
 * Whether the task is unhealthy or has had a failed attempt, even if a later attempt works. Exits caused by the host or
 * the engine do not count as failures.
 */
export function hasFailed(status: TaskStatus | undefined): boolean {
  return (status?.state === "running" && status.healthy === false) || failedAttempts(status) > 0;
}

/** Whether the task's check keeps failing, and its agent lets it run because it has data and was never healthy. */
export function isOverdue(status: TaskStatus | undefined): boolean {
  return status?.state === "running" && status.healthy === undefined && status.probeAnswer !== undefined;
}

/** Waiting does not help such a check. */
export function lacksCheckProgram(status: TaskStatus | undefined): boolean {
  return isOverdue(status) && isProgramMissing(status?.probeAnswer ?? "");
}

/**
 * Returns why the task's last attempt ended, until the next attempt runs. For a running task, the only possible cause is
 * a failing health check.
 */
export function failureCauseOf(status: TaskStatus | undefined): TaskFailureCause | undefined {
  if (status?.state === "running") return status.healthy === false ? "health_check" : undefined;
  if (status === undefined || status.reason === "") return undefined;
  const hasEndedAttempt = status.attempt > 1 || status.state === "complete" || failedAttempts(status) > 0;
  if (status.failureCause !== undefined || !hasEndedAttempt) return status.failureCause;
  return status.state === "rejected" ? "container_start" : "exit";
}

export function isImageFailure(cause: TaskFailureCause | undefined): boolean {
  return cause === "image_unknown" || cause === "image_pull";
}

export function isStartFailure(cause: TaskFailureCause | undefined): boolean {
  return cause === "volume" || cause === "container_runtime" || cause === "container_start";
}

/**
 * Whether the task exited successfully, and is done or has a restart policy that does not restart it. `exhausted` means
 * that no further attempt follows.
 */
export function isCompleted(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  if (status?.exhausted !== true) return false;
  if (status.isDone === true) return !isKeptRunning(state, task);
  const condition = templateOf(state, task)?.restart.condition;
  return status.state === "complete" && condition !== "any";
}

/**
 * Whether a completed task was not meant to end: it has a published port or an ingress route, or it was stopped outside
 * davit.
 */
export function hasCompletedUnexpectedly(state: State, task: Task): boolean {
  if (!isCompleted(state, task)) return false;
  const spec = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
  const isServer = spec !== undefined && spec.template.ports.length + (spec.ingress ?? []).length > 0;
  return isServer || failureCauseOf(state.taskStatus.get(task.id)) === "external_stop";
}

/**
 * Whether the task has not completed and has used up the attempts that its restart policy allows on this node, so that
 * another task takes over.
 */
export function hasExhaustedRetries(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  if (status?.exhausted !== true || isCompleted(state, task)) return false;
  return task.maxRestarts === undefined && templateOf(state, task)?.restart.condition !== "none";
}

/**
 * Whether the task is a migration with attempts left, so that its failures do not fail the deployment yet. A container
 * that cannot be created does.
 */
export function hasAttemptsLeft({ maxRestarts = 0 }: Task, status: TaskStatus | undefined): boolean {
  return maxRestarts > 0 && status?.state !== "rejected" && !(status?.state === "failed" && status.exhausted);
}

/**
 * Whether the agent has yet to confirm the new limits of the task's running container. `limitsOf` is the spec version
 * whose limits the container has.
 */
export function isResizing(state: State, task: Task): boolean {
  return task.resize !== undefined && state.taskStatus.get(task.id)?.limitsOf !== task.specVersion;
}

/**
 * Whether the engine rejected the new limits (`unresizedTo` is the rejected spec version). The task is then still
 * outdated.
 */
export function isResizeRefused(state: State, task: Task): boolean {
  return task.resize !== undefined && state.taskStatus.get(task.id)?.unresizedTo === task.specVersion;
}

/**
 * Whether the task is up to date: it has the service's current template, and no restart was forced since its creation.
 * `forceUpdateCount` counts the service's forced restarts, and a task keeps the count from its creation.
 */
export function isTaskUpToDate(state: State, service: Service, version: ServiceVersion, task: Task): boolean {
  if (task.forceUpdateCount < service.forceUpdateCount || isResizeRefused(state, task)) return false;
  if (task.specVersion === version.version) return true;
  const taskVersion = state.serviceVersion.get(versionKey(service.id, task.specVersion));
  if (taskVersion?.templateHash !== version.templateHash) return false;
  // After the coordinator is restored from a backup, a version may be rebuilt from the tasks on the nodes. The rebuilt
  // version has the original version's hash, but its placement allows only those nodes. So if the task has no node yet,
  // compare the placement too.
  return task.nodeId !== undefined || deepEqual(taskVersion.spec.template.placement, version.spec.template.placement);
}

/** Whether the task has failed since its limits were changed. `resize.failures` counts the earlier failed attempts. */
export function hasFailedSinceResize(task: Task, status: TaskStatus | undefined): boolean {
  if (task.resize === undefined || status === undefined) return false;
  return (status.state === "running" && status.healthy === false) || failedAttempts(status) > task.resize.failures;
}

/** Whether the task's container has exited and will not be restarted. */
export function hasTerminated(status: TaskStatus | undefined): boolean {
  switch (status?.state) {
    case "shutdown":
    case "remove":
      return true;
    case "complete":
    case "failed":
    case "rejected":
      return status.exhausted;
    default:
      return false;
  }
}

/** Whether the task has released its resources. A task on an unresponsive node still counts as using them. */
export function hasReleasedResources(state: State, task: Task): boolean {
  return task.desired !== "running" && hasTerminated(state.taskStatus.get(task.id));
}

/** Whether all failures of the task are from attempts that do not count, and another attempt follows or runs. */
export function isExcused({ excusedAttempts }: Task, status: TaskStatus | undefined): boolean {
  if (excusedAttempts === undefined || status === undefined || status.exhausted) return false;
  // Such a task is not restarted. Its agent counts only the errors after the other service has started.
  if (status.healthy === false && status.routeAnswer === SERVER_ERROR_STATUS) return false;
  const failures = failedAttempts(status) + Number(status.state === "running" && status.healthy === false);
  return failures <= excusedAttempts;
}

/** A task may keep trying for ever. After this many failed attempts, its deployment has failed and no command waits. */
export const PERSISTENT_FAILURE_ATTEMPTS = 3;

/** Returns the number of failed attempts, excluding those that the host or the engine interrupted. */
export function failedAttempts(status: TaskStatus | undefined): number {
  if (status === undefined) return 0;
  const hasEnded = status.state === "failed" || status.state === "rejected";
  return Math.max(0, (hasEnded ? status.attempt : status.attempt - 1) - (status.interrupted ?? 0));
}

/** Returns the name of the task's service, even after the service was removed. */
export function serviceNameOf({ serviceId, specVersion }: Task, state: State): string {
  const version = state.serviceVersion.get(versionKey(serviceId, specVersion));
  return state.service.get(serviceId)?.name ?? version?.spec.name ?? serviceId;
}

/** Returns the display name of a task, such as "shop_web.2" or "shop_api.n1". */
export function taskName(task: Task, state: State): string {
  const service = serviceNameOf(task, state);
  const nodeId = task.boundNodeId ?? task.nodeId;
  const node = nodeId === undefined ? undefined : state.node.get(nodeId);
  const run = task.run === undefined ? "" : `.run-${task.run}`;
  return `${service}${run}.${task.slot === 0 ? (node?.name ?? nodeId ?? "?") : task.slot}`;
}

/** Whether the task should run or has not terminated yet. All other tasks are only kept as history. */
export function isDesiredOrNotTerminated(state: State, task: Task): boolean {
  if (task.desired === "running") return true;
  const status = state.taskStatus.get(task.id);
  return task.desired === "shutdown" && status !== undefined && !hasTerminated(status);
}

/** The minimum task lease. A shorter lease would stop tasks whenever a standby coordinator takes over. */
export const MIN_TASK_LEASE_MS = 20_000;
/** The maximum task lease. A longer lease would delay the replacement of a dead node's tasks too much. */
export const MAX_TASK_LEASE_MS = 3_600_000;
/** The maximum failover delay: one week. */
export const MAX_REPLACE_AFTER_MS = 7 * 86_400_000;

/** The maximum drift rate of one clock. Two clocks can differ by twice this rate. */
const CLOCK_RATE_ERROR = 1 / 500;
/** Safety margin for an engine or watchdog that stops a task late. */
const KILL_MARGIN_MS = 2_000;

/** Returns the duration of the task lease, or undefined if the template has no task lease. */
export function taskLeaseMs({ onLeaseLost, leaseMs }: TaskTemplate): number | undefined {
  return onLeaseLost === "stop" ? (leaseMs ?? DEFAULT_TASK_LEASE_MS) : undefined;
}

/**
 * Returns how long a node must be unresponsive before its tasks of this template have certainly stopped. Returns
 * undefined if the template has no task lease.
 */
export function safeReplacementDelayMs(template: TaskTemplate): number | undefined {
  const leaseMs = taskLeaseMs(template);
  if (leaseMs === undefined) return undefined;
  return (leaseMs + template.container.stopGraceMs) * (1 + 2 * CLOCK_RATE_ERROR) + KILL_MARGIN_MS;
}

/** Whether the task's node does not start it, as if its volume is gone or superseded. */
export function isKeptFromStarting(status: TaskStatus | undefined): boolean {
  return status?.state === "rejected" || status?.dataObstacle !== undefined;
}

// Facts about one task: its name, whether it is healthy, has failed, has ended or still uses resources. Planner, API and sessions ask here,
// so they agree. Tasks that must never run twice have a lease of their own (`x-davit.on_lease_lost: stop`). The time after which such a
// task has certainly stopped follows Gray and Cheriton (1989), for clocks whose rates differ by a bounded error. Pure.

import { DEFAULT_OWN_LEASE_MS } from "../model/lease.ts";
import type { Service, ServiceVersion, Task, TaskState, TaskStatus } from "../model/records.ts";
import type { TaskTemplate } from "../model/service-spec.ts";
import { type State, versionKey, type World } from "../model/world.ts";
import { engineCondition, isLost } from "./nodes.ts";

/** The template of a task's version. */
export function templateOf(state: State, task: Task): TaskTemplate | undefined {
  return state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec.template;
}

/** It must never run twice: its node stops it when its lease ends. */
export function hasOwnLease({ state }: World, task: Task): boolean {
  return templateOf(state, task)?.onLeaseLost === "stop";
}

/** After this many milliseconds of silence the task has stopped on its node; 0 without a lease of its own. */
export function goneAfter({ state }: World, task: Task): number {
  const template = templateOf(state, task);
  return template === undefined ? 0 : (goneAfterMs(template) ?? 0);
}

/** Its container waits for the coordinator. One that follows another task of its node may run at any time. */
export function isOnlyPrepared({ onlyPrepare, startsAfter }: Task): boolean {
  return onlyPrepare === true && startsAfter === undefined;
}

/** Its node is lost, so its last status may be wrong. A stranded task counts too: its node can do as little for it. */
export function isOnLostNode(world: World, task: Task): boolean {
  return task.nodeId !== undefined && (isLost(world, task.nodeId) || isStranded(world, task));
}

/**
 * It does not work, and its connected node cannot start it, because the container engine does not answer. A task whose container still works
 * is not stranded. Neither is one that must never run twice: it waits for the engine.
 */
export function isStranded(world: World, task: Task): boolean {
  const { nodeId } = task;
  if (nodeId === undefined || engineCondition(world.state, nodeId) === undefined || isLost(world, nodeId)) return false;
  const status = world.state.taskStatus.get(task.id);
  if (isEnded(status) || hasOwnLease(world, task)) return false;
  return status?.state !== "running" || status.outage !== undefined;
}

/** The state for people. A task whose process is gone stays `running` in its status until the engine tells how it ended. */
export function shownState({ desired }: Task, { state, outage }: TaskStatus): TaskState {
  if (state !== "running" || outage !== "exited") return state;
  return desired === "running" ? "failed" : "shutdown";
}

/** Its node's host is shutting down. */
export function isOnLeavingNode({ leaving }: World, { nodeId }: Task): boolean {
  return nodeId !== undefined && leaving?.has(nodeId) === true;
}

/** Its node was removed or confirmed dead: the task will not come back. */
export function isOnDeadNode(world: World, task: Task): boolean {
  if (task.nodeId === undefined) return false;
  const node = world.state.node.get(task.nodeId);
  return node === undefined || node.confirmedDeadAtMs !== undefined;
}

/**
 * It runs, its node is not lost, and its agent reports it as healthy. The agent knows all health checks: davit's, the image's, or just the
 * time that it has run. Times of two machines are not compared.
 */
export function isHealthy(world: World, task: Task): boolean {
  const status = world.state.taskStatus.get(task.id);
  return (
    task.desired === "running" && status?.state === "running" && status.healthy === true && !isOnLostNode(world, task)
  );
}

/** An attempt of it failed, even if a later one works. Ends caused by the host or the engine are no failures. */
export function hasFailed(status: TaskStatus | undefined): boolean {
  return (status?.state === "running" && status.healthy === false) || failedAttempts(status) > 0;
}

/** Whether the reason of a task says that its node cannot get the image. Agents report this only as text. */
export function isImageFailure(reason: string): boolean {
  return reason.startsWith("image ");
}

/** It ended successfully, and its restart policy does not start it again. */
export function isFinished(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  if (status?.exhausted !== true) return false;
  const condition = templateOf(state, task)?.restart.condition;
  return status.state === "complete" && condition !== "any";
}

/** Its restart policy allows no further attempt on this node, and it did not end as intended. */
export function isUsedUp(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  if (status?.exhausted !== true || isFinished(state, task)) return false;
  return templateOf(state, task)?.restart.condition !== "none";
}

/** Its agent has not yet confirmed the new limits of a running container. */
export function isResizing(state: State, task: Task): boolean {
  return task.resize !== undefined && state.taskStatus.get(task.id)?.limitsOf !== task.specVersion;
}

/** The engine rejected the new limits, so the task is still outdated. */
export function isResizeRefused(state: State, task: Task): boolean {
  return task.resize !== undefined && state.taskStatus.get(task.id)?.unresizedTo === task.specVersion;
}

/** It runs what its service should run: the same template, and it was not forced to restart since. */
export function isCurrent(state: State, service: Service, version: ServiceVersion, task: Task): boolean {
  if (task.force < service.force || isResizeRefused(state, task)) return false;
  if (task.specVersion === version.version) return true;
  return state.serviceVersion.get(versionKey(service.id, task.specVersion))?.templateHash === version.templateHash;
}

/** Whether a task has failed since its limits were changed. */
export function hasFailedSince(task: Task, status: TaskStatus | undefined): boolean {
  if (task.resize === undefined || status === undefined) return false;
  return (status.state === "running" && status.healthy === false) || failedAttempts(status) > task.resize.failures;
}

/** Its container has ended and will not be started again. */
export function isEnded(status: TaskStatus | undefined): boolean {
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

/** Whether a task has released its resources. A silent node still counts as using them. */
export function isOver(state: State, task: Task): boolean {
  return task.desired !== "running" && isEnded(state.taskStatus.get(task.id));
}

/** The number of failed attempts, without those that the host or the engine ended. */
export function failedAttempts(status: TaskStatus | undefined): number {
  if (status === undefined) return 0;
  const hasEnded = status.state === "failed" || status.state === "rejected";
  return Math.max(0, (hasEnded ? status.attempt : status.attempt - 1) - (status.interrupted ?? 0));
}

/** The name of a task's service, also after the service was removed. */
export function serviceNameOf({ serviceId, specVersion }: Task, state: State): string {
  const version = state.serviceVersion.get(versionKey(serviceId, specVersion));
  return state.service.get(serviceId)?.name ?? version?.spec.name ?? serviceId;
}

/** The displayed name of a task: "shop_web.2", "shop_api.n1". */
export function taskName(task: Task, state: State): string {
  const service = serviceNameOf(task, state);
  const nodeId = task.onlyNode ?? task.nodeId;
  const node = nodeId === undefined ? undefined : state.node.get(nodeId);
  const run = task.run === undefined ? "" : `.run-${task.run}`;
  return `${service}${run}.${task.slot === 0 ? (node?.name ?? nodeId ?? "?") : task.slot}`;
}

/** Whether a task should run or has not ended yet. All others are history. */
export function isPresent(state: State, task: Task): boolean {
  if (task.desired === "running") return true;
  const status = state.taskStatus.get(task.id);
  return task.desired === "shutdown" && status !== undefined && !isEnded(status);
}

/** A shorter lease would stop tasks whenever a node reconnects. */
export const MIN_OWN_LEASE_MS = 10_000;
/** A longer lease would delay the replacement of a dead node's tasks too much. */
export const MAX_OWN_LEASE_MS = 3_600_000;
/** The longest failover delay: one week. */
export const MAX_REPLACE_AFTER_MS = 7 * 86_400_000;

/** The largest rate error of one clock; two clocks can differ by twice that. */
const CLOCK_RATE_ERROR = 1 / 500;
/** How late the engine or the watchdog may stop a task. */
const KILL_SLACK_MS = 2_000;

/** The lease of tasks that must never run twice; undefined for others. */
export function ownLeaseMs({ onLeaseLost, leaseMs }: TaskTemplate): number | undefined {
  return onLeaseLost === "stop" ? (leaseMs ?? DEFAULT_OWN_LEASE_MS) : undefined;
}

/** After this many milliseconds without a heartbeat, no task of this template runs on the node; undefined without a lease. */
export function goneAfterMs(template: TaskTemplate): number | undefined {
  const leaseMs = ownLeaseMs(template);
  if (leaseMs === undefined) return undefined;
  return (leaseMs + template.container.stopGraceMs) * (1 + 2 * CLOCK_RATE_ERROR) + KILL_SLACK_MS;
}

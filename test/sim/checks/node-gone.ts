// Decides whether a node or task counts as gone, for the checks of plans and moves.

import type { NodeId } from "#core/base/ids.ts";
import type { Task } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import { specOf } from "./slot-facts.ts";

/**
 * Whether the coordinator sees the node as removed, dead or lost. `state` includes the changes of the current commit so
 * far.
 */
export function isNodeGone(coordinating: RunningCoordinator | undefined, state: State, id: NodeId): boolean {
  const node = state.node.get(id);
  if (node === undefined || node.confirmedDeadAtMs !== undefined) return true;
  const presence = coordinating?.coordinator.worldOf(state).presence.get(id);
  if (presence === "ready") return false;
  return presence === "lost" || state.nodeStatus.get(id)?.lastSeenAtMs !== undefined;
}

/** Whether the node is an edge node that the coordinator does not see as ready. Rollouts and stops do not wait for it. */
export function isEdgeNodeOffline(
  coordinating: RunningCoordinator | undefined,
  state: State,
  id: NodeId | undefined,
): boolean {
  if (id === undefined || state.node.get(id)?.edge === undefined) return false;
  return coordinating?.coordinator.worldOf(state).presence.get(id) !== "ready";
}

/** Whether the node is an edge node in another site than the task. */
export function isInOtherSite(state: State, id: NodeId, task: Task): boolean {
  const site = state.node.get(id)?.edge?.site;
  return site !== undefined && site !== state.node.get(task.nodeId ?? "")?.edge?.site;
}

/**
 * Whether every node that the task's stop must wait for has removed it from its routes. The stop may not come earlier
 * without a timeout (S15), and not later (E3).
 */
export function isOutOfAllRoutes(coordinating: RunningCoordinator | undefined, state: State, task: Task): boolean {
  const { deregistration } = task;
  if (deregistration === undefined) return false;
  const { appliedGenerations: progress, presence, connecting } = coordinating?.coordinator.worldOf(state) ?? {};
  return [...state.node.values()].every(
    ({ id }) =>
      isNodeGone(coordinating, state, id) ||
      isEdgeNodeOffline(coordinating, state, id) ||
      isInOtherSite(state, id, task) ||
      // Held requests do not wait for a silent node.
      (task.beginsGap === true && presence?.get(id) === "silent" && connecting?.has(id) !== true) ||
      (progress?.get(id)?.routesApplied ?? 0) >= deregistration.routesGeneration,
  );
}

/** Whether the node has reported that its engine does not respond. */
export function isEngineDown(state: State, id: NodeId | undefined): boolean {
  return state.nodeStatus.get(id ?? "")?.conditions?.engine !== undefined;
}

/** Whether the task's node is gone, or its engine is down and the task is not reported as working. */
export function isTaskGone(coordinating: RunningCoordinator | undefined, state: State, task: Task): boolean {
  return task.nodeId !== undefined && (isNodeGone(coordinating, state, task.nodeId) || isDownWithEngine(state, task));
}

/**
 * Whether the task is down because its engine is. A task that must never run twice does not count: it waits for its
 * engine.
 */
export function isDownWithEngine(state: State, task: Task): boolean {
  if (!isEngineDown(state, task.nodeId) || specOf(state, task)?.template.onLeaseLost === "stop") return false;
  const status = state.taskStatus.get(task.id);
  if (status?.exhausted === true) return false;
  return status?.state !== "running" || status.outage !== undefined;
}

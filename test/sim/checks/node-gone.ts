// Whether a node is gone, for the checks of plans and moves.

import type { NodeId } from "../../../src/core/model/ids.ts";
import type { Task } from "../../../src/core/model/records.ts";
import type { State } from "../../../src/core/model/world.ts";
import type { Coordinating } from "../world/coordinator-machine.ts";
import { specOf } from "./slot-facts.ts";

/** Whether a node is gone as far as its coordinator may know in the middle of a commit: `state` is that commit's so far. */
export function isNodeGone(coordinating: Coordinating | undefined, state: State, id: NodeId): boolean {
  const node = state.node.get(id);
  if (node === undefined || node.confirmedDeadAtMs !== undefined) return true;
  const presence = coordinating?.coordinator.worldOf(state).presence.get(id);
  if (presence === "ready") return false;
  return presence === "lost" || state.nodeStatus.get(id)?.unseenSinceMs !== undefined;
}

/** Whether the node has reported that its engine does not answer. */
export function isEngineDown(state: State, id: NodeId | undefined): boolean {
  return state.nodeStatus.get(id ?? "")?.conditions?.engine !== undefined;
}

/** Whether the task's node is gone, or has no engine and has not reported the task as working. */
export function isTaskGone(coordinating: Coordinating | undefined, state: State, task: Task): boolean {
  return task.nodeId !== undefined && (isNodeGone(coordinating, state, task.nodeId) || isDownWithEngine(state, task));
}

/** A task that must never run twice waits for its engine. */
export function isDownWithEngine(state: State, task: Task): boolean {
  if (!isEngineDown(state, task.nodeId) || specOf(state, task)?.template.onLeaseLost === "stop") return false;
  const status = state.taskStatus.get(task.id);
  if (status?.exhausted === true) return false;
  return status?.state !== "running" || status.outage !== undefined;
}

// Says what a drain waits for, and which coordinator stays on the node. Pure.

import type { StandbyView } from "#contract/cluster/standby.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { formatTaskState } from "../../render/tasks.ts";

export const MAX_LISTED_TASKS = 8;

/** Why a task is still on the node. `siblings` are the tasks of its service. Undefined while nothing is in its way. */
export function waitReasonOf(task: TaskView, siblings: readonly TaskView[]): string | undefined {
  if (task.unseenSince !== undefined || task.nodeSilent === true) return `${task.node} does not answer`;
  const next = siblings.find(
    ({ name, nodeId, desired }) => name === task.name && nodeId !== task.nodeId && desired === "running",
  );
  if (task.desired !== "running" || next === undefined || next.healthy === true)
    return task.reason || (task.run !== undefined && task.desired === "running" ? "its job has not ended" : undefined);
  const state = formatTaskState(next);
  const reason = next.reason || next.lastFailure?.reason || (state === "running" ? "not healthy yet" : state);
  return `its replacement${next.node === undefined ? "" : ` on ${next.node}`}: ${reason}`;
}

export function renderRemainingTasks(node: string, remaining: readonly TaskView[]): string {
  if (remaining.length === 0) return `${node}: its services are starting on other nodes with their files`;
  const names = remaining.slice(0, MAX_LISTED_TASKS).map((task) => task.name);
  const ellipsis = remaining.length > MAX_LISTED_TASKS ? ", …" : "";
  return `${node}: ${remaining.length} ${remaining.length === 1 ? "task" : "tasks"} left: ${names.join(", ")}${ellipsis}`;
}

export function coordinatorRoleOf(node: string, { primary, standby }: StandbyView): "primary" | "standby" | undefined {
  if (node === standby) return "standby";
  return node === primary && standby !== undefined ? "primary" : undefined;
}

/** `successor` is the node that gets the data, if the user has named one. */
export function describeCoordinator(
  node: string,
  pair: StandbyView,
  successor: string | undefined,
): string | undefined {
  const role = coordinatorRoleOf(node, pair);
  if (role === undefined) return undefined;
  const next = successor === undefined || coordinatorRoleOf(successor, pair) !== undefined ? "NODE" : successor;
  const first = role === "primary" ? "`davit standby switch`, " : "";
  return `${node} has the ${role} coordinator, which a drain does not move. Before you retire the host, run ${first}\`davit standby rm ${node}\` and \`davit standby add ${next}\``;
}

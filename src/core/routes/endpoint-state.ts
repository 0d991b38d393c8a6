// Decides which tasks are endpoints of their service, and the state of each: "in" (gets new connections), "waiting"
// (not ready) or "out" (draining). It uses committed records only. Pure.

import type { NodeId } from "../base/ids.ts";
import { isStoredAsLost } from "../facts/nodes/nodes.ts";
import { hasReleasedResources, hasTerminated } from "../facts/services/tasks.ts";
import type { EndpointState, ServiceRoutes } from "../model/network/routes.ts";
import type { Task } from "../model/records.ts";
import type { State } from "../model/world.ts";

/** Whether the routes must list the task: it has an address, its node was not removed, and its container may exist. */
export function isEndpoint(
  state: State,
  task: Task,
): task is Task & { readonly nodeId: NodeId; readonly address: string } {
  const { nodeId, address } = task;
  return nodeId !== undefined && address !== undefined && state.node.has(nodeId) && !hasReleasedResources(state, task);
}

/**
 * Returns the state of each endpoint of a service. If no endpoint is ready, those that were last reported as ready stay
 * in use. The reason is that a lost node may merely be disconnected from the coordinator, and its containers may still
 * work. Nodes skip endpoints that they detect as dead.
 */
export function endpointStatesOf(state: State, tasks: readonly Task[], isJob: boolean): readonly EndpointState[] {
  const endpointStates = tasks.map((task) => endpointStateOf(state, task, isJob));
  if (tasks.some(({ weight }, index) => endpointStates[index] === "in" && weight > 0)) return endpointStates;
  return endpointStates.map((endpointState, index) => {
    const task = tasks[index];
    return endpointState === "waiting" && task !== undefined && wasReady(state, task) ? "in" : endpointState;
  });
}

/**
 * Whether a task on a lost node has been replaced. A dead host sends no reset, so its clients would wait for a quarter
 * of an hour. An edge site may be working without its link, so its tasks are left alone.
 */
export function isAbandoned(state: State, { nodeId, desired }: Task): boolean {
  if (nodeId === undefined || desired === "running") return false;
  return isStoredAsLost(state, nodeId) && state.node.get(nodeId)?.edge === undefined;
}

/** Returns what the endpoints cannot tell a starting node: whether it is worth waiting for a service with these tasks. */
export function absenceOf(state: State, tasks: readonly Task[]): ServiceRoutes["absence"] {
  const wanted = tasks.filter(({ desired }) => desired === "running");
  const live = wanted.filter(({ id }) => !hasTerminated(state.taskStatus.get(id)));
  if (wanted.length === 0 || live.some(({ nodeId }) => nodeId !== undefined && !isStoredAsLost(state, nodeId)))
    return undefined;
  if (live.length === 0) return "ended";
  return live.some(({ waitsFor }) => waitsFor !== undefined) ? "queued" : "lost";
}

/**
 * Returns the state of one endpoint. Tasks of jobs are members of their networks but get no connections.
 * `deregistration` is set once a planned stop has begun. `isLastServing` keeps a stopping task in use, because no other
 * task can serve requests.
 */
function endpointStateOf(state: State, task: Task, isJob: boolean): EndpointState {
  const isStopping = task.desired !== "running" || task.deregistration !== undefined;
  if (isJob || (isStopping && task.isLastServing !== true)) return "out";
  if (task.nodeId === undefined || isStoredAsLost(state, task.nodeId)) return "waiting";
  return wasReady(state, task) ? "in" : "waiting";
}

/** Whether the task was ready according to its agent's last report. */
function wasReady(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  return status?.state === "running" && status.healthy === true;
}

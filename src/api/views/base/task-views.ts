// Builds the API's views of tasks. A view combines the task's assignment with the status that its agent reported.

import type { TaskView } from "#contract/services/tasks.ts";
import { compareText } from "#core/base/compare.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { engineDownCondition, isLost, nodesWithOutdatedRoutes } from "#core/facts/nodes/nodes.ts";
import {
  failureCauseOf,
  hasTerminated,
  isTaskUpToDate,
  isUnreachableWithoutFailover,
  displayStateOf,
  taskName,
} from "#core/facts/services/tasks.ts";
import { isAsleepWithStack } from "#core/facts/stacks/sleeping-stacks.ts";
import type { Node, Task, TaskState, TaskStatus } from "#core/model/records.ts";
import { versionKey, type World } from "#core/model/world.ts";
import { toIsoTime } from "./view-helpers.ts";

/** Builds the view of one task. */
export function taskView(world: World, task: Task): TaskView {
  const { state } = world;
  const service = state.service.get(task.serviceId);
  const spec = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
  const current = service && state.serviceVersion.get(versionKey(service.id, service.version));
  const status = state.taskStatus.get(task.id);
  const nodeId = task.nodeId ?? task.boundNodeId;
  const lastSeenAtMs = task.nodeId === undefined ? undefined : state.nodeStatus.get(task.nodeId)?.lastSeenAtMs;
  return {
    id: task.id,
    name: taskName(task, state),
    serviceId: task.serviceId,
    service: service?.name ?? spec?.name ?? task.serviceId,
    ...optionalField("stack", service?.stack ?? spec?.stack),
    slot: task.slot,
    ...optionalField("run", task.run),
    specVersion: task.specVersion,
    ...(service === undefined || current === undefined || isTaskUpToDate(state, service, current, task)
      ? {}
      : { isOutdated: true as const }),
    image: spec?.template.container.image ?? "",
    desired: task.desired,
    desiredReason: task.desiredReason,
    state: taskStateOf(task, status),
    stateAt: toIsoTime(status?.stateAtMs ?? task.assignedAtMs ?? task.createdAtMs),
    attempt: status?.attempt ?? 0,
    reason: reasonFor(world, task, status),
    ...optionalField("failureCause", failureCauseOf(status)),
    ...optionalField("lastFailure", lastFailureOf(status)),
    ...(task.desired === "running" && task.deregistration !== undefined ? { isDeregistering: true as const } : {}),
    ...(status?.exhausted === true ? { isExhausted: true as const } : {}),
    ...(isUnreachableWithoutFailover(world, task)
      ? { nodeSilent: true as const }
      : optionalField("healthy", healthOf(status))),
    ...(isAsleepWithStack(world, task) && { stackAsleep: true as const }),
    ...optionalField("exitCode", status?.exitCode),
    ...optionalField("nodeId", nodeId),
    ...optionalField("node", nodeId === undefined ? undefined : state.node.get(nodeId)?.name),
    ...optionalField("unseenSince", lastSeenAtMs === undefined ? undefined : toIsoTime(lastSeenAtMs)),
    ...optionalField("address", task.address),
    hostPorts: task.hostPorts,
    ...optionalField("generic", task.generic),
    volumes: task.volumes,
    weight: task.weight,
    ...optionalField("containerId", status?.containerId),
    ...optionalField("lastOutput", status?.lastOutput),
    ...optionalField("probeAnswer", status?.probeAnswer),
    createdAt: toIsoTime(task.createdAtMs),
  };
}

function lastFailureOf(status: TaskStatus | undefined): TaskView["lastFailure"] {
  const { reason = "", lastOutput } = status?.failureHistory ?? {};
  return reason === "" ? undefined : { reason, ...optionalField("lastOutput", lastOutput) };
}

/** A health check that failed while Docker was not responding also makes the task unhealthy. */
function healthOf(status: TaskStatus | undefined): boolean | undefined {
  return status?.state === "running" && status.outage === "unhealthy" ? false : status?.healthy;
}

/** Until its agent reports a status, a task is pending or assigned. */
function taskStateOf(task: Task, status: TaskStatus | undefined): TaskState {
  if (status !== undefined) return displayStateOf(task, status);
  return task.nodeId === undefined ? "pending" : "assigned";
}

/**
 * Explains the task's current state. `deregistration` is set while the task is being removed from load balancing before
 * it stops.
 */
function reasonFor(world: World, task: Task, status: TaskStatus | undefined): string {
  if (task.waitReason !== undefined) return task.waitReason;
  if (task.nodeId !== undefined && isLost(world, task.nodeId)) {
    const node = world.state.node.get(task.nodeId);
    if (node === undefined) return "its node was removed";
    return node.confirmedDeadAtMs === undefined ? `${node.name} is lost` : `${node.name} is confirmed dead`;
  }
  if (isUnreachableWithoutFailover(world, task))
    return `${world.state.node.get(task.nodeId ?? "")?.name} is silent, and failover is suspended`;
  if (task.desired === "running" && task.deregistration !== undefined) {
    const laggingNodes = nodesWithOutdatedRoutes(world, task.deregistration.routesGeneration, [task]);
    if (laggingNodes.length > 0)
      return `stops once it is removed from load balancing on ${laggingNodes.map((node) => describeLaggingNode(world, node)).join(", ")}`;
  }
  const reason = status?.reason ?? "";
  const engineProblem = hasTerminated(status) ? undefined : engineDownCondition(world.state, task.nodeId);
  if (engineProblem === undefined) return reason;
  const engineReason = `${engineProblem.reason} on ${world.state.node.get(task.nodeId ?? "")?.name}`;
  return reason === "" ? engineReason : `${engineReason}; ${reason}`;
}

/** Formats a node's name with its network error, if any: "n2 (firewall: nft is not installed)". */
function describeLaggingNode({ state }: World, { id, name }: Node): string {
  const networkError = state.nodeStatus.get(id)?.networkError;
  return networkError === undefined ? name : `${name} (${networkError})`;
}

/** Orders tasks by service, then slot or node, with the newest first within a slot. */
export function compareTasks(a: TaskView, b: TaskView): number {
  return (
    compareText(a.service, b.service) ||
    a.slot - b.slot ||
    compareText(a.node ?? "", b.node ?? "") ||
    compareText(b.createdAt, a.createdAt) ||
    compareText(a.id, b.id)
  );
}

// Answers questions about stacks that sleep as a whole (the top-level `x-davit.idle`): which services belong to one, and
// which nodes could run all of them. Their agent decides when they sleep, and only reports it. Pure.

import type { NodeId, ServiceId } from "../../base/ids.ts";
import { nodeSupports } from "../../model/features.ts";
import type { Node, Service, Task } from "../../model/records.ts";
import type { State, World } from "../../model/world.ts";
import { renderConstraint, supportsAnyPlatform } from "../nodes/constraint.ts";
import { findUnmetConstraint } from "../nodes/node-constraints.ts";
import { currentVersion } from "../services/current-version.ts";
import { type Member, membersOf } from "./companions.ts";

/** Returns the services that sleep together, by the name of their stack. Those that have left its file do not count. */
export function sleepingMembersOf(state: State, members = membersOf(state)): ReadonlyMap<string, readonly Member[]> {
  const sleeping = members.filter(
    ({ service, spec }) => spec.template.sleepsWithStack && service.leaving === undefined,
  );
  return Map.groupBy(sleeping, ({ service }) => service.stack ?? "");
}

/** Returns these services, and those that must be on their node because they sleep with one of them. */
export function withSleepingStacks(state: State, services: readonly Service[]): readonly Service[] {
  const stacks = [...sleepingMembersOf(state).values()].map((members) => members.map(({ service }) => service));
  const joined = stacks.filter((stack) => stack.some((service) => services.includes(service)));
  return [...new Set([...services, ...joined.flat()])];
}

/** Whether the task is frozen with its stack. A node that does not answer may have woken it since its last report. */
export function isAsleepWithStack({ state, presence }: World, task: Task): boolean {
  const { id, nodeId, serviceId, desired } = task;
  const stacks = state.nodeStatus.get(nodeId ?? "")?.sleepingStacks;
  if (stacks === undefined || nodeId === undefined || presence.get(nodeId) !== "ready") return false;
  const isRunning = desired === "running" && state.taskStatus.get(id)?.state === "running";
  return isRunning && stacks.includes(state.service.get(serviceId)?.stack ?? "");
}

/**
 * Returns, by node, the services that sleep with their stack and have a task there. Connections are waiting for
 * `serviceIds` on another node, and only the stack's own node can start it ahead of the others.
 */
export function requestsByNode(
  state: State,
  serviceIds: readonly ServiceId[],
): ReadonlyMap<NodeId, readonly ServiceId[]> {
  const sleeping = serviceIds.filter((id) => {
    const service = state.service.get(id);
    return service !== undefined && currentVersion(state, service).spec.template.sleepsWithStack === true;
  });
  const requests = new Map<NodeId, readonly ServiceId[]>();
  if (sleeping.length === 0) return requests;
  for (const { nodeId, serviceId, desired } of state.task.values())
    if (nodeId !== undefined && desired === "running" && sleeping.includes(serviceId))
      requests.set(nodeId, [...new Set([...(requests.get(nodeId) ?? []), serviceId])]);
  return requests;
}

/** Returns the first thing that the stack needs and the node lacks, such as "node.labels.disk == ssd for shop_db". */
export function unmetStackNeed(state: State, members: readonly Member[], node: Node): string | undefined {
  const status = state.nodeStatus.get(node.id);
  for (const { spec } of members) {
    const { placement } = spec.template;
    const constraint = findUnmetConstraint(placement, node, status);
    if (constraint !== undefined) return `${renderConstraint(constraint)} for ${spec.name}`;
    if (!supportsAnyPlatform(placement.platforms, status))
      return `${placement.platforms.join(" or ")} for ${spec.name}`;
  }
  const isTooOld = status !== undefined && !nodeSupports(state, node.id, "sleepingStacks");
  return isTooOld ? "a newer agent (`davit upgrade`)" : undefined;
}

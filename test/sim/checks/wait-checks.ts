// Checks invariant L6: a waiting task is placed soon after a node has room for it, even during faults. The check does
// not use the planner's filters, so it covers only tasks that need nothing but CPUs and labels.

import { leaseMsOf } from "#core/facts/nodes/sites.ts";
import { hasTerminated } from "#core/facts/services/tasks.ts";
import type { Node, NodeStatus, Task } from "#core/model/records.ts";
import type { TaskTemplate } from "#core/model/services/service-spec.ts";
import { type State, versionKey } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import type { DeadlineRule } from "./deadline-check.ts";
import { isEngineDown } from "./node-gone.ts";

/** Six seconds for other nodes to connect, a plan, a commit, and a stall in between. */
const PLACED_WITHIN_MS = 15_000;

export const NEEDLESS_WAIT_RULE: DeadlineRule = {
  check: "L6 placed in time",
  withinMs: PLACED_WITHIN_MS,
  find: ({ queue: { state }, coordinator }) => {
    const { shuttingDown } = coordinator.worldOf(state);
    const isReady = ({ id }: Node): boolean => coordinator.isReady(id) && shuttingDown?.has(id) !== true;
    return new Map(
      [...state.task.values()].flatMap((task) => {
        const sentence = needlessWait(state, task, isReady);
        return sentence === undefined ? [] : [[task.id, sentence]];
      }),
    );
  },
};

/**
 * Returns a message that names a node which could run the waiting task. Returns undefined if there is none, or if the
 * task waits for something else.
 */
export function needlessWait(state: State, task: Task, isReady: (node: Node) => boolean): string | undefined {
  if (task.desired !== "running" || task.deregistration !== undefined || task.nodeId !== undefined) return undefined;
  const spec = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec;
  const reason = task.waitReason ?? "";
  // these tasks wait for another task or for a dependency, not for room
  if (spec === undefined || task.waitsFor !== undefined) return undefined;
  const { ports, placement, container } = spec.template;
  if (ports.length > 0 || placement.maxPerNode > 0 || container.mounts.length > 0) return undefined;
  const taker = [...state.node.values()].find(
    (node) =>
      (task.boundNodeId ?? node.id) === node.id &&
      node.availability === "active" &&
      isReady(node) &&
      !isEngineDown(state, node.id) &&
      hasRoomFor(state, node, spec.template),
  );
  return taker && `a task of ${spec.name} waits (${reason}), and ${taker.name} has room for it`;
}

function hasRoomFor(state: State, node: Node, template: TaskTemplate): boolean {
  const { cpus } = template.resources.reservations;
  const taken = [...state.task.values()]
    .filter((task) => task.nodeId === node.id && !hasTerminated(state.taskStatus.get(task.id)))
    .reduce((sum, task) => sum + cpusOf(state, task), 0);
  return (
    node.confirmedDeadAtMs === undefined &&
    meetsConstraints(node, template) &&
    (template.onLeaseLost === "keep" || hasWorkingWatchdog(state.nodeStatus.get(node.id))) &&
    (template.leaseMs ?? Infinity) >= leaseMsOf(node) &&
    // Generic resources have their own check, and a user must add them first.
    Object.keys(template.resources.reservations.generic).length === 0 &&
    taken + cpus <= (state.nodeStatus.get(node.id)?.resources.cpus ?? 0)
  );
}

function hasWorkingWatchdog(status: NodeStatus | undefined): boolean {
  return (
    status?.protocol === PROTOCOL_VERSION && status.watchdog !== undefined && status.watchdog.problem === undefined
  );
}

/** Returns the task's reserved CPUs. During a resize this is the larger of the old and new value. */
function cpusOf(state: State, { serviceId, specVersion, resize }: Task): number {
  const cpusIn = (version: number): number =>
    state.serviceVersion.get(versionKey(serviceId, version))?.spec.template.resources.reservations.cpus ?? 0;
  return Math.max(cpusIn(specVersion), resize === undefined ? 0 : cpusIn(resize.fromVersion));
}

export function meetsConstraints(node: Node, template: TaskTemplate): boolean {
  const { constraints } = template.placement;
  if (node.edge !== undefined && constraints.every(({ attribute }) => attribute.startsWith("node.labels.")))
    return false;
  return constraints.every(
    ({ attribute, operator, value }) =>
      (value === "*" || attributeOf(node, attribute) === value) === (operator === "=="),
  );
}

function attributeOf({ name, edge, labels }: Node, attribute: string): string | undefined {
  if (attribute === "node.hostname") return name;
  if (attribute === "node.site") return edge?.site ?? "main";
  return attribute === "node.edge" ? String(edge !== undefined) : labels[attribute.replace("node.labels.", "")];
}

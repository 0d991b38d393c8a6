// Checks invariant L1 during faults: soon after a working coordinator detects a lost node, each of its tasks has a
// replacement, placed or waiting.

import type { Node, Service, Task } from "#core/model/records.ts";
import { desiredReplicas } from "#core/model/scale.ts";
import { versionKey, type World } from "#core/model/world.ts";
import type { DeadlineRule } from "./deadline-check.ts";
import { isDownWithEngine } from "./node-gone.ts";
import { isFinished } from "./slot-facts.ts";
import { needlessWait } from "./wait-checks.ts";

/** Time for a plan, a commit, and a stall in between. */
const REPLACED_WITHIN_MS = 10_000;

export const LOST_NODE_RULE: DeadlineRule = {
  check: "L1 lost node",
  withinMs: REPLACED_WITHIN_MS,
  find: ({ queue, coordinator }) =>
    unreplacedSlots(
      coordinator.worldOf(queue.state),
      "is lost",
      (world, task) => task.nodeId !== undefined && world.presence.get(task.nodeId) === "lost" && mayLeave(world, task),
    ),
};

/** A task must leave a lost edge node only if it fits on a node of the main site. */
function mayLeave({ state, presence, shuttingDown }: World, { nodeId, ...task }: Task): boolean {
  if (state.node.get(nodeId ?? "")?.edge === undefined) return true;
  const isReady = ({ id, edge }: Node): boolean =>
    edge === undefined && presence.get(id) === "ready" && shuttingDown?.has(id) !== true;
  const specVersion = state.service.get(task.serviceId)?.version ?? 0;
  return [task, { ...task, specVersion }].every((one) => needlessWait(state, one, isReady) !== undefined);
}

/**
 * The same rule for tasks that are down on a connected node whose engine is down. They first wait 10 s for the engine.
 */
export const ENGINE_DOWN_RULE: DeadlineRule = {
  check: "L1 engine down",
  withinMs: REPLACED_WITHIN_MS + 10_000,
  find: ({ queue, coordinator }) =>
    unreplacedSlots(coordinator.worldOf(queue.state), "has no engine", ({ state }, task) =>
      isDownWithEngine(state, task),
    ),
};

function unreplacedSlots(
  world: World,
  why: string,
  isDown: (world: World, task: Task) => boolean,
): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  if (world.failoverSuspended) return found;
  const live = world.state.task
    .values()
    .filter(({ desired, deregistration }) => desired === "running" && deregistration === undefined);
  for (const [key, tasks] of Map.groupBy(live, ({ serviceId, slot }) => `${serviceId}/${slot}`)) {
    const [task] = tasks;
    const service = task === undefined ? undefined : world.state.service.get(task.serviceId);
    if (task === undefined || service === undefined || task.slot > (desiredReplicas(service) ?? -1)) continue;
    if (tasks.every((one) => isDown(world, one) && isReplaceable(world, service, one)))
      found.set(
        `${key}/${tasks.map((one) => `${one.id} ${outageOf(world, one)}`).join()}`,
        `${service.name}.${task.slot} ran on a node that ${why}, and nothing takes its place`,
      );
  }
  return found;
}

/** Tells one outage of a task's node from the next, because the node may have recovered between two polls. */
function outageOf({ state }: World, { nodeId }: Task): string {
  const status = state.nodeStatus.get(nodeId ?? "");
  return `${status?.lastSeenAtMs} ${status?.conditions?.engine?.sinceMs}`;
}

/** Whether the task can be replaced without delay: it has no local data, no task lease and no failover delay. */
function isReplaceable({ state }: World, service: Service, task: Task): boolean {
  if (isFinished(state, task)) return false;
  const wanted = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
  const own = state.serviceVersion.get(versionKey(service.id, task.specVersion))?.spec;
  return wanted?.replaceAfterMs === undefined && own?.template.onLeaseLost !== "stop" && task.volumes.length === 0;
}

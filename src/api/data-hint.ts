// Builds the hint for a task that cannot run because the node with its volume's data is unavailable. The task cannot
// move to another node, so the usual hints about placement and lost nodes would mislead. Pure.

import { engineCondition } from "../core/facts/nodes.ts";
import { templateOf } from "../core/facts/tasks.ts";
import type { NodeId } from "../core/model/ids.ts";
import type { Node, Service, Task } from "../core/model/records.ts";
import type { World } from "../core/model/world.ts";
import { volumeNames } from "../core/place/placement-request.ts";

/** Returns the hint for the volumes that a task mounts. */
export function taskDataHint(world: World, task: Task | undefined): string | undefined {
  if (task === undefined) return undefined;
  const [service, template] = [world.state.service.get(task.serviceId), templateOf(world.state, task)];
  return service && template && dataHint(world, service, volumeNames(template, task.slot));
}

/** Returns the hint for the first of these volumes that has its data only on unavailable nodes, or only old copies. */
export function dataHint(world: World, { mode }: Service, names: readonly string[]): string | undefined {
  // A global service has a separate volume on each node.
  if (mode.kind === "global" || mode.kind === "global-job") return undefined;
  const { state } = world;
  for (const { id, name } of state.volume.values()) {
    if (!names.includes(name)) continue;
    const { nodeIds = [], old = [] } = state.volumePin.get(id) ?? {};
    const hints = nodeIds.map((nodeId) => hintForNode(world, state.node.get(nodeId), name));
    if (hints.length > 0 && !hints.includes(undefined)) return hints[0];
    if (nodeIds.length === 0 && isOnEveryUsableNode(world, old))
      return `run davit volume promote ${name} (from a second copy) or davit volume forget ${name} --node NODE (from the old copy on that node). To start with an empty volume, add a node`;
  }
  return undefined;
}

/** No task starts on an old copy by itself, so a volume that was given up needs a node without one. */
function isOnEveryUsableNode({ state, presence }: World, old: readonly NodeId[]): boolean {
  const usable = [...state.node.values()].filter(
    ({ id, availability }) => availability === "active" && presence.get(id) === "ready",
  );
  return usable.length > 0 && usable.every(({ id }) => old.includes(id));
}

/** Returns the hint for a volume whose data is on this node, or undefined if the node is available. */
function hintForNode(world: World, node: Node | undefined, volume: string): string | undefined {
  const withoutNode = `run davit volume promote ${volume} (from a second copy), davit volume restore ${volume} --node NODE (from a backup) or davit volume forget ${volume} (without the data)`;
  if (node === undefined) return `add the host again with davit node add. If it is gone for good, ${withoutNode}`;
  if (node.confirmedDeadAtMs !== undefined)
    return `if ${node.name} works again, run davit node activate ${node.name}. Otherwise ${withoutNode}`;
  if (world.presence.get(node.id) !== "ready") return `bring the node back. If it is gone for good, ${withoutNode}`;
  if (engineCondition(world.state, node.id) !== undefined) return `start or restart Docker on ${node.name}`;
  if (node.availability === "active") return undefined;
  return `run davit node activate ${node.name}, or move the data with davit volume move ${volume}`;
}

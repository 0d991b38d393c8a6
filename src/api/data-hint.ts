// Builds the hint for a task that cannot run because its volume's data is unavailable. The task cannot move to another
// node, so the usual hints about placement and lost nodes would mislead. Pure.

import { engineCondition } from "../core/facts/nodes.ts";
import { templateOf } from "../core/facts/tasks.ts";
import { volumeHold } from "../core/facts/volume-holds.ts";
import type { NodeId } from "../core/model/ids.ts";
import type { Node, Service, Task, Volume } from "../core/model/records.ts";
import type { World } from "../core/model/world.ts";
import { volumeNames } from "../core/place/placement-request.ts";
import { recoveryAdvice } from "../core/problems/data-advice.ts";
import { volumeView } from "./volumes/volume-views.ts";

/** Returns the hint for the volumes that a task mounts. */
export function taskDataHint(world: World, nowMs: number, task: Task | undefined): string | undefined {
  if (task === undefined) return undefined;
  const [service, template] = [world.state.service.get(task.serviceId), templateOf(world.state, task)];
  return service && template && dataHint(world, nowMs, service, volumeNames(template, task.slot));
}

/** Returns the hint for the first of these volumes whose data is unavailable. */
export function dataHint(world: World, nowMs: number, { mode }: Service, names: readonly string[]): string | undefined {
  // A global service has a separate volume on each node.
  if (mode.kind === "global" || mode.kind === "global-job") return undefined;
  for (const volume of world.state.volume.values()) {
    const hint = names.includes(volume.name) ? hintForVolume(world, nowMs, volume) : undefined;
    if (hint !== undefined) return hint;
  }
  return undefined;
}

export function isDataUnavailable(world: World, service: Service, names: readonly string[]): boolean {
  // The time changes only the wording of a hint.
  return dataHint(world, 0, service, names) !== undefined;
}

function hintForVolume(world: World, nowMs: number, volume: Volume): string | undefined {
  const { state } = world;
  const { id, name } = volume;
  const hold = volumeHold(state, volume);
  if (hold !== undefined) return hold.hint;
  const { nodeIds = [], staleNodeIds = [], isMissing } = state.volumePin.get(id) ?? {};
  const view = volumeView(state, volume);
  const ageMsOf = (time: string): number => nowMs - Date.parse(time);
  const hints = nodeIds.map((nodeId) =>
    hintForNode(world, state.node.get(nodeId), name, recoveryAdvice(view, ageMsOf)),
  );
  if (hints.length > 0 && !hints.includes(undefined)) return hints[0];
  if (isMissing === true) return recoveryAdvice(view, ageMsOf, view.nodes[0]);
  if (nodeIds.length > 0 || !isOnEveryUsableNode(world, staleNodeIds)) return undefined;
  const promote = view.copy?.at === undefined ? "" : `davit volume promote ${name} (from the second copy) or `;
  return `run ${promote}davit volume use ${name} --node NODE (from the old copy on that node). To start with an empty volume, add a node`;
}

/** No task starts on an old copy by itself, so a volume that was given up needs a node without one. */
function isOnEveryUsableNode({ state, presence }: World, old: readonly NodeId[]): boolean {
  const usable = [...state.node.values()].filter(
    ({ id, availability }) => availability === "active" && presence.get(id) === "ready",
  );
  return usable.length > 0 && usable.every(({ id }) => old.includes(id));
}

/** Returns the hint for a volume whose data is on this node, or undefined if the node is available. */
function hintForNode(world: World, node: Node | undefined, volume: string, withoutNode: string): string | undefined {
  if (node === undefined) return `add the host again with davit node add. If it is gone for good, ${withoutNode}`;
  if (node.confirmedDeadAtMs !== undefined)
    return `if ${node.name} works again, run davit node activate ${node.name}. Otherwise ${withoutNode}`;
  if (world.presence.get(node.id) !== "ready") return `bring the node back. If it is gone for good, ${withoutNode}`;
  if (engineCondition(world.state, node.id) !== undefined) return `start or restart Docker on ${node.name}`;
  if (node.availability === "active") return undefined;
  return `run davit node activate ${node.name}, or move the data with davit volume move ${volume}`;
}

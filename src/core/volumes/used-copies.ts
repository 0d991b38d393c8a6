// Records on which nodes local volumes have been created and used, so that no later task starts with an empty volume by
// mistake. Pure.

import type { NodeId } from "../base/ids.ts";
import { volumeBlockReason } from "../facts/volumes/blocked-volumes.ts";
import { copiesWith, copyOn, nodesWith, tiesVolumes } from "../facts/volumes/copies.ts";
import { mountsVolume } from "../facts/volumes/volume-users.ts";
import type { Change, Volume } from "../model/records.ts";
import type { VolumePin } from "../model/volumes/volume-pin.ts";
import type { State } from "../model/world.ts";
import { observe } from "./observe.ts";

/**
 * A current copy is present as soon as a task has started with it. If earlier data was given up or moved, only tasks that
 * are meant to run count. Also fills in a missing tie.
 */
export function recordUsedCopies(state: State): readonly Change[] {
  // This runs before every plan, so return early if no volume is pinned.
  if (state.volumePin.size === 0) return [];
  const startedOn = new Map<string, Set<NodeId>>();
  const runningOn = new Map<string, Set<NodeId>>();
  const namesUsedByGlobalTasks = new Set<string>();
  for (const task of state.task.values()) {
    if (task.nodeId === undefined || task.volumes.length === 0) continue;
    if (task.boundNodeId !== undefined && task.desired === "running")
      for (const name of task.volumes) namesUsedByGlobalTasks.add(name);
    if (state.taskStatus.get(task.id)?.startedAtMs === undefined) continue;
    for (const name of task.volumes) {
      addNode(startedOn, name, task.nodeId);
      if (task.desired === "running") addNode(runningOn, name, task.nodeId);
    }
  }
  const changes: Change[] = [];
  for (const volume of state.volume.values()) {
    const pin = state.volumePin.get(volume.id);
    if (pin === undefined) continue;
    const nodes = (pin.hasReplacedData === true ? runningOn : startedOn).get(volume.name) ?? [];
    const current = copiesWith(pin, "current");
    const needsTie =
      pin.isShared === undefined &&
      (namesUsedByGlobalTasks.has(volume.name) ||
        (current.length > 1 && volumeBlockReason(state, volume) === undefined));
    const nodeIds = [...nodes].filter((id) => copyOn(pin, id, "current")?.presence === "planned");
    if (nodeIds.length === 0 && !needsTie) continue;
    const used = observe(pin, { kind: "used", nodeIds });
    const record = needsTie ? observe(used, { kind: "tied", nodeIds: findTiedNodes(state, volume, pin) }) : used;
    changes.push({ op: "put", kind: "volumePin", record });
  }
  return changes;
}

/**
 * Derives the tie from the tasks. Old pins have none, even if a global service had used the volume. If no task runs,
 * the most recent task counts.
 */
function findTiedNodes(state: State, volume: Volume, pin: VolumePin): readonly NodeId[] {
  const nodeIds = nodesWith(pin, "current");
  const services = [...state.service.values()].filter(tiesVolumes);
  if (nodeIds.length === 1) return services.some((service) => mountsVolume(state, service, volume)) ? nodeIds : [];
  const tasks = [...state.task.values()]
    .filter(({ volumes, nodeId }) => volumes.includes(volume.name) && nodeIds.some((id) => id === nodeId))
    .filter(({ serviceId }) => services.some(({ id }) => id === serviceId))
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  const running = tasks.filter(({ desired }) => desired === "running");
  const relevant = running.length > 0 ? running : tasks.slice(0, 1);
  return nodeIds.filter((id) => relevant.some(({ nodeId }) => nodeId === id));
}

function addNode(nodes: Map<string, Set<NodeId>>, name: string, id: NodeId): void {
  nodes.set(name, (nodes.get(name) ?? new Set<NodeId>()).add(id));
}

// Records on which nodes local volumes have been created and used, so that no later task starts with an empty volume by
// mistake. Pure.

import { volumeBlockReason } from "../facts/blocked-volumes.ts";
import { mountsVolume } from "../facts/volume-users.ts";
import { tiesVolumes } from "../facts/tied-nodes.ts";
import type { NodeId } from "../model/ids.ts";
import type { Change, Volume } from "../model/records.ts";
import type { VolumePin } from "../model/volume-pin.ts";
import type { State } from "../model/world.ts";

/**
 * Records that a volume exists on a node as soon as a task with that volume has started there. The volume's pin is the
 * record of where its data is. If the pin lists the node in `nodeIds`, the node is added to `createdOnNodeIds`. If the
 * volume's earlier data was abandoned or moved (`hasReplacedData`), only tasks whose desired state is "running" count.
 * Also fills in a missing `tiedNodeIds` (see `findTiedNodes`).
 */
export function recordCreatedVolumes(state: State): readonly Change[] {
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
    const needsTiedNodeIds =
      pin.tiedNodeIds === undefined &&
      (namesUsedByGlobalTasks.has(volume.name) ||
        (pin.nodeIds.length > 1 && volumeBlockReason(state, volume) === undefined));
    const recordedNodeIds = pin.createdOnNodeIds ?? [];
    const newNodeIds = [...nodes].filter((id) => pin.nodeIds.includes(id) && !recordedNodeIds.includes(id)).sort();
    if (newNodeIds.length === 0 && !needsTiedNodeIds) continue;
    const record = {
      ...pin,
      ...(newNodeIds.length > 0 && { createdOnNodeIds: [...recordedNodeIds, ...newNodeIds] }),
      ...(needsTiedNodeIds && { tiedNodeIds: findTiedNodes(state, volume, pin) }),
    };
    changes.push({ op: "put", kind: "volumePin", record });
  }
  return changes;
}

/**
 * Derives `tiedNodeIds` (the nodes whose data the volume's non-global services use) from the tasks. davit 0.2.0 wrote
 * pins without this field, even if a global service had used the volume. If no task runs, the most recent task counts.
 */
function findTiedNodes(state: State, volume: Volume, { nodeIds }: VolumePin): readonly NodeId[] {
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

// Records on which nodes local volumes have been created, so that no later task starts with an empty volume by mistake.
// Pure.

import type { NodeId } from "../model/ids.ts";
import type { Change } from "../model/records.ts";
import type { State } from "../model/world.ts";

/**
 * Records that a volume exists on a node as soon as a task with that volume has started there. The volume's pin is the
 * record of where its data is. If the pin lists the node in `nodeIds`, the node is added to `createdOnNodeIds`. If the
 * volume's earlier data was abandoned or moved (`hasReplacedData`), only tasks whose desired state is "running" count.
 */
export function recordCreatedVolumes(state: State): readonly Change[] {
  // This runs before every plan, so return early if no volume is pinned.
  if (state.volumePin.size === 0) return [];
  const startedOn = new Map<string, Set<NodeId>>();
  const runningOn = new Map<string, Set<NodeId>>();
  for (const task of state.task.values()) {
    if (task.nodeId === undefined || task.volumes.length === 0) continue;
    if (state.taskStatus.get(task.id)?.startedAtMs === undefined) continue;
    for (const name of task.volumes) {
      addNode(startedOn, name, task.nodeId);
      if (task.desired === "running") addNode(runningOn, name, task.nodeId);
    }
  }
  const changes: Change[] = [];
  for (const volume of state.volume.values()) {
    const pin = state.volumePin.get(volume.id);
    const nodes = (pin?.hasReplacedData === true ? runningOn : startedOn).get(volume.name);
    if (pin === undefined || nodes === undefined) continue;
    const recordedNodeIds = pin.createdOnNodeIds ?? [];
    const newNodeIds = [...nodes].filter((id) => pin.nodeIds.includes(id) && !recordedNodeIds.includes(id)).sort();
    if (newNodeIds.length > 0)
      changes.push({
        op: "put",
        kind: "volumePin",
        record: { ...pin, createdOnNodeIds: [...recordedNodeIds, ...newNodeIds] },
      });
  }
  return changes;
}

function addNode(nodes: Map<string, Set<NodeId>>, name: string, id: NodeId): void {
  nodes.set(name, (nodes.get(name) ?? new Set<NodeId>()).add(id));
}

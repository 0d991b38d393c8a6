// Notices "other data": files in a Docker volume that has the name of one of the cluster's volumes, but that davit has
// neither created nor used. A host may bring it along when it joins. Pure.

import { isMountedByGlobalService } from "../facts/volume-users.ts";
import { nodeName } from "../facts/nodes.ts";
import { volumeReplicaOf } from "../facts/volume-replicas.ts";
import type { NodeId } from "../model/ids.ts";
import type { Volume } from "../model/records.ts";
import type { VolumePin } from "../model/volume-pin.ts";
import type { PinReconcileContext } from "./reconcile-context.ts";

/** Returns the pin with the nodes that have other data, and adds an event for each new one. */
export function withOtherData(
  { state, inventories, changeSet }: PinReconcileContext,
  volume: Volume,
  pin: VolumePin,
): VolumePin {
  const { id, name } = volume;
  const { nodeIds, staleNodeIds = [], otherDataNodeIds: previous = [] } = pin;
  // A second copy that davit 0.2.0 has made can be unmarked too.
  const replica = volumeReplicaOf(state, id);
  const ownNodeIds = [...nodeIds, ...staleNodeIds, ...(replica?.snapshotAtMs === undefined ? [] : [replica.nodeId])];
  // A task gets whatever its node has if the volume has no data yet, or if each node has its own.
  if (ownNodeIds.length === 0 || isMountedByGlobalService(state, volume)) return { ...pin, otherDataNodeIds: [] };
  const hasOtherData = (nodeId: NodeId): boolean =>
    inventories.has(nodeId)
      ? inventories.get(nodeId)?.get(name)?.unmarked?.isEmpty === false
      : previous.includes(nodeId);
  const otherDataNodeIds = [...state.node.values()]
    .map((node) => node.id)
    .filter((nodeId) => !ownNodeIds.includes(nodeId) && hasOtherData(nodeId))
    .sort();
  for (const node of otherDataNodeIds
    .filter((nodeId) => !previous.includes(nodeId))
    .map((nodeId) => nodeName(state, nodeId))) {
    const message = `${node} has a Docker volume ${name} that davit did not make, and leaves alone. To use its data instead, run davit volume use ${name} --node ${node}`;
    changeSet.addEvent({ type: "volume.other_data_found", subject: { kind: "volume", id, name }, message });
  }
  return { ...pin, otherDataNodeIds };
}

// Finds the nodes on which a volume could come into use while the node with its data is off. That node stores the
// result with its tasks, so that it knows whom to ask if it boots without a coordinator. Pure.

import type { OtherCopies } from "../../model/assignments.ts";
import type { Task, Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { nodesWith, pinOf } from "./copies.ts";
import { volumeReplicaOf } from "./volume-replicas.ts";

export function otherCopiesOf(state: State, volume: Volume, { nodeId, boundNodeId }: Task): OtherCopies {
  // A global service has separate data on each node.
  if (boundNodeId !== undefined) return { nodeIds: [] };
  const nodeIds = nodesWith(pinOf(state, volume.id), "current", "inactive", "foreign");
  const replica = volumeReplicaOf(state, volume.id);
  const withData = new Set([...nodeIds, ...(replica ? [replica.nodeId] : [])]);
  const hasBackup = (volume.backup ?? state.volumeBackup.get(volume.id)?.lastBackup) !== undefined;
  // Volumes that are copied together are promoted together.
  const isAutomatic = replica?.volumeIds.some((id) => state.volume.get(id)?.copy?.promoteMs !== undefined) === true;
  return {
    nodeIds: [...withData].filter((id) => id !== nodeId).sort(),
    ...(hasBackup && { hasBackup }),
    ...(isAutomatic && { autoPromoteNodeId: replica.nodeId }),
  };
}

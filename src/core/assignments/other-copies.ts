// Finds the nodes on which a volume could come into use while the node with its data is off. That node stores the
// result with its tasks, so that it knows whom to ask if it boots without a coordinator. Pure.

import { volumeProtectionOf } from "../backups/protection/protection.ts";
import { nodesWith, pinOf } from "../facts/volumes/copies.ts";
import { volumeReplicaOf } from "../facts/volumes/volume-replicas.ts";
import type { OtherCopies } from "../model/assignments.ts";
import type { Task, Volume } from "../model/records.ts";
import type { State } from "../model/world.ts";

export function otherCopiesOf(state: State, volume: Volume, { serviceId, nodeId, boundNodeId }: Task): OtherCopies {
  // A global service has separate data on each node.
  if (boundNodeId !== undefined) return { nodeIds: [] };
  const nodeIds = nodesWith(pinOf(state, volume.id), "current", "inactive", "foreign");
  const replica = volumeReplicaOf(state, volume.id);
  const withData = new Set([...nodeIds, ...(replica ? [replica.nodeId] : [])]);
  // A search for the volume's other services would be too slow here, and could only end a plan.
  const service = state.service.get(serviceId);
  const { plans, last } = volumeProtectionOf(state, volume, service ? [service] : []);
  // A plan counts, because the node may be off before it hears of the first backup. So no run changes the result.
  const hasBackup = plans.length > 0 || last !== undefined;
  // Volumes that are copied together are promoted together.
  const isAutomatic = replica?.volumeIds.some((id) => state.volume.get(id)?.copy?.promoteMs !== undefined) === true;
  return {
    nodeIds: [...withData].filter((id) => id !== nodeId).sort(),
    ...(hasBackup && { hasBackup }),
    ...(isAutomatic && { autoPromoteNodeId: replica.nodeId }),
  };
}

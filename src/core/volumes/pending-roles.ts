// Each copy of a volume has a history file on its node, with the copy's role: primary, replica or stale. This file
// finds the roles that nodes still have to record. After a move, for example, the copy on the source node must become
// stale. A volume with `isMounted` gets no role, because its data is mounted from somewhere else, for example by a
// volume driver. A new generation begins whenever a volume's tasks switch to other data, and a `lineage` is a
// generation and its predecessors. Pure.

import type { NodeId } from "../base/ids.ts";
import { nodeName } from "../facts/nodes/nodes.ts";
import { tracksDataHistory, volumeBlockReason } from "../facts/volumes/blocked-volumes.ts";
import { copyOn, nodesWith, pinOf } from "../facts/volumes/copies.ts";
import { volumeReplicaOf } from "../facts/volumes/volume-replicas.ts";
import { transferOf } from "../facts/volumes/volume-transfers.ts";
import { isMountedByGlobalService } from "../facts/volumes/volume-users.ts";
import { hasOutdatedAgent } from "../model/features.ts";
import type { Volume } from "../model/records.ts";
import { includesGeneration, isNewGeneration } from "../model/volumes/data-history.ts";
import type { State } from "../model/world.ts";
import type { AssignRoleRequest, RoleAssignment } from "../protocol/volume-store-calls.ts";
import type { Inventories } from "./inventory.ts";

export function pendingRoleAssignments(
  state: State,
  inventories: Inventories,
  nodeId: NodeId,
): readonly AssignRoleRequest[] {
  if (hasOutdatedAgent(state, nodeId)) return [];
  return [...state.volume.values()].flatMap((volume) => {
    const assignment = pendingRole(state, inventories, volume, nodeId);
    return assignment === undefined ? [] : [{ volume: volume.name, assignment }];
  });
}

function pendingRole(
  state: State,
  inventories: Inventories,
  volume: Volume,
  nodeId: NodeId,
): RoleAssignment | undefined {
  const copyOnNode = inventories.get(nodeId)?.get(volume.name);
  const pin = pinOf(state, volume.id);
  const [{ lineage }, nodeIds] = [pin, nodesWith(pin, "current")];
  if (copyOnNode === undefined || copyOnNode.isMounted === true || lineage === undefined || !tracksDataHistory(volume))
    return undefined;
  const isBusy = volumeBlockReason(state, volume) !== undefined || transferOf(state, volume.id) !== undefined;
  if (isBusy || isMountedByGlobalService(state, volume)) return undefined;
  const { history } = copyOnNode;
  if (nodeIds.includes(nodeId)) {
    if (history === undefined) return { role: "primary", lineage };
    // The volume may have been deleted and created again since the node listed it. The new one must get no history.
    return isNewGeneration(history, lineage) ? { role: "primary", lineage, hadHistory: true } : undefined;
  }
  if (copyOn(pin, nodeId, "inactive") === undefined) return undefined;
  const [primaryNodeId] = nodeIds;
  const replica = volumeReplicaOf(state, volume.id);
  if (replica?.nodeId === nodeId && history?.role !== "primary") {
    const dataId = primaryNodeId && inventories.get(primaryNodeId)?.get(volume.name)?.history?.dataId;
    const isComplete = replica.snapshotAtMs !== undefined && replica.stagedAtMs === undefined;
    return history === undefined && dataId !== undefined && isComplete
      ? { role: "replica", lineage, dataId }
      : undefined;
  }
  const isSuperseded =
    history === undefined ||
    (history.role === "primary" && lineage.supersedes.includes(history.lineage.generation)) ||
    (history.role === "replica" && includesGeneration(lineage, history.lineage.generation));
  const primaryNodeField = primaryNodeId === undefined ? {} : { node: nodeName(state, primaryNodeId) };
  return isSuperseded ? { role: "stale", supersededBy: { lineage, ...primaryNodeField } } : undefined;
}

// Tracks unfinished volume moves. A move is unfinished if it ended while its source node was lost and its target node
// did not answer. The data on the target node may be the newest that survives, so davit does not delete that data. When
// the target node is back, the data becomes "replaced data": a separate volume that the user can inspect or delete.
// The first sync of a volume replica (a standby copy) is treated alike if its source node was given up. Pure.

import { asId, type VolumeId } from "../../base/ids.ts";
import { copyOn, pinOf } from "../../facts/volumes/copies.ts";
import { isAbandonedFirstCopy } from "../../facts/volumes/volume-replicas.ts";
import { putEntry } from "../../model/lists.ts";
import type { Change } from "../../model/records.ts";
import type { UnfinishedMove } from "../../model/volumes/volume-transfer.ts";
import { outcomeOf, unchanged, type Update } from "../base/command.ts";

/**
 * Removes a replica whose source node was given up before the first sync was complete. Protects the replica's staging
 * volumes (the temporary volumes that received the data) from deletion.
 */
export function endFirstCopyAndKeepData(id: VolumeId, nowMs: number): Update {
  return (state) => {
    const replica = state.volumeReplica.get(id);
    if (replica === undefined || !isAbandonedFirstCopy(replica)) return unchanged(undefined);
    const { nodeId: to } = replica;
    // If the node has an earlier copy, that copy stays instead. The staging volume may share its files through hard links.
    const volumeIds = replica.volumeIds.filter((volumeId) => !copyOn(pinOf(state, volumeId), to, "inactive"));
    // The time comes first, because the start of the ID becomes part of the name of the replaced data.
    const moveId = asId<"volumeTransfer">(`${Math.round(nowMs).toString(36)}${id}`);
    const changes: Change[] = [{ op: "delete", kind: "volumeReplica", id }];
    if (volumeIds.length > 0)
      changes.push(putEntry("unfinishedMove", { id: moveId, volumeIds, to, staging: "copying" }));
    return outcomeOf(undefined, changes);
  };
}

/** Deletes the move's record. Call this once the data has become replaced data, or the target node was removed. */
export function forgetUnfinishedMove(id: UnfinishedMove["id"]): Update {
  return () => outcomeOf(undefined, [{ op: "delete", kind: "unfinishedMove", id }]);
}

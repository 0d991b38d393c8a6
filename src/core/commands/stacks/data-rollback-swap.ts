// Decides and records the exchange of each piece of data in a rollback. A named volume gets its data through a transfer,
// like any restore. If that ends without success, the backup is fetched again. Pure.

import { idSourceFrom } from "../../base/ids.ts";
import { isStoredAsLost } from "../../facts/nodes/nodes.ts";
import { remainingTasks } from "../../facts/stacks/stop-order.ts";
import { pinOf } from "../../facts/volumes/copies.ts";
import { isWithin } from "../../facts/volumes/host-folders.ts";
import { knownFoldersOf } from "../../facts/volumes/known-folders.ts";
import { volumeExists } from "../../facts/volumes/removed-volumes.ts";
import { transferOf } from "../../facts/volumes/volume-transfers.ts";
import type { DataRollback, RollbackItem } from "../../model/cluster/data-rollback.ts";
import { deleteEntry } from "../../model/lists.ts";
import type { Change } from "../../model/records.ts";
import type { KnownFolder } from "../../model/volumes/known-folder.ts";
import type { State, World } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { outcomeOf, type Update } from "../base/command.ts";
import { recordReplacedData, replacedDataName } from "../volumes/replaced-data.ts";
import { isGivenUp, putRollback, updateRollback } from "./data-rollback-stages.ts";

/** `fetch` and `swap` are calls to the item's node. `record` only changes the state, with `recordSwaps`. */
export type SwapAction = "fetch" | "swap" | "record" | "none";

export function swapActionOf({ state, presence }: World, rollback: DataRollback, item: RollbackItem): SwapAction {
  if (item.state === "swapped" || item.state === "given_up") return "none";
  if (isGivenUp(state, item) || isTransferred(state, item)) return "record";
  if (item.volumeId !== undefined && transferOf(state, item.volumeId) !== undefined) return "none";
  if (presence.get(item.nodeId) !== "ready") return "none";
  if (item.state === "pending") return "fetch";
  // A node that was lost during the stop comes back with its tasks.
  if (isStoredAsLost(state, item.nodeId) || remainingTasks(state, rollback).length > 0) return "none";
  return item.volumeId === undefined ? "swap" : "record";
}

/** The ID of a transfer names the generation that it begins. */
function isTransferred(state: State, { id, volumeId }: RollbackItem): boolean {
  return volumeId !== undefined && pinOf(state, volumeId).lineage?.generation === id;
}

/** Starts the transfers, and notes the items that need no more work. An item is `pending` again while its transfer runs. */
export function recordSwaps(seen: DataRollback, worldOf: (state: State) => World, nowMs: number): Update {
  return updateRollback(seen, (rollback, state) => {
    const world = worldOf(state);
    if (rollback.items.every((item) => swapActionOf(world, rollback, item) !== "record")) return undefined;
    const transfers: Change[] = [];
    const items = rollback.items.map((item): RollbackItem => {
      const { id, volumeId, nodeId } = item;
      if (swapActionOf(world, rollback, item) !== "record") return item;
      if (volumeId === undefined || isGivenUp(state, item)) return { ...item, state: "given_up" };
      const keptAs = keptNameOf(item);
      if (isTransferred(state, item))
        return { ...item, state: "swapped", ...(volumeExists(state, keptAs) && { keptAs }) };
      const record = { id, volumeIds: [volumeId], to: nodeId, startedAtMs: nowMs, isLocked: true } as const;
      transfers.push({ op: "put", kind: "volumeTransfer", record });
      return { ...item, state: "pending" };
    });
    return outcomeOf(undefined, [...transfers, ...putRollback(state, { ...rollback, items })]);
  });
}

/** Returns the volume or the path for the newer data. The name for an image's volume shows its service and its path. */
export function keptNameOf({ kind, name, id }: RollbackItem): string {
  return replacedDataName({ name: kind === "image_volume" ? name.replaceAll(/[^\w.-]+/g, "_") : name }, id);
}

/** Records the result of a call to the item's node. */
export function recordItem(
  seen: DataRollback,
  { id }: RollbackItem,
  { failure, ...result }: Pick<RollbackItem, "state" | "keptAs"> & Pick<DataRollback, "failure">,
): Update {
  return updateRollback(seen, ({ failure: _earlier, ...rollback }, state) => {
    const changeSet = new ChangeSet();
    const items = rollback.items.map((item) => (item.id === id ? { ...item, ...result } : item));
    const { kind, source, nodeId, keptAs } = items.find((item) => item.id === id) ?? {};
    if (kind === "image_volume" && source && nodeId && keptAs !== undefined && !volumeExists(state, keptAs)) {
      const kept = { id: idSourceFrom(id)<"volume">(), name: keptAs, nodeId, atMs: rollback.stageSinceMs };
      recordReplacedData(changeSet, { name: source, stack: rollback.stack }, kept);
    }
    // The backup's folder is another directory, and may be empty.
    const isSwapped = (folder: KnownFolder): boolean =>
      kind === "host_folder" &&
      result.state === "swapped" &&
      folder.nodeId === nodeId &&
      isWithin(folder.path, source ?? "");
    changeSet.addChanges(
      knownFoldersOf(state)
        .filter(isSwapped)
        .map((folder) => deleteEntry("knownFolder", folder)),
    );
    changeSet.addChanges(putRollback(state, { ...rollback, items, ...(failure && { failure }) }));
    return changeSet.finish(undefined);
  });
}

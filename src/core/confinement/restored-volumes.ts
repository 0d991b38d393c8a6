// Keeps confined tokens away from the data of volumes while a restored coordinator waits for its nodes. Another stack
// may have reused a volume's name since the backup, and davit can tell only when all nodes have answered. Pure.

import { DavitError } from "../model/errors.ts";
import type { Change } from "../model/records.ts";
import type { State } from "../model/world.ts";

/** Whether the change leads to data being read, replaced or deleted, or removes the record that says what data is meant. */
export function affectsVolumeData(change: Change): boolean {
  if (change.op === "delete") return change.kind === "volume";
  if (change.kind === "volumeBackup") return change.record.run !== undefined;
  return ["volumeDeletion", "volumeTransfer", "volumePin"].includes(change.kind);
}

/** Throws `conflict` while a restored coordinator waits for nodes. */
export function checkVolumeOwnersAreKnown(state: State): void {
  const [cluster] = state.cluster.values();
  const nodes = cluster?.nodesUnreportedSinceRestore;
  if (nodes === undefined) return;
  throw new DavitError(
    "conflict",
    `a confined token cannot read, change or remove volumes yet: the coordinator was restored, and waits for ${nodes.join(", ") || "its nodes"} to learn whose data each volume has`,
    { hint: "try again when every node has answered. If one is gone for good, an admin must confirm that it is dead" },
  );
}

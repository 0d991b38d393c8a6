// Keeps confined tokens away from the data of volumes while a restored coordinator waits for its nodes. Another stack
// may have reused a volume's name since the backup, and davit can tell only when all nodes have answered. Pure.

import { DavitError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { fitsOneStack } from "../grants/stack-scope.ts";
import { listOf, restoreWaitOf } from "../model/lists.ts";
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
  const nodes = restoreWaitOf(state)?.nodeNames;
  if (nodes === undefined) return;
  throw new DavitError(
    "conflict",
    `a confined token cannot read, change or remove volumes yet: the coordinator was restored, and waits for ${nodes.join(", ") || "its nodes"} to learn whose data each volume has`,
    { hint: "try again when every node has answered. If one is gone for good, an admin must confirm that it is dead" },
  );
}

/**
 * Throws `conflict` if another stack could have a volume of this name, on one of these nodes that has not listed its
 * volumes yet. A restored coordinator does not wait for a node that was confirmed dead, but that node may return.
 */
export function checkNodesHaveReported(state: State, volume: string, nodeIds: readonly NodeId[]): void {
  if (fitsOneStack(volume)) return;
  const names = nodeIds.flatMap((id) => state.node.get(id)?.name ?? []);
  const host = listOf(state, "unreportedHost").find(({ name }) => names.includes(name));
  if (host === undefined) return;
  throw new DavitError(
    "conflict",
    `a confined token cannot read or delete ${volume} yet: ${host.name} has not listed its volumes, and may have another stack's data under that name`,
    { hint: "try again when that node has answered, or ask an admin" },
  );
}

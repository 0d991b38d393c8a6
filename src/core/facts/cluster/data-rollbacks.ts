// Tells what a rollback of data holds back: the stack's tasks, and other changes of its volumes. Pure.

import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import { listOf } from "../../model/lists.ts";
import type { Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";

export function dataRollbacksOf(state: Pick<State, "dataRollback">): readonly DataRollback[] {
  return listOf(state, "dataRollback");
}

export function dataRollbackOf(
  state: Pick<State, "dataRollback">,
  stack: string | undefined,
): DataRollback | undefined {
  return state.dataRollback.get(stack ?? "")?.entry;
}

export function isUnfinished({ stage }: DataRollback): boolean {
  return stage !== "done" && stage !== "failed";
}

/** Whether no task of the stack may run. */
export function forbidsTasks(rollback: DataRollback | undefined): boolean {
  return rollback?.stage === "stopping" || rollback?.stage === "swapping";
}

/** Whether the stack's services may be without tasks because of the rollback. */
export function isInterrupting(rollback: DataRollback | undefined): boolean {
  return forbidsTasks(rollback) || rollback?.stage === "starting";
}

/** Throws `conflict` if a rollback is going to replace the volume's data on this node. */
export function checkNoDataRollback(state: State, { id }: Volume, nodeId: NodeId, prefix: string): void {
  const rollback = dataRollbacksOf(state).find(
    (one) =>
      (one.stage === "preparing" || forbidsTasks(one)) &&
      one.items.some((item) => item.volumeId === id && item.nodeId === nodeId),
  );
  if (rollback !== undefined) throw rollingBackError(rollback, prefix);
}

export function rollingBackError(rollback: DataRollback, prefix: string): DavitError {
  const action = rollback.restore === undefined ? "rolled back with its data" : "restored from a backup";
  return new DavitError("conflict", `${prefix}: ${rollback.stack} is being ${action}`, {
    hint: `wait for that: ${followCommandOf(rollback)}`,
  });
}

/** Returns the command that has begun it, which waits for it when it is run again. */
export function followCommandOf({
  stack,
  restore,
  backupId,
}: Pick<DataRollback, "stack" | "backupId"> & { readonly restore?: { readonly from: string } | undefined }): string {
  if (restore === undefined) return `\`davit stack rollback ${stack} --data\``;
  return restoreCommandOf(stack, restore.from, backupId);
}

export function restoreCommandOf(stack: string, from: string, snapshot: string): string {
  return from === stack
    ? `\`davit stack restore ${stack} --snapshot ${snapshot}\``
    : `\`davit stack restore ${stack} --from-stack ${from} --snapshot ${snapshot}\``;
}

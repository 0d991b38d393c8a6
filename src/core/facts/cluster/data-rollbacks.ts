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
  if (rollback !== undefined) throw rollingBackError(rollback.stack, prefix);
}

export function rollingBackError(stack: string, prefix: string): DavitError {
  return new DavitError("conflict", `${prefix}: ${stack} is being rolled back with its data`, {
    hint: `wait for that: \`davit stack rollback ${stack} --data\``,
  });
}

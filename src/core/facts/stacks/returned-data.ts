// Tells whether a stack still has the data that its last rollback has returned. Pure.

import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import type { State } from "../../model/world.ts";
import { dataRollbackOf } from "../cluster/data-rollbacks.ts";
import { servicesOfStack } from "../cluster/deployments.ts";
import { pinOf } from "../volumes/copies.ts";
import { volumeExists } from "../volumes/removed-volumes.ts";

/** Whether it is done, and its volumes still have the data that it has given them. */
export function hasReturnedData(state: State, { stage, items }: DataRollback): boolean {
  return (
    stage === "done" &&
    items.every(({ id, volumeId }) => volumeId === undefined || pinOf(state, volumeId).lineage?.generation === id)
  );
}

/** Whether a user has put back a volume that the rollback had set aside. */
export function hasNewerVolumeAgain(state: State, { items }: DataRollback): boolean {
  return items.some(
    ({ id, volumeId, keptAs = "" }) =>
      volumeId !== undefined && !volumeExists(state, keptAs) && pinOf(state, volumeId).lineage?.generation !== id,
  );
}

/**
 * Whether a user may have put back the data that a rollback has set aside. The earlier version has not written that data,
 * so its backup is none to return to. davit does not see what happens to a host's folder while the stack is stopped.
 */
export function mayHaveNewerDataAgain(state: State, stack: string): boolean {
  const rollback = dataRollbackOf(state, stack);
  if (rollback === undefined || rollback.restore !== undefined) return false;
  const isStopped = servicesOfStack(state, stack).some(({ stopped }) => stopped === true);
  return (
    hasNewerVolumeAgain(state, rollback) || (isStopped && rollback.items.some(({ volumeId }) => volumeId === undefined))
  );
}

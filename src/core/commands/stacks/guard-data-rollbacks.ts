// Refuses the changes of a stack that a rollback of its data would undo, or that would run on half-exchanged data. Pure.

import { dataRollbackOf, forbidsTasks, rollingBackError } from "../../facts/cluster/data-rollbacks.ts";
import type { Change } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { Command } from "../base/command.ts";

/** Makes a command throw `conflict` if it gives a service a new version while its stack's data is being exchanged. */
export function guardDataRollbacks<Result>(command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const rollback = stacksWithNewVersions(state, outcome.changes)
      .map((one) => dataRollbackOf(state, one))
      .find(forbidsTasks);
    if (rollback !== undefined) throw rollingBackError(rollback, `cannot change ${rollback.stack}`);
    return outcome;
  };
}

/**
 * A new version cancels a rollback that has not stopped the stack yet. A deployment without one would succeed, and then
 * be undone, so it throws `conflict`.
 */
export function checkCancelsDataRollback(state: State, stack: string, changes: readonly Change[]): void {
  const rollback = dataRollbackOf(state, stack);
  if (rollback?.stage === "preparing" && stacksWithNewVersions(state, changes).length === 0)
    throw rollingBackError(rollback, `cannot deploy ${stack}`);
}

function stacksWithNewVersions(state: State, changes: readonly Change[]): readonly string[] {
  return changes.flatMap((change) =>
    change.kind === "service" &&
    change.op === "put" &&
    state.service.get(change.record.id)?.version !== change.record.version
      ? (change.record.stack ?? [])
      : [],
  );
}

// Ends a waiting restore when its volume gets data in another way. Otherwise the restore would replace that data, and
// what was written since, as soon as its repository answers. Pure.

import type { Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { ChangeSet } from "../base/change-set.ts";
import { eventOf } from "../base/command.ts";

/**
 * Cancels the volume's restore, if it has one. Returns the state without it. Further changes to the volume's backup
 * record must start from that state, or they would bring the restore back.
 */
export function endRestore(state: State, changeSet: ChangeSet, { id, name }: Volume): State {
  const { run, ...record } = state.volumeBackup.get(id) ?? { id };
  if (run?.kind !== "restore") return state;
  const outcome =
    run.mayDeletePrevious === true
      ? "If --delete-previous has already deleted the previous data, `davit status` reports the loss within a minute"
      : "It has not changed the data";
  const message = `the restore of volume ${name} is cancelled. ${outcome}`;
  changeSet.addChange({ op: "put", kind: "volumeBackup", record });
  changeSet.addEvent(eventOf("volume.restore_cancelled", { id, name }, message));
  return { ...state, volumeBackup: new Map(state.volumeBackup).set(id, record) };
}

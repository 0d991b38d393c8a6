// Handles a move whose target lacks space because it has an old copy. `--delete-previous` may delete only the old copy of
// the volume that the user has named, not those of the volumes that move along. Pure.

import { DavitError } from "../../base/errors.ts";
import { oldDataNodesOf } from "../../facts/volumes/volume-replicas.ts";
import type { Volume } from "../../model/records.ts";
import type { VolumeTransfer } from "../../model/volumes/volume-transfer.ts";
import type { State } from "../../model/world.ts";
import type { Command } from "../base/command.ts";
import { startedTransfers } from "./volume-transfers.ts";
import { removeStaleData } from "./volumes.ts";

/** Makes a move first delete its volume's old copy on the target. Throws `conflict` if other old copies are in the way. */
export function withOldCopyDeleted(move: Command<Volume>, noSpace: DavitError): Command<Volume> {
  return (state, context) => {
    const outcome = move(state, context);
    const [transfer] = startedTransfers(outcome.changes);
    if (transfer === undefined) return outcome;
    const { id, name } = outcome.result;
    const oldCopies = oldCopiesOnTarget(state, transfer);
    if (oldCopies.some((other) => other !== name)) throw oldCopyError(noSpace, oldCopies, name);
    const { changes, events } = removeStaleData(id, transfer.to)(state, context);
    return { ...outcome, changes: [...changes, ...outcome.changes], events: [...events, ...outcome.events] };
  };
}

/** Names the volumes of a move that have an outdated copy on its target. A second copy does not count: no move deletes it. */
export function oldCopiesOnTarget(state: State, { volumeIds, to }: VolumeTransfer): readonly string[] {
  const volumes = volumeIds.flatMap((id) => state.volume.get(id) ?? []);
  return volumes.filter((volume) => oldDataNodesOf(state, volume).includes(to)).map(({ name }) => name);
}

/** Adds the ways to make space to the error of the target node. */
export function oldCopyError(
  { message, kind }: DavitError,
  oldCopies: readonly string[],
  namedVolume: string,
): DavitError {
  const others = oldCopies.filter((name) => name !== namedVolume);
  const deletion =
    others.length === 0
      ? "add --delete-previous (API: deletePrevious), which deletes the old data there for good"
      : `save the old data with \`davit volume export VOLUME --node NODE\`, and run \`davit volume prune ${oldCopies.join(" ")}\`. --delete-previous does not delete that of ${others.join(", ")}, which this command does not name`;
  return new DavitError("conflict", `${message}, because the old data on that node takes up space`, {
    kind,
    hint: `free some space on that node, or use another one. Or ${deletion}`,
  });
}

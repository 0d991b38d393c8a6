// Remembers the names of removed volumes, secrets and networks that a confined stack could take next, such as
// `shop_a_data` for the stack `shop`. The coordinator's backups still have those objects. If the confined stack reused
// such a name, a restore would make it share the object with the former owner. Pure.

import type { Command } from "../commands/base/command.ts";
import { confinedPatternsOf } from "../facts/access/confined-stacks.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { stateAfter } from "../model/draft-state.ts";
import { type FormerName, listOf, putEntry, replaceList } from "../model/lists.ts";
import type { Change } from "../model/records.ts";
import { matchesStack } from "../model/services/stack-name.ts";
import type { State } from "../model/world.ts";

/** Far more than a cluster removes between two backups of its coordinator. */
const MAX_FORMER_NAMES = 2_000;

/** Makes a command record the names that its removals would leave to a confined stack. */
export function recordFormerNames<Result>(command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const removed = outcome.changes
      .flatMap((change) => removedNameOf(state, change) ?? [])
      .filter((former) => fitsOtherStack(state, former));
    if (removed.length === 0) return outcome;
    const after = stateAfter(state, [...outcome.changes, ...removed.map((one) => putEntry("formerName", one))]);
    const names = listOf(after, "formerName").slice(-MAX_FORMER_NAMES);
    return { ...outcome, changes: [...outcome.changes, ...replaceList(state, "formerName", names)] };
  };
}

function removedNameOf(state: State, change: Change): FormerName | undefined {
  const { kind } = change;
  if (change.op !== "delete" || (kind !== "volume" && kind !== "secret" && kind !== "network")) return undefined;
  const [record, volume] = [state[kind].get(change.id), state.volume.get(change.id)];
  // Replaced data has a name that nobody chooses, and a volume without an owner may have been the confined stack's own.
  if (record === undefined || (volume?.originalName ?? volume?.isUnclaimed) !== undefined) return undefined;
  const { name, stack } = record;
  return { kind, name: volume === undefined ? name : declaredVolumeName(volume), ...(stack && { stack }) };
}

/**
 * Whether another stack has names that begin like this one. That stack may get its token later. But the names of a
 * confined owner count only if it has one now, because that owner could otherwise push all other names out of the list.
 */
function fitsOtherStack(state: State, { name, stack: owner }: FormerName): boolean {
  const stacks = [...name.matchAll(/_/g)].map(({ index }) => name.slice(0, index)).filter((stack) => stack !== owner);
  if (confinedPatternsOf(state, owner).length === 0) return stacks.length > 0;
  return stacks.some((stack) => confinedPatternsOf(state, stack).some((pattern) => !matchesStack(pattern, owner)));
}

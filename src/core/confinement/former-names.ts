// Remembers the names of removed volumes, secrets and networks that a confined stack could take next, such as
// `shop_a_data` for the stack `shop`. The coordinator's backups still have those objects. If the confined stack reused
// such a name, a restore would make it share the object with the former owner. Pure.

import type { Command } from "../commands/command.ts";
import { confinedPatternsOf } from "../facts/confined-stacks.ts";
import { clusterAfter } from "../facts/nodes.ts";
import { declaredVolumeName } from "../facts/per-replica-volumes.ts";
import type { Change, FormerName } from "../model/records.ts";
import { matchesStack } from "../model/stack-name.ts";
import type { State } from "../model/world.ts";

/** Only names that begin with another, confined stack's name are recorded, so most clusters have none. */
const MAX_FORMER_NAMES = 2_000;

/** Makes a command record the names that its removals would leave to a confined stack. */
export function recordFormerNames<Result>(command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    const removed = outcome.changes
      .flatMap((change) => removedNameOf(state, change) ?? [])
      .filter((former) => fitsOtherConfinedStack(state, former));
    if (removed.length === 0) return outcome;
    const cluster = clusterAfter(state, outcome.changes);
    const byKey = new Map([...(cluster.formerNames ?? []), ...removed].map((one) => [`${one.kind} ${one.name}`, one]));
    const record = { ...cluster, formerNames: [...byKey.values()].slice(-MAX_FORMER_NAMES) };
    return { ...outcome, changes: [...outcome.changes, { op: "put", kind: "cluster", record }] };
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

/** Whether a confined token that does not cover the owner has a stack whose names begin like this one. */
function fitsOtherConfinedStack(state: State, { name, stack: owner }: FormerName): boolean {
  return name
    .matchAll(/_/g)
    .some(({ index }) =>
      confinedPatternsOf(state, name.slice(0, index)).some((pattern) => !matchesStack(pattern, owner)),
    );
}

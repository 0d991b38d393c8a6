// Finds who has a name, as one stack sees it. Specifications refer to objects by name, and a name outlives its object:
// in data on a node, in tasks that a restore knows nothing of, and in the coordinator's backups. Pure.

import { listOf } from "../model/lists.ts";
import { namedConfigsOf } from "../model/services/named-config.ts";
import type { State } from "../model/world.ts";
import { reservedForOthers } from "./reserved-after-restore.ts";

export type NamedKind = "service" | "volume" | "network" | "secret";
export type OwnedKind = NamedKind | "config";

export type Owner =
  /** The stack has created the object or left the data, even if under a name that needs a grant. */
  | "stack"
  /** The object is shared, external or another stack's. */
  | "other"
  /** Somebody else's removed volume has left data on a node, which a new volume would get. */
  | "left_data"
  /** A restore has lost somebody else's object: see reserved-after-restore.ts. */
  | "lost"
  /** Somebody else's object was removed: see former-names.ts. */
  | "former"
  | "free";

type Entry = readonly [name: string, stack: string | undefined];

/** Returns the table for one kind of object. Its first matching row gives the owner. */
export function ownerTable(state: State, stack: string, kind: OwnedKind): (name: string) => Owner {
  const records = new Map(recordEntries(state, kind));
  const leftData = new Map(kind === "volume" ? leftDataEntries(state) : []);
  const lost = kind === "config" ? [] : reservedForOthers(state, stack).names[kind];
  const former = new Set(
    listOf(state, "formerName").flatMap((one) => (one.kind === kind && one.stack !== stack ? one.name : [])),
  );
  return (name) => {
    if (records.has(name)) return records.get(name) === stack ? "stack" : "other";
    if (leftData.has(name)) return leftData.get(name) === stack ? "stack" : "left_data";
    if (lost.includes(name)) return "lost";
    // A volume can also have the name of another volume's replica.
    return former.has(name) || former.has(withoutReplicaNumber(name)) ? "former" : "free";
  };
}

/** Whether a container that uses the name would get something of somebody else's. */
export function isOthers(owner: Owner): boolean {
  return owner === "other" || owner === "left_data";
}

/** An external volume or network has no owner. Its `stack` field only names the first stack that referred to it. */
function entryOf(record: { readonly name: string; readonly stack?: string; readonly external?: boolean }): Entry {
  return [record.name, record.external === true ? undefined : record.stack];
}

function recordEntries(state: State, kind: OwnedKind): readonly Entry[] {
  if (kind === "config") return namedConfigsOf(state).map(entryOf);
  if (kind !== "network") return [...state[kind].values()].map(entryOf);
  // A network that was kept for other stacks still belongs to the stack that created it.
  return [...state.network.values()].map((one) => (one.isKeptForOthers ? [one.name, one.stack] : entryOf(one)));
}

function leftDataEntries(state: State): readonly Entry[] {
  const entries = [
    ...listOf(state, "removedVolume"),
    ...[...state.volumeDeletion.values()].map(({ id, ...deletion }) => ({ ...deletion, name: id })),
  ].map(entryOf);
  return [...entries.map(([name, stack]): Entry => [withoutReplicaNumber(name), stack]), ...entries];
}

function withoutReplicaNumber(name: string): string {
  return name.replace(/\.\d+$/, "");
}

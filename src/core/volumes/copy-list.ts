// Keeps the list of a volume's copies in one form, for the four functions that change it, and saves the result. Pure.

import type { NodeId } from "../base/ids.ts";
import { type Settable, withSetFields } from "../base/set-fields.ts";
import { holdersOf, nodesWith } from "../facts/volumes/copies.ts";
import type { Change } from "../model/records.ts";
import type { Lineage } from "../model/volumes/data-history.ts";
import type { Copy, CurrentCopy, VolumePin } from "../model/volumes/volume-pin.ts";

const ROLES: readonly Copy["role"][] = ["current", "inactive", "discarded", "foreign", "unchecked"];

/** Returns a change that saves the pin, or deletes it if it says nothing. */
export function putPin(pin: VolumePin): Extract<Change, { kind: "volumePin" }> {
  return nodesWith(pin, "current", "inactive", "foreign").length === 0 && pin.conflict === undefined
    ? { op: "delete", kind: "volumePin", id: pin.id }
    : { op: "put", kind: "volumePin", record: pin };
}

/** Returns the record with these fields. One that is `undefined` or `false` is removed. */
export function withFields<Value extends object>(value: Value, fields: Partial<Settable<NoInfer<Value>>>): Value {
  return withSetFields<Value>({ ...value, ...fields });
}

/** Sorts the copies by role. A copy that davit has taken into use is no longer foreign or discarded. */
export function withCopies(pin: VolumePin, copies: readonly Copy[]): VolumePin {
  const holders = holdersOf({ ...pin, copies });
  const remaining = copies.filter(
    ({ role, nodeId }) => (role !== "foreign" && role !== "discarded") || !holders.includes(nodeId),
  );
  return { ...pin, copies: remaining.toSorted((a, b) => ROLES.indexOf(a.role) - ROLES.indexOf(b.role)) };
}

export function mapCurrent(pin: VolumePin, fieldsOf: (copy: CurrentCopy) => Partial<Settable<CurrentCopy>>): VolumePin {
  return withCopies(
    pin,
    pin.copies.map((copy) => (copy.role === "current" ? withFields(copy, fieldsOf(copy)) : copy)),
  );
}

export function withTie(pin: VolumePin, nodeIds: readonly NodeId[]): VolumePin {
  return mapCurrent({ ...pin, isShared: true }, ({ nodeId }) => ({ isTied: nodeIds.includes(nodeId) }));
}

/** What nodes have reported about a generation, and what moves have copied into it, does not hold for the next one. */
export function withLineage(pin: VolumePin, lineage: Lineage | undefined): VolumePin {
  return mapCurrent(withoutMoves(withFields(pin, { lineage })), () => ({ dataId: undefined, content: undefined }));
}

export function withoutMoves(pin: VolumePin): VolumePin {
  const copies = pin.copies
    .filter(({ role }) => role !== "discarded")
    .map((copy) =>
      copy.role === "inactive" && copy.cause === "moved" ? withFields(copy, { cause: undefined }) : copy,
    );
  return withCopies(pin, copies);
}

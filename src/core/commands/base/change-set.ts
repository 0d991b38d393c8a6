// Collects the changes and events of one run of a command. Each change to an indexed record increments its index, with
// the precondition that the index is still the one the command read (optimistic locking). Pure.

import { DavitError } from "../../base/errors.ts";
import type { Change, EventDraft, RecordKinds } from "../../model/records.ts";
import type { CommandOutcome, RecordPrecondition } from "./command.ts";

/** The kinds of records that have an index (a version counter). */
export type IndexedKind =
  | "service"
  | "node"
  | "volume"
  | "network"
  | "userToken"
  | "registryLogin"
  | "certificate"
  | "secret";
/** A record without its index. */
export type Unindexed<Kind extends IndexedKind> = Omit<RecordKinds[Kind], "index">;

export class ChangeSet {
  readonly #changes: Change[] = [];
  readonly #preconditions: RecordPrecondition[] = [];
  readonly #events: EventDraft[] = [];

  /** Creates a record and returns it with index 1. */
  create<Kind extends IndexedKind>(kind: Kind, fields: Unindexed<Kind>): RecordKinds[Kind] {
    return this.replace(kind, undefined, fields);
  }

  /** Updates a record, or creates it if there is none `before`. Returns it with its new index. */
  replace<Kind extends IndexedKind>(
    kind: Kind,
    before: RecordKinds[Kind] | undefined,
    after: Unindexed<Kind>,
  ): RecordKinds[Kind] {
    const { id, index } = before ?? { id: after.id, index: 0 };
    const record = { ...after, index: index + 1 } as unknown as RecordKinds[Kind];
    this.#preconditions.push({ kind, id, index });
    this.#changes.push({ op: "put", kind, record } as unknown as Change);
    return record;
  }

  remove<Kind extends IndexedKind>(kind: Kind, before: RecordKinds[Kind]): void {
    this.#preconditions.push({ kind, id: before.id, index: before.index });
    this.#changes.push({ op: "delete", kind, id: before.id });
  }

  /** Adds a change to a record that has no index. */
  addChange(change: Change): void {
    this.#changes.push(change);
  }

  addChanges(changes: readonly Change[]): void {
    for (const change of changes) this.addChange(change);
  }

  addEvent(event: EventDraft): void {
    this.#events.push(event);
  }

  finish<Result>(result: Result): CommandOutcome<Result> {
    return { changes: this.#changes, preconditions: this.#preconditions, events: this.#events, audit: [], result };
  }
}

/** The index that the caller expects. `"any"` (`If-Match: *`) matches any existing record. */
export type IfMatch = number | "any";

/** Throws `out_of_sequence` if the record has a different index or no longer exists. */
export function checkRecordVersion(
  subject: string,
  record: { readonly index: number } | undefined,
  ifMatch: IfMatch | undefined,
): void {
  if (ifMatch === undefined || (record !== undefined && (ifMatch === "any" || ifMatch === record.index))) return;
  const reason =
    record === undefined
      ? "it does not exist, and If-Match requires that it does"
      : `its index is ${record.index}, not ${ifMatch}: somebody changed it in the meantime`;
  throw new DavitError("out_of_sequence", `cannot change ${subject}: ${reason}`, {
    hint: "read it again, then repeat the change with the new index",
  });
}

// Defines the interface to the persistent store: load all records, commit a batch and read the history. The commit
// queue ensures that only one commit runs at a time.

import type { DeniedRequest } from "#core/facts/access/denied-requests.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { AuditDraft, AuditEntry, Change, DavitEvent, EventDraft, RecordKind } from "#core/model/records.ts";
import type { MutableState } from "#core/model/world.ts";

/**
 * A condition for a commit: the record's version number must equal `index`. An `index` of 0 means that the record must
 * not exist. If the condition is not met, the whole commit fails with `out_of_sequence`.
 */
export type Precondition = { readonly kind: RecordKind; readonly id: string; readonly index: number };

export type Commit = {
  /**
   * The coordinator's epoch, which increases with each start. It must be the store's newest epoch. Otherwise another
   * coordinator has started, and the commit fails with `forked_history`.
   */
  readonly epoch: number;
  readonly atMs: number;
  readonly changes: readonly Change[];
  readonly preconditions: readonly Precondition[];
  readonly events: readonly EventDraft[];
  readonly audit: readonly AuditDraft[];
};

export type CommitResult = { readonly revision: number; readonly events: readonly DavitEvent[] };

export type LoadedState = {
  readonly state: MutableState;
  readonly revision: number;
  /** All epochs (runs of the coordinator), oldest first. */
  readonly epochHistory: EpochHistory;
  /** Small persistent values by name, such as the longest lease granted. */
  readonly settings: ReadonlyMap<string, string>;
  /** Changes that a standby must commit first when it has taken over. */
  readonly takeoverChanges?: readonly Change[];
};

export interface Store {
  /** Loads the whole state. Called once, at start-up. */
  load(): Promise<LoadedState>;
  /**
   * Records a new epoch (one run of the coordinator) at the end of the stored list of epochs. Rejects with
   * `forked_history` if another coordinator has started in the meantime.
   */
  beginEpoch(next: Epoch): Promise<void>;
  /**
   * The commit is on disk when this resolves. After `out_of_sequence`, `forked_history` or DiskFullError, the store is
   * unchanged. After any other `storage_failed` the outcome is unknown, so the caller must end the process and reload.
   */
  commit(commit: Commit): Promise<CommitResult>;
  putSetting(epoch: number, name: string, value: string): Promise<void>;
  /** Returns the events after `sinceSeq`, oldest first. From `oldestSeq` on none is deleted; earlier ones may be. */
  events(
    sinceSeq: number,
    limit: number,
  ): Promise<{ readonly events: readonly DavitEvent[]; readonly oldestSeq: number; readonly newestSeq: number }>;
  audit(sinceSeq: number, limit: number): Promise<readonly AuditEntry[]>;
  /**
   * Records refused requests in the audit trail, and merges each into a matching entry if there is one. The entries for
   * refused requests have their own quota. Recording them does not change the store's revision.
   */
  auditDeniedRequests(epoch: number, refusals: readonly DeniedRequest[]): Promise<void>;
  close(): Promise<void>;
}

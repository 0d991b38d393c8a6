// Simulates the coordinator's database in memory, with synced and unsynced transactions. Both survive a process crash.
// A power loss can drop an unsynced transaction, always as a whole.

import { DavitError, DiskFullError } from "#core/base/errors.ts";
import { invariant } from "#core/base/invariant.ts";
import { mergeDeniedRequests, type DeniedRequest } from "#core/facts/access/denied-requests.ts";
import type { Epoch } from "#core/model/nodes/lease.ts";
import type { AuditEntry, DavitEvent } from "#core/model/records.ts";
import { applyChanges, copyState, emptyState, type MutableState } from "#core/model/world.ts";
import type { PairRecord } from "#core/pair/pair-record.ts";
import type { Commit, CommitResult, Precondition, LoadedState, Store } from "#ports/store.ts";
import type { Lifetime, Scheduler } from "../kernel/scheduler.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";

/** The number of events, and of audit entries, that the real store keeps. */
const KEPT_ENTRIES = 10_000;

export const SIM_SCHEMA = 16;

export type StoreHealth = {
  readonly syncMs: number;
  /** While set, writes fail with this message. The caller cannot know whether a failed write reached the disk. */
  readonly fault?: string;
  /** While set, writes fail and change nothing. */
  readonly isFull?: boolean;
};

export const GOOD_STORE: StoreHealth = { syncMs: 3 };

/** One transaction in the log. */
type LogEntry = {
  readonly commit: Commit;
  readonly revision: number;
  readonly events: readonly DavitEvent[];
  readonly audit: readonly AuditEntry[];
};

/** Called for each transaction when it becomes durable. */
export type DurableCallback = (commit: Commit, revision: number, state: MutableState) => void;

/** The database file on one machine's disk. */
export class StoreFile {
  state: MutableState = emptyState();
  revision = 0;
  chain: readonly Epoch[] = [];
  readonly settings = new Map<string, string>();
  events: DavitEvent[] = [];
  audit: AuditEntry[] = [];
  eventSeq = 0;
  auditSeq = 0;
  /** The transaction that is written but not synced. There is at most one, because only one commit is in flight. */
  unsynced: LogEntry | undefined;
  health: StoreHealth = GOOD_STORE;
  /** A commit that began on a slow disk is under way. It stays slow if the disk recovers. */
  hasSlowCommit = false;
  row: PairRecord | undefined;
  position = 0;
  schema = SIM_SCHEMA;
  /** The last revision of each epoch, by nonce. It shows whether the file contains a given commit. */
  lastRevisions: Record<string, number> = {};
  /** The small files beside the database. */
  readonly files = new Map<string, string>();
  /** How many databases were kept because a takeover had overruled them. */
  replacedCount = 0;
  onDurable: DurableCallback = () => {};
  /** Called for each transaction when it is submitted, before anything is written. */
  onSubmit: (commit: Commit) => void = () => {};
  onEpoch: (chain: readonly Epoch[]) => void = () => {};

  /** Returns a copy of the file, like an old backup or a clone of the machine. */
  copy(): StoreFile {
    const copy = new StoreFile();
    copy.state = copyState(this.state);
    copy.revision = this.revision;
    copy.chain = this.chain;
    for (const [name, value] of this.settings) copy.settings.set(name, value);
    copy.events = [...this.events];
    copy.audit = [...this.audit];
    copy.eventSeq = this.eventSeq;
    copy.auditSeq = this.auditSeq;
    return copy;
  }

  sync(): void {
    this.hasSlowCommit = false;
    const entry = this.unsynced;
    if (entry === undefined) return;
    this.unsynced = undefined;
    this.apply(entry);
    this.onDurable(entry.commit, entry.revision, this.state);
  }

  /** Checks a commit, and numbers it and its history. */
  prepare(commit: Commit): LogEntry {
    this.checkEpoch(commit.epoch);
    for (const guard of commit.preconditions) checkPrecondition(this.state, guard);
    for (const change of commit.changes) if (change.op === "put") checkIntegers(change.kind, change.record);
    const revision = this.revision + 1;
    const { atMs } = commit;
    return {
      commit,
      revision,
      events: commit.events.map((draft, at) => ({ ...draft, revision, seq: this.eventSeq + at + 1, atMs })),
      audit: commit.audit.map((draft, at) => ({ ...draft, revision, seq: this.auditSeq + at + 1, atMs })),
    };
  }

  checkEpoch(epoch: number): void {
    if (epoch !== newestEpoch(this)) throw staleCoordinatorError(epoch, newestEpoch(this));
  }

  addEpoch(next: Epoch): void {
    if (next.epoch !== newestEpoch(this) + 1) throw staleCoordinatorError(next.epoch, newestEpoch(this));
    this.chain = [...this.chain, next];
  }

  addDeniedRequests(epoch: number, refusals: readonly DeniedRequest[]): void {
    this.checkEpoch(epoch);
    const { replacedSeqs: gone, entries } = mergeDeniedRequests(
      this.audit.filter(({ outcome }) => outcome === "refused"),
      refusals,
    );
    const { revision } = this;
    this.audit = this.audit.filter(({ seq }) => !gone.includes(seq));
    this.audit.push(...entries.map((entry) => ({ ...entry, revision, seq: (this.auditSeq += 1) })));
  }

  apply(entry: LogEntry): void {
    this.lastRevisions[this.chain.at(-1)?.nonce ?? ""] = entry.revision;
    applyChanges(this.state, entry.commit.changes);
    this.revision = entry.revision;
    this.events.push(...entry.events);
    this.audit.push(...entry.audit);
    this.eventSeq = entry.events.at(-1)?.seq ?? this.eventSeq;
    this.auditSeq = entry.audit.at(-1)?.seq ?? this.auditSeq;
    if (this.events.length > 2 * KEPT_ENTRIES) this.events.splice(0, this.events.length - KEPT_ENTRIES);
    if (this.audit.length > 2 * KEPT_ENTRIES) this.audit.splice(0, this.audit.length - KEPT_ENTRIES);
  }

  /** A process crash loses nothing, because the operating system already has the written data. */
  processEnded(): void {
    this.sync();
  }

  /**
   * `keep` says whether the unsynced transaction reached the disk completely. A torn one fails its checksum and is
   * dropped.
   */
  powerLost(keep: boolean): void {
    this.hasSlowCommit = false;
    if (keep) this.sync();
    this.unsynced = undefined;
  }
}

/** The Store through which one process uses the file. */
export class SimStore implements Store {
  readonly #file: StoreFile;
  readonly #scheduler: Pick<Scheduler, "after" | "later">;
  readonly #chance: SeededRandom;
  readonly #lifetime: Lifetime;

  constructor(
    file: StoreFile,
    scheduler: Pick<Scheduler, "after" | "later">,
    chance: SeededRandom,
    lifetime: Lifetime,
  ) {
    this.#file = file;
    this.#scheduler = scheduler;
    this.#chance = chance;
    this.#lifetime = lifetime;
  }

  load(): Promise<LoadedState> {
    return this.#afterDiskDelay(() => {
      const { state, revision, chain: epochHistory, settings } = this.#file;
      return { state: copyState(state), revision, epochHistory, settings: new Map(settings) };
    });
  }

  beginEpoch(next: Epoch): Promise<void> {
    return this.#afterDiskDelay(() => {
      this.#file.addEpoch(next);
      this.#file.onEpoch(this.#file.chain);
    });
  }

  commit(commit: Commit): Promise<CommitResult> {
    const file = this.#file;
    file.onSubmit(commit);
    const { syncMs, fault, isFull = false } = file.health;
    file.hasSlowCommit = syncMs > GOOD_STORE.syncMs;
    const waitMs = syncMs * (0.5 + this.#chance.fraction());
    return new Promise((resolve, reject) => {
      this.#scheduler.after(waitMs * this.#chance.fraction(), this.#lifetime, () => {
        try {
          if (isFull) throw new DiskFullError("the coordinator's disk is full");
          file.unsynced = file.prepare(commit);
        } catch (error) {
          file.hasSlowCommit = false;
          reject(error);
          return;
        }
        const { unsynced } = file;
        this.#scheduler.after(waitMs / 2, this.#lifetime, () => {
          if (fault !== undefined) {
            // A failed write may or may not be in the log.
            file.powerLost(this.#chance.happens(0.5));
            reject(new DavitError("storage_failed", `use the store: ${fault}`));
            return;
          }
          file.sync();
          resolve({ revision: unsynced?.revision ?? file.revision, events: unsynced?.events ?? [] });
        });
      });
    });
  }

  putSetting(epoch: number, name: string, value: string): Promise<void> {
    return this.#afterDiskDelay(() => {
      this.#file.checkEpoch(epoch);
      this.#file.settings.set(name, value);
    });
  }

  events(
    sinceSeq: number,
    limit: number,
  ): Promise<{ readonly events: readonly DavitEvent[]; readonly oldestSeq: number; readonly newestSeq: number }> {
    return this.#afterDiskDelay(() => {
      const kept = this.#file.events.slice(-KEPT_ENTRIES);
      const events = kept.filter((event) => event.seq > sinceSeq).slice(0, limit);
      return { events, oldestSeq: kept[0]?.seq ?? 0, newestSeq: kept.at(-1)?.seq ?? 0 };
    });
  }

  audit(sinceSeq: number, limit: number): Promise<readonly AuditEntry[]> {
    return this.#afterDiskDelay(() =>
      this.#file.audit
        .slice(-KEPT_ENTRIES)
        .filter((entry) => entry.seq > sinceSeq)
        .slice(0, limit),
    );
  }

  auditDeniedRequests(epoch: number, refusals: readonly DeniedRequest[]): Promise<void> {
    return this.#afterDiskDelay(() => this.#file.addDeniedRequests(epoch, refusals));
  }

  close(): Promise<void> {
    return this.#afterDiskDelay(() => this.#file.sync());
  }

  #afterDiskDelay<Result>(work: () => Result): Promise<Result> {
    return this.#scheduler.later(this.#file.health.syncMs * this.#chance.fraction(), this.#lifetime, work);
  }
}

function newestEpoch(file: StoreFile): number {
  return file.chain.at(-1)?.epoch ?? 0;
}

function checkPrecondition(state: MutableState, { kind, id, index }: Precondition): void {
  const record = state[kind].get(id) as { readonly index?: number } | undefined;
  const found = record?.index ?? 0;
  if (found !== index)
    throw new DavitError("out_of_sequence", `cannot change ${kind} ${id}: its index is ${found}, not ${index}`);
}

/** Rejects fractional numbers, as the strict tables of the real database do. */
function checkIntegers(kind: string, record: object): void {
  for (const [name, value] of Object.entries(record) as readonly (readonly [string, unknown])[])
    invariant(typeof value !== "number" || Number.isInteger(value), `${kind}.${name} is ${String(value)}`);
}

function staleCoordinatorError(wanted: number, newest: number): DavitError {
  return new DavitError(
    "forked_history",
    `cannot save the change: another coordinator uses this database (its epoch is ${newest}, that of this one ${wanted})`,
  );
}

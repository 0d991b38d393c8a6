// Implements the coordinator's operations on the SQLite database: loading records, committing changes and reading
// history. It is synchronous and runs in its own worker thread, so the coordinator's heartbeats never wait for the disk.
// Each start of the coordinator is an epoch, and only the newest epoch may commit.

import { join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { mergeDeniedRequests, type DeniedRequest } from "#core/facts/access/denied-requests.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { AuditDraft, AuditEntry, Change, DavitEvent, RecordKind } from "#core/model/records.ts";
import { RECORD_KINDS } from "#core/model/world.ts";
import type { Commit, CommitResult, Precondition } from "#ports/store.ts";
import type { DatabaseSnapshot } from "#store/messages.ts";
import { MIGRATIONS } from "#store/migrations.ts";
import { Connection } from "./connection.ts";
import { adoptEpochs, readEpochHistory } from "./epochs.ts";
import { lockFile } from "./file-lock.ts";
import { checkAppliedMigrations, migrate, readRecords } from "./migrate.ts";
import { type Pragmas, pragmasOf } from "./open-database.ts";
import { savePreMigrationDatabase, addEpochToPreMigrationDatabases } from "./pre-migration.ts";
import { Replica } from "./replica.ts";
import { storageError } from "./storage-error.ts";
import { upsertSql, upsertValues, TABLES } from "./tables.ts";
import { clearInUseMark, markInUse, withoutInUseMark } from "./wal-mark.ts";

/**
 * How many events and how many audited changes are kept. That is weeks of history for a small cluster, and a few
 * megabytes.
 */
export const HISTORY_LIMIT = 10_000;
/**
 * Beyond that limit, each caller keeps this many of its newest audited changes, so that a token cannot erase the others'
 * by making many changes. These older entries are at most HISTORY_LIMIT again.
 */
export const CHANGES_KEPT_PER_ACTOR = 500;
/** Likewise, each stack keeps this many of its newest events, so that a busy stack cannot push out the others'. */
const EVENTS_KEPT_PER_STACK = 500;
/**
 * How many audit entries for denied requests are kept. They have their own limit, so that many denials cannot push out
 * the record of changes.
 */
export const DENIED_REQUEST_HISTORY_LIMIT = 1_000;
const IS_DENIED_SQL = "json_extract(record, '$.outcome') = 'refused'";
/** The number of written rows between two trims of the history. A trim scans a table, so it runs rarely. */
const TRIM_INTERVAL_ROWS = 500;

export type LoadedRows = {
  readonly records: readonly (readonly [RecordKind, readonly { readonly id: string }[]])[];
  readonly revision: number;
  readonly epochHistory: readonly Epoch[];
  readonly settings: readonly (readonly [string, string])[];
};

export class StoreDatabase {
  readonly connection: Connection;
  readonly replica: Replica;
  readonly #unlock: () => void;
  /**
   * History rows written since the last trim. The number is unknown at start-up, so the first write triggers a trim.
   */
  #rowsSinceTrim = TRIM_INTERVAL_ROWS;

  /**
   * A pair is a primary coordinator and its standby, whose databases must match. With `defersPairMigration`, the
   * database of either member is not migrated until `migrate` is called.
   */
  constructor(dataDir: string, allowLostChanges = false, defersPairMigration = false) {
    const path = join(dataDir, "davit.db");
    this.#unlock = lockFile(join(dataDir, "lock"));
    try {
      this.connection = new Connection(path, allowLostChanges);
      this.replica = new Replica(this.connection);
      if (defersPairMigration && this.connection.hasPairRecord)
        checkAppliedMigrations(this.connection.database, MIGRATIONS);
      else this.#migrate();
    } catch (error) {
      this.#unlock();
      throw storageError(error, path);
    }
  }

  /**
   * Returns the connection's settings. `synchronous` is always 2 (FULL) and `journalMode` is always "wal", because
   * opening fails otherwise.
   */
  pragmas(): Pragmas {
    return pragmasOf(this.connection.database);
  }

  load(kinds: readonly RecordKind[] = RECORD_KINDS): LoadedRows {
    const records = [...readRecords(this.connection.database, kinds, this.replica.head().schema)];
    const epochHistory = readEpochHistory(this.connection.database);
    const settings = this.connection.statement("SELECT name, value FROM setting").all() as {
      name: string;
      value: string;
    }[];
    return {
      records,
      revision: this.#revision(),
      epochHistory,
      settings: settings.map(({ name, value }) => [name, value]),
    };
  }

  beginEpoch(next: Epoch, atMs: number): void {
    this.connection.write(() => {
      const newest = this.connection.newestEpoch();
      if (next.epoch !== newest + 1) throw staleCoordinatorError(next.epoch, newest);
      this.connection.run("INSERT INTO epoch (epoch, nonce, at_ms) VALUES (?, ?, ?)", next.epoch, next.nonce, atMs);
      markInUse(this.connection.database, next.epoch);
    });
    // The database is now marked as in use. A checkpoint writes that mark to the main database file. If someone copies
    // the file without its write-ahead log, the mark reveals that the copy is incomplete.
    this.connection.database.exec("PRAGMA wal_checkpoint(PASSIVE)");
    addEpochToPreMigrationDatabases(this.connection.path, next, atMs);
  }

  adoptEpochs(epochs: EpochHistory, atMs: number): number {
    return this.connection.write(() => {
      // This write is rare, so its statements are not recorded for the standby. The standby gets a full copy instead.
      this.connection.dropRecording();
      return adoptEpochs(this.connection.database, epochs, atMs);
    });
  }

  commit(commit: Commit): CommitResult {
    return this.connection.write(() => {
      this.#checkEpoch(commit.epoch);
      for (const precondition of commit.preconditions) this.#checkPrecondition(precondition);
      const revision = this.#revision() + 1;
      this.connection.run("UPDATE meta SET revision = ?", revision);
      for (const change of commit.changes) this.#apply(change);
      const events = commit.events.map((draft): DavitEvent => {
        const row = this.connection.run(
          "INSERT INTO event (revision, at_ms, type, subject_kind, subject_id, record) VALUES (?, ?, ?, ?, ?, ?)",
          revision,
          commit.atMs,
          draft.type,
          draft.subject.kind,
          draft.subject.id,
          JSON.stringify(draft),
        );
        return { ...draft, revision, seq: Number(row.lastInsertRowid), atMs: commit.atMs };
      });
      for (const draft of commit.audit) this.#insertAudit(revision, commit.atMs, draft);
      this.#trimHistory(events.length + commit.audit.length);
      return { revision, events };
    });
  }

  putSetting(epoch: number, name: string, value: string): void {
    this.connection.write(() => {
      this.#checkEpoch(epoch);
      this.connection.run(
        "INSERT INTO setting (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        name,
        value,
      );
    });
  }

  events(sinceSeq: number, limit: number): { events: DavitEvent[]; oldestSeq: number; newestSeq: number } {
    const seqRange = this.connection.statement("SELECT min(seq) AS oldest, max(seq) AS newest FROM event").get() as {
      oldest: number | null;
      newest: number | null;
    };
    return {
      events: this.#history<DavitEvent>("event", sinceSeq, limit),
      oldestSeq: this.#seqAfterLastGap(seqRange.newest ?? 0) ?? seqRange.oldest ?? 0,
      newestSeq: seqRange.newest ?? 0,
    };
  }

  audit(sinceSeq: number, limit: number): AuditEntry[] {
    return this.#history<AuditEntry>("audit", sinceSeq, limit);
  }

  auditDeniedRequests(epoch: number, deniedRequests: readonly DeniedRequest[]): void {
    this.connection.write(() => {
      this.#checkEpoch(epoch);
      const existing = this.#history<AuditEntry>("audit", 0, Number.MAX_SAFE_INTEGER, IS_DENIED_SQL);
      const { replacedSeqs, entries } = mergeDeniedRequests(existing, deniedRequests);
      for (const seq of replacedSeqs) this.connection.run("DELETE FROM audit WHERE seq = ?", seq);
      const revision = this.#revision();
      for (const { atMs, ...draft } of entries) this.#insertAudit(revision, atMs, draft);
      this.#trimAudit(IS_DENIED_SQL, DENIED_REQUEST_HISTORY_LIMIT);
    });
  }

  snapshot(): DatabaseSnapshot {
    return { bytes: withoutInUseMark(this.connection.database.serialize()), revision: this.#revision() };
  }

  /** Applies the migrations that the constructor deferred. The standby then needs a full copy of the database. */
  migrate(): void {
    if (this.#migrate().length > 0) this.connection.onWrite({ head: this.replica.head() });
  }

  close(): void {
    this.connection.finalizeStatements();
    try {
      if (clearInUseMark(this.connection.database)) this.connection.database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
    } finally {
      this.connection.database.close();
      this.#unlock();
    }
  }

  #migrate(): readonly number[] {
    return migrate(this.connection.database, MIGRATIONS, (version) =>
      savePreMigrationDatabase(this.connection.database, this.connection.path, version),
    );
  }

  /** The newest HISTORY_LIMIT events have no gaps, so the search starts before them. */
  #seqAfterLastGap(newestSeq: number): number | undefined {
    const row = this.connection
      .statement(
        "SELECT seq FROM event WHERE seq <= ? AND seq - 1 NOT IN (SELECT seq FROM event) ORDER BY seq DESC LIMIT 1",
      )
      .get(newestSeq - HISTORY_LIMIT + 1) as { seq: number } | null;
    return row?.seq;
  }

  #history<Entry>(table: "event" | "audit", sinceSeq: number, limit: number, condition = "true"): Entry[] {
    const rows = this.connection
      .statement(
        `SELECT seq, revision, at_ms, record FROM ${table} WHERE seq > ? AND ${condition} ORDER BY seq LIMIT ?`,
      )
      .all(sinceSeq, limit) as {
      seq: number;
      revision: number;
      at_ms: number;
      record: string;
    }[];
    return rows.map(
      (row) =>
        ({ ...(JSON.parse(row.record) as object), seq: row.seq, revision: row.revision, atMs: row.at_ms }) as Entry,
    );
  }

  #apply(change: Change): void {
    if (change.op === "delete") this.connection.run(`DELETE FROM ${TABLES[change.kind].table} WHERE id = ?`, change.id);
    else this.connection.run(upsertSql(change.kind), ...upsertValues(change.kind, change.record));
  }

  #checkPrecondition(precondition: Precondition): void {
    const row = this.connection
      .statement(`SELECT json_extract(record, '$.index') AS idx FROM ${TABLES[precondition.kind].table} WHERE id = ?`)
      .get(precondition.id) as { idx: number } | null;
    const index = row?.idx ?? 0;
    if (index === precondition.index) return;
    throw new DavitError(
      "out_of_sequence",
      `cannot change ${precondition.kind} ${precondition.id}: its index (version counter) is ${index}, not ${precondition.index}`,
      {
        hint: "somebody changed it in the meantime: read it again, then repeat the change",
      },
    );
  }

  #insertAudit(revision: number, atMs: number, draft: AuditDraft): void {
    this.connection.run(
      "INSERT INTO audit (revision, at_ms, actor, action, record) VALUES (?, ?, ?, ?, ?)",
      revision,
      atMs,
      draft.actor,
      draft.action,
      JSON.stringify(draft),
    );
  }

  #trimHistory(writtenRows: number): void {
    this.#rowsSinceTrim += writtenRows;
    if (writtenRows === 0 || this.#rowsSinceTrim < TRIM_INTERVAL_ROWS) return;
    this.#rowsSinceTrim = 0;
    this.#trimEvents();
    this.#trimAuditedChanges();
  }

  /**
   * Events without a stack are grouped by the kind of their subject, because a stack causes some of them, such as those
   * of certificates. If too many older events remain, the groups with the most events lose theirs first.
   */
  #trimEvents(): void {
    const isOld = "seq <= (SELECT max(seq) FROM event) - ?1";
    const group = "coalesce(json_extract(record, '$.stack'), ' ' || subject_kind)";
    const ages = `SELECT seq, row_number() OVER (PARTITION BY ${group} ORDER BY seq DESC) AS age FROM event`;
    const kept = `SELECT seq FROM (${ages}) WHERE ${isOld} AND age <= ?2 ORDER BY age, seq DESC LIMIT ?1`;
    this.connection.run(
      `DELETE FROM event WHERE ${isOld} AND seq NOT IN (${kept})`,
      HISTORY_LIMIT,
      EVENTS_KEPT_PER_STACK,
    );
  }

  /** `age` counts from the newest change of all, and `actor_age` from the newest change of the same caller. */
  #trimAuditedChanges(): void {
    const ages = `SELECT seq, row_number() OVER (ORDER BY seq DESC) AS age,
      row_number() OVER (PARTITION BY actor ORDER BY seq DESC) AS actor_age FROM audit WHERE NOT ${IS_DENIED_SQL}`;
    const surplus = `SELECT seq FROM (${ages}) WHERE age > ? AND actor_age > ?`;
    this.connection.run(`DELETE FROM audit WHERE seq IN (${surplus})`, HISTORY_LIMIT, CHANGES_KEPT_PER_ACTOR);
    this.#trimAudit(`NOT ${IS_DENIED_SQL}`, 2 * HISTORY_LIMIT);
  }

  /** Deletes all but the newest `limit` audit entries that match a condition. */
  #trimAudit(condition: string, limit: number): void {
    const newestToDelete = `SELECT seq FROM audit WHERE ${condition} ORDER BY seq DESC LIMIT 1 OFFSET ?`;
    this.connection.run(`DELETE FROM audit WHERE ${condition} AND seq <= (${newestToDelete})`, limit);
  }

  #checkEpoch(epoch: number): void {
    const newest = this.connection.newestEpoch();
    if (epoch !== newest) throw staleCoordinatorError(epoch, newest);
  }

  #revision(): number {
    return (this.connection.statement("SELECT revision FROM meta").get() as { revision: number }).revision;
  }
}

function staleCoordinatorError(ownEpoch: number, newest: number): DavitError {
  return new DavitError(
    "forked_history",
    `cannot save the change: another coordinator uses this database (its epoch is ${newest}, this coordinator's is ${ownEpoch})`,
    {
      hint: "another coordinator was started with this database: stop the coordinator that reports this error",
    },
  );
}

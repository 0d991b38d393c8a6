// Implements all operations on the SQLite database: opening and checking it, loading records, committing changes and
// reading history. It is synchronous and runs in its own worker thread, so the coordinator's heartbeats never wait for
// the disk. Each start of the coordinator is an epoch, and only the newest epoch may commit.

import { Database, type Statement } from "bun:sqlite";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { DavitError } from "../../src/core/model/errors.ts";
import type { Epoch, EpochChain } from "../../src/core/model/lease.ts";
import type {
  AuditDraft,
  AuditEntry,
  Change,
  DavitEvent,
  RecordKind,
  RecordKinds,
} from "../../src/core/model/records.ts";
import { combineRefusals, type Refusal } from "../../src/core/model/refusals.ts";
import { RECORD_KINDS } from "../../src/core/model/world.ts";
import type { Commit, CommitResult, Precondition } from "../../src/ports/store.ts";
import type { DatabaseSnapshot } from "../../src/store/messages.ts";
import { MIGRATIONS } from "../../src/store/migrations.ts";
import { savePreMigrationDatabase, addEpochToPreMigrationDatabases } from "./pre-migration.ts";
import { adoptEpochs, readChain } from "./epochs.ts";
import { lockFile } from "./file-lock.ts";
import { parseRecord } from "./stored-names.ts";
import { hasWriteAheadLog, markClosed, markInUse, throwIfLogIsNeeded, withoutMark } from "./wal-mark.ts";
import { migrate, migrateBack } from "./migrate.ts";
import { createPrivateFile, restrictPermissions } from "./private-files.ts";
import { storageError } from "./storage-error.ts";
import { type Cell, putSql, putValues, TABLES } from "./tables.ts";

/**
 * How many events and how many audited changes are kept. That is weeks of history for a small cluster, and a few
 * megabytes.
 */
export const HISTORY_LIMIT = 10_000;
/**
 * How many audit entries for denied requests are kept. They have their own limit, so that many denials cannot push out
 * the record of changes.
 */
export const REFUSAL_HISTORY_LIMIT = 1_000;
const IS_REFUSED = "json_extract(record, '$.outcome') = 'refused'";
/** The number of written rows between two trims. Trimming needs a table scan, so it does not run on every write. */
const TRIM_INTERVAL_ROWS = 500;
/** The write-ahead log is checkpointed after this many 4 KiB pages, which keeps it near 4 MiB. */
const CHECKPOINT_PAGES = 1_000;

export type LoadedRows = {
  readonly records: readonly (readonly [RecordKind, readonly RecordKinds[RecordKind][]])[];
  readonly revision: number;
  /** The history of epochs. */
  readonly chain: readonly Epoch[];
  readonly settings: readonly (readonly [string, string])[];
};
export type Pragmas = { readonly synchronous: number; readonly journalMode: string };

export class StoreDatabase {
  readonly #database: Database;
  readonly #path: string;
  readonly #unlock: () => void;
  readonly #statements = new Map<string, Statement>();
  /**
   * History rows written since the last trim. The number is unknown at start-up, so the first write triggers a trim.
   */
  #rowsSinceTrim = TRIM_INTERVAL_ROWS;

  constructor(dataDir: string, allowLostChanges = false) {
    this.#path = join(dataDir, "davit.db");
    this.#unlock = lockFile(join(dataDir, "lock"));
    try {
      this.#database = openDatabase(this.#path, allowLostChanges);
      migrate(this.#database, MIGRATIONS, (version) => savePreMigrationDatabase(this.#database, this.#path, version));
    } catch (error) {
      this.#unlock();
      throw storageError(error, this.#path);
    }
  }

  /**
   * Returns the connection's settings. `synchronous` is always 2 (FULL) and `journalMode` is always "wal", because
   * opening fails otherwise.
   */
  pragmas(): Pragmas {
    return pragmasOf(this.#database);
  }

  load(): LoadedRows {
    const records = RECORD_KINDS.map((kind) => {
      const rows = this.#statement(`SELECT record FROM ${TABLES[kind].table} ORDER BY id`).all() as {
        record: string;
      }[];
      return [kind, rows.map((row) => parseRecord(kind, row.record))] as const;
    });
    const chain = readChain(this.#database);
    const settings = this.#statement("SELECT name, value FROM setting").all() as { name: string; value: string }[];
    return { records, revision: this.#revision(), chain, settings: settings.map(({ name, value }) => [name, value]) };
  }

  beginEpoch(next: Epoch, atMs: number): void {
    this.#database.transaction(() => {
      const newest = this.#newestEpoch();
      if (next.epoch !== newest + 1) throw staleCoordinatorError(next.epoch, newest);
      this.#statement("INSERT INTO epoch (epoch, nonce, at_ms) VALUES (?, ?, ?)").run(next.epoch, next.nonce, atMs);
      markInUse(this.#database, next.epoch);
    })();
    // The database is now marked as in use. A checkpoint writes that mark to the main database file. If someone copies
    // the file without its write-ahead log, the mark reveals that the copy is incomplete.
    this.#database.exec("PRAGMA wal_checkpoint(PASSIVE)");
    addEpochToPreMigrationDatabases(this.#path, next, atMs);
  }

  adoptEpochs(epochs: EpochChain, atMs: number): number {
    return adoptEpochs(this.#database, epochs, atMs);
  }

  commit(commit: Commit): CommitResult {
    return this.#database.transaction(() => {
      const newest = this.#newestEpoch();
      if (commit.epoch !== newest) throw staleCoordinatorError(commit.epoch, newest);
      for (const precondition of commit.preconditions) this.#checkPrecondition(precondition);
      const revision = this.#revision() + 1;
      this.#statement("UPDATE meta SET revision = ?").run(revision);
      for (const change of commit.changes) this.#apply(change);
      const events = commit.events.map((draft): DavitEvent => {
        const row = this.#statement(
          "INSERT INTO event (revision, at_ms, type, subject_kind, subject_id, record) VALUES (?, ?, ?, ?, ?, ?)",
        ).run(revision, commit.atMs, draft.type, draft.subject.kind, draft.subject.id, JSON.stringify(draft));
        return { ...draft, revision, seq: Number(row.lastInsertRowid), atMs: commit.atMs };
      });
      for (const draft of commit.audit) this.#insertAudit(revision, commit.atMs, draft);
      this.#trim(events.length + commit.audit.length);
      return { revision, events };
    })();
  }

  putSetting(epoch: number, name: string, value: string): void {
    this.#database.transaction(() => {
      const newest = this.#newestEpoch();
      if (epoch !== newest) throw staleCoordinatorError(epoch, newest);
      this.#statement(
        "INSERT INTO setting (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
      ).run(name, value);
    })();
  }

  events(sinceSeq: number, limit: number): { events: DavitEvent[]; oldestSeq: number; newestSeq: number } {
    const seqRange = this.#statement("SELECT min(seq) AS oldest, max(seq) AS newest FROM event").get() as {
      oldest: number | null;
      newest: number | null;
    };
    return {
      events: this.#history<DavitEvent>("event", sinceSeq, limit),
      oldestSeq: seqRange.oldest ?? 0,
      newestSeq: seqRange.newest ?? 0,
    };
  }

  audit(sinceSeq: number, limit: number): AuditEntry[] {
    return this.#history<AuditEntry>("audit", sinceSeq, limit);
  }

  recordRefusals(epoch: number, refusals: readonly Refusal[]): void {
    this.#database.transaction(() => {
      const newest = this.#newestEpoch();
      if (epoch !== newest) throw staleCoordinatorError(epoch, newest);
      const existing = this.#history<AuditEntry>("audit", 0, Number.MAX_SAFE_INTEGER, IS_REFUSED);
      const { replacedSeqs, entries } = combineRefusals(existing, refusals);
      for (const seq of replacedSeqs) this.#statement("DELETE FROM audit WHERE seq = ?").run(seq);
      const revision = this.#revision();
      for (const { atMs, ...draft } of entries) this.#insertAudit(revision, atMs, draft);
      this.#trimAudit(IS_REFUSED, REFUSAL_HISTORY_LIMIT);
    })();
  }

  snapshot(): DatabaseSnapshot {
    return { bytes: withoutMark(this.#database.serialize()), revision: this.#revision() };
  }

  close(): void {
    for (const statement of this.#statements.values()) statement.finalize();
    try {
      if (markClosed(this.#database)) this.#database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
    } finally {
      this.#database.close();
      this.#unlock();
    }
  }

  #history<Entry>(table: "event" | "audit", sinceSeq: number, limit: number, condition = "true"): Entry[] {
    const rows = this.#statement(
      `SELECT seq, revision, at_ms, record FROM ${table} WHERE seq > ? AND ${condition} ORDER BY seq LIMIT ?`,
    ).all(sinceSeq, limit) as {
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
    if (change.op === "delete") this.#statement(`DELETE FROM ${TABLES[change.kind].table} WHERE id = ?`).run(change.id);
    else this.#statement(putSql(change.kind)).run(...putValues(change.kind, change.record));
  }

  #checkPrecondition(precondition: Precondition): void {
    const row = this.#statement(
      `SELECT json_extract(record, '$.index') AS idx FROM ${TABLES[precondition.kind].table} WHERE id = ?`,
    ).get(precondition.id) as { idx: number } | null;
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
    this.#statement("INSERT INTO audit (revision, at_ms, actor, action, record) VALUES (?, ?, ?, ?, ?)").run(
      revision,
      atMs,
      draft.actor,
      draft.action,
      JSON.stringify(draft),
    );
  }

  #trim(written: number): void {
    this.#rowsSinceTrim += written;
    if (written === 0 || this.#rowsSinceTrim < TRIM_INTERVAL_ROWS) return;
    this.#rowsSinceTrim = 0;
    this.#statement("DELETE FROM event WHERE seq <= (SELECT max(seq) FROM event) - ?").run(HISTORY_LIMIT);
    this.#trimAudit(`NOT ${IS_REFUSED}`, HISTORY_LIMIT);
  }

  /** Deletes all but the newest `limit` audit entries that match a condition. */
  #trimAudit(condition: string, limit: number): void {
    const newestToDelete = `SELECT seq FROM audit WHERE ${condition} ORDER BY seq DESC LIMIT 1 OFFSET ?`;
    this.#statement(`DELETE FROM audit WHERE ${condition} AND seq <= (${newestToDelete})`).run(limit);
  }

  #revision(): number {
    return (this.#statement("SELECT revision FROM meta").get() as { revision: number }).revision;
  }

  #newestEpoch(): number {
    return (this.#statement("SELECT coalesce(max(epoch), 0) AS newest FROM epoch").get() as { newest: number }).newest;
  }

  #statement(sql: string): Statement<unknown, Cell[]> {
    let statement = this.#statements.get(sql);
    if (statement === undefined) {
      statement = this.#database.prepare(sql);
      this.#statements.set(sql, statement);
    }
    return statement as Statement<unknown, Cell[]>;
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

function openDatabase(path: string, allowLostChanges: boolean): Database {
  const isNew = !existsSync(path);
  createPrivateFile(path);
  restrictPermissions(path);
  const hasWalFile = hasWriteAheadLog(path);
  const database = new Database(path, { create: true, readwrite: true, strict: true });
  database.exec(
    "PRAGMA locking_mode = EXCLUSIVE; PRAGMA busy_timeout = 0; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA foreign_keys = ON",
  );
  database.exec(`PRAGMA wal_autocheckpoint = ${CHECKPOINT_PAGES}`);
  const pragmas = pragmasOf(database);
  if (pragmas.synchronous !== 2 || pragmas.journalMode !== "wal") {
    throw new DavitError(
      "storage_failed",
      `cannot open ${path}: the file system does not support safe writes (journal ${pragmas.journalMode}, synchronous ${pragmas.synchronous})`,
      {
        hint: "put --data-dir on a local disk, not on a network or special file system",
      },
    );
  }
  if (!isNew) {
    const checkResult = database.query<{ quick_check: string }, []>("PRAGMA quick_check(1)").get()?.quick_check;
    if (checkResult !== "ok")
      throw new DavitError(
        "storage_failed",
        `cannot open ${path}: the file is damaged: ${checkResult ?? "unreadable"}`,
        {
          hint: DAMAGED_FILE_HINT,
        },
      );
  }
  if (!hasWalFile && !allowLostChanges) throwIfLogIsNeeded(database, path);
  markClosed(database); // Clear the in-use mark, so that pre-migration databases lack it.
  return database;
}

/** Downgrades the database to an earlier schema for an older davit. No coordinator may be using the data directory. */
export function downgradeDatabase(dataDir: string, toVersion: number): void {
  const path = join(dataDir, "davit.db");
  if (!existsSync(path)) throw new DavitError("not_found", `cannot convert ${path}: the file does not exist`);
  const unlock = lockFile(join(dataDir, "lock"));
  try {
    const database = openDatabase(path, false);
    migrateBack(database, MIGRATIONS, toVersion, (version) => savePreMigrationDatabase(database, path, version));
    database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
    database.close();
  } catch (error) {
    throw storageError(error, path);
  } finally {
    unlock();
  }
}

export const DAMAGED_FILE_HINT =
  "stop everything that uses the damaged file, keep that file, and start from the newest backup made by `davit backup`; running containers are not affected";

function pragmasOf(database: Database): Pragmas {
  const synchronous = database.query<{ synchronous: number }, []>("PRAGMA synchronous").get()?.synchronous ?? -1;
  const journalMode = database.query<{ journal_mode: string }, []>("PRAGMA journal_mode").get()?.journal_mode ?? "";
  return { synchronous, journalMode };
}

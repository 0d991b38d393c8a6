// Implements all operations on the SQLite database: opening and checking it, loading records, committing changes and
// reading history. It is synchronous and runs in its own worker thread, so the coordinator's heartbeats never wait for
// the disk. Each start of the coordinator is an epoch, and only the newest epoch may commit. While the cluster has a
// standby coordinator, each transaction's statements are recorded with their values, so that the standby can replay them.

import { Database, type Statement } from "bun:sqlite";
import { existsSync, renameSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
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
import type { Head, PairRow } from "../../src/core/pair/row.ts";
import type { RecordedWrite } from "../../src/ports/pair.ts";
import type { Commit, CommitResult, Precondition } from "../../src/ports/store.ts";
import type { DatabaseSnapshot } from "../../src/store/messages.ts";
import { MIGRATIONS } from "../../src/store/migrations.ts";
import { savePreMigrationDatabase, addEpochToPreMigrationDatabases } from "./pre-migration.ts";
import { adoptEpochs, readChain } from "./epochs.ts";
import { lockFile } from "./file-lock.ts";
import { parseRecord } from "./stored-names.ts";
import { hasWriteAheadLog, markClosed, markInUse, throwIfLogIsNeeded, withoutMark } from "./wal-mark.ts";
import { keepReplaced, stageCopy } from "./member-files.ts";
import { appliedVersions, migrate, migrateBack } from "./migrate.ts";
import { hasPairRow, readHead } from "./pair-row.ts";
import { createPrivateFile, restrictPermissions, syncPath } from "./private-files.ts";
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
const COUNT_WRITE = "UPDATE pair SET position = position + 1";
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
type RecordedStatement = readonly [sql: string, ...values: Cell[]];

export class StoreDatabase {
  #database: Database;
  readonly #path: string;
  readonly #unlock: () => void;
  readonly #statements = new Map<string, Statement>();
  /**
   * History rows written since the last trim. The number is unknown at start-up, so the first write triggers a trim.
   */
  #rowsSinceTrim = TRIM_INTERVAL_ROWS;
  #hasRow = false;
  /** The statements of the open transaction, if it is recorded. */
  #recording: RecordedStatement[] | undefined;
  /** The epoch with which `replay` has marked the file as in use. */
  #markedEpoch = 0;
  onWrite: (write: RecordedWrite) => void = () => {};

  /** With `isMember`, a database that has the pair's row is not migrated, because it must match the primary's. */
  constructor(dataDir: string, allowLostChanges = false, isMember = false) {
    this.#path = join(dataDir, "davit.db");
    this.#unlock = lockFile(join(dataDir, "lock"));
    try {
      this.#database = openDatabase(this.#path, allowLostChanges);
      this.#hasRow = hasPairRow(this.#database);
      if (isMember && this.#hasRow) appliedVersions(this.#database, MIGRATIONS);
      else this.#migrate();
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

  load(kinds: readonly RecordKind[] = RECORD_KINDS): LoadedRows {
    const records = kinds.map((kind) => {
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
    this.#write(() => {
      const newest = this.#newestEpoch();
      if (next.epoch !== newest + 1) throw staleCoordinatorError(next.epoch, newest);
      this.#run("INSERT INTO epoch (epoch, nonce, at_ms) VALUES (?, ?, ?)", next.epoch, next.nonce, atMs);
      markInUse(this.#database, next.epoch);
    });
    // The database is now marked as in use. A checkpoint writes that mark to the main database file. If someone copies
    // the file without its write-ahead log, the mark reveals that the copy is incomplete.
    this.#database.exec("PRAGMA wal_checkpoint(PASSIVE)");
    addEpochToPreMigrationDatabases(this.#path, next, atMs);
  }

  adoptEpochs(epochs: EpochChain, atMs: number): number {
    return this.#write(() => {
      this.#recording = undefined; // This is rare, so the standby gets a copy.
      return adoptEpochs(this.#database, epochs, atMs);
    });
  }

  commit(commit: Commit): CommitResult {
    return this.#write(() => {
      const newest = this.#newestEpoch();
      if (commit.epoch !== newest) throw staleCoordinatorError(commit.epoch, newest);
      for (const precondition of commit.preconditions) this.#checkPrecondition(precondition);
      const revision = this.#revision() + 1;
      this.#run("UPDATE meta SET revision = ?", revision);
      for (const change of commit.changes) this.#apply(change);
      const events = commit.events.map((draft): DavitEvent => {
        const row = this.#run(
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
      this.#trim(events.length + commit.audit.length);
      return { revision, events };
    });
  }

  putSetting(epoch: number, name: string, value: string): void {
    this.#write(() => {
      const newest = this.#newestEpoch();
      if (epoch !== newest) throw staleCoordinatorError(epoch, newest);
      this.#run(
        "INSERT INTO setting (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        name,
        value,
      );
    });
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
    this.#write(() => {
      const newest = this.#newestEpoch();
      if (epoch !== newest) throw staleCoordinatorError(epoch, newest);
      const existing = this.#history<AuditEntry>("audit", 0, Number.MAX_SAFE_INTEGER, IS_REFUSED);
      const { replacedSeqs, entries } = combineRefusals(existing, refusals);
      for (const seq of replacedSeqs) this.#run("DELETE FROM audit WHERE seq = ?", seq);
      const revision = this.#revision();
      for (const { atMs, ...draft } of entries) this.#insertAudit(revision, atMs, draft);
      this.#trimAudit(IS_REFUSED, REFUSAL_HISTORY_LIMIT);
    });
  }

  snapshot(): DatabaseSnapshot {
    return { bytes: withoutMark(this.#database.serialize()), revision: this.#revision() };
  }

  head(): Head {
    return readHead(this.#database);
  }

  putRow(row: PairRow | undefined): void {
    const sql = "INSERT INTO pair VALUES (1, 0, ?) ON CONFLICT (only) DO UPDATE SET record = excluded.record";
    this.#write(() => (row === undefined ? this.#run("DELETE FROM pair") : this.#run(sql, JSON.stringify(row))), true);
    this.#hasRow = row !== undefined;
  }

  /** Applies the migrations that opening has left out. The standby then needs a copy. */
  migrate(): void {
    if (this.#migrate().length > 0) this.onWrite({ head: this.head() });
  }

  replay(texts: readonly string[]): Head {
    const epoch = this.#database.transaction(() => {
      for (const text of texts)
        for (const [sql, ...values] of JSON.parse(text) as RecordedStatement[]) this.#statement(sql).run(...values);
      const newest = this.#newestEpoch();
      if (newest !== this.#markedEpoch) markInUse(this.#database, newest);
      return newest;
    })();
    if (epoch !== this.#markedEpoch) this.#checkpointMark(epoch);
    return this.head();
  }

  copy(): Required<RecordedWrite> {
    return { head: this.head(), text: this.snapshot().bytes.toBase64() };
  }

  install(text: string, keepsOld: boolean, atMs: number): Head {
    const stagedPath = stageCopy(this.#path, Uint8Array.fromBase64(text));
    try {
      if (keepsOld) keepReplaced(dirname(this.#path), this.snapshot().bytes, atMs);
      // The old file must be complete without its log, because SQLite would apply that log to the new file.
      this.#database.exec("PRAGMA user_version = 0");
      this.#database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
    } catch (error) {
      rmSync(stagedPath, { force: true });
      throw error;
    }
    this.#markedEpoch = 0;
    this.#finalizeStatements();
    this.#database.close();
    try {
      rmSync(`${this.#path}-wal`, { force: true });
      renameSync(stagedPath, this.#path);
      syncPath(dirname(this.#path));
      this.#database = openDatabase(this.#path, false);
    } catch (error) {
      // Even on a full disk this is no DiskFullError, because the database may have changed.
      throw new DavitError("storage_failed", storageError(error, this.#path).message, { cause: error });
    }
    this.#hasRow = hasPairRow(this.#database);
    return this.head();
  }

  close(): void {
    this.#finalizeStatements();
    try {
      if (markClosed(this.#database)) this.#database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
    } finally {
      this.#database.close();
      this.#unlock();
    }
  }

  #migrate(): readonly number[] {
    return migrate(this.#database, MIGRATIONS, (version) =>
      savePreMigrationDatabase(this.#database, this.#path, version),
    );
  }

  /** Writes the in-use mark to the main file (see `beginEpoch`). A failure changes no data, so it is not reported. */
  #checkpointMark(epoch: number): void {
    this.#markedEpoch = epoch;
    try {
      this.#database.exec("PRAGMA wal_checkpoint(PASSIVE)");
    } catch {
      this.#markedEpoch = 0;
    }
  }

  /** Runs one transaction. If it is recorded, passes its statements to `onWrite` once they are on disk. */
  #write<Result>(change: () => Result, isRecorded = this.#hasRow): Result {
    if (!isRecorded) return this.#database.transaction(change)();
    this.#recording = [];
    try {
      const result = this.#database.transaction(() => {
        const changed = change();
        this.#run(COUNT_WRITE);
        return changed;
      })();
      const statements = this.#recording as RecordedStatement[] | undefined;
      this.onWrite({ head: this.head(), ...(statements === undefined ? {} : { text: JSON.stringify(statements) }) });
      return result;
    } finally {
      this.#recording = undefined;
    }
  }

  /** Runs a statement that changes data. Its result must depend only on its values and on the database. */
  #run(sql: string, ...values: Cell[]): ReturnType<Statement["run"]> {
    this.#recording?.push([sql, ...values]);
    return this.#statement(sql).run(...values);
  }

  #finalizeStatements(): void {
    for (const statement of this.#statements.values()) statement.finalize();
    this.#statements.clear();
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
    if (change.op === "delete") this.#run(`DELETE FROM ${TABLES[change.kind].table} WHERE id = ?`, change.id);
    else this.#run(putSql(change.kind), ...putValues(change.kind, change.record));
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
    this.#run(
      "INSERT INTO audit (revision, at_ms, actor, action, record) VALUES (?, ?, ?, ?, ?)",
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
    this.#run("DELETE FROM event WHERE seq <= (SELECT max(seq) FROM event) - ?", HISTORY_LIMIT);
    this.#trimAudit(`NOT ${IS_REFUSED}`, HISTORY_LIMIT);
  }

  /** Deletes all but the newest `limit` audit entries that match a condition. */
  #trimAudit(condition: string, limit: number): void {
    const newestToDelete = `SELECT seq FROM audit WHERE ${condition} ORDER BY seq DESC LIMIT 1 OFFSET ?`;
    this.#run(`DELETE FROM audit WHERE ${condition} AND seq <= (${newestToDelete})`, limit);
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
    if (hasPairRow(database) && toVersion < readHead(database).schema) {
      database.close();
      throw new DavitError("conflict", `cannot convert ${path}: the cluster has a standby coordinator`, {
        hint: "start the coordinator, and remove the standby first: davit standby rm NODE",
      });
    }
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

// Replicates the database within a pair: a primary coordinator and its standby. Each of the two is a member. A member
// writes the pair record (which names the primary), replays the other member's transactions, and sends or installs a
// whole copy of the database.

import { renameSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import type { DatabaseHead, PairRecord } from "#core/pair/pair-record.ts";
import { syncPath } from "#disk/sync.ts";
import type { RecordedWrite } from "#ports/pair.ts";
import type { Connection, RecordedStatement } from "./connection.ts";
import { archiveReplacedDatabase, stageDatabaseCopy } from "./member-files.ts";
import { readDatabaseHead } from "./pair-record.ts";
import { storageError } from "./storage-error.ts";
import { markInUse, withoutInUseMark } from "./wal-mark.ts";

const PUT_PAIR_RECORD = "INSERT INTO pair VALUES (1, 0, ?) ON CONFLICT (only) DO UPDATE SET record = excluded.record";

export class Replica {
  readonly #connection: Connection;
  /** The epoch (the number of a coordinator's start) that `replay` last wrote to the file's in-use mark. */
  #markedEpoch = 0;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  head(): DatabaseHead {
    return readDatabaseHead(this.#connection.database);
  }

  putPairRecord(pairRecord: PairRecord | undefined): void {
    const connection = this.#connection;
    const change = () =>
      pairRecord === undefined
        ? connection.run("DELETE FROM pair")
        : connection.run(PUT_PAIR_RECORD, JSON.stringify(pairRecord));
    connection.write(change, true);
    connection.hasPairRecord = pairRecord !== undefined;
  }

  replay(texts: readonly string[]): DatabaseHead {
    const connection = this.#connection;
    const epoch = connection.database.transaction(() => {
      for (const text of texts)
        for (const [sql, ...values] of JSON.parse(text) as RecordedStatement[]) connection.run(sql, ...values);
      const newest = connection.newestEpoch();
      if (newest !== this.#markedEpoch) markInUse(connection.database, newest);
      return newest;
    })();
    if (epoch !== this.#markedEpoch) this.#checkpointInUseMark(epoch);
    return this.head();
  }

  dump(): Required<RecordedWrite> {
    return { head: this.head(), serialized: this.#serialize().toBase64() };
  }

  replaceWithDump(text: string, keepsOldDatabase: boolean, atMs: number): DatabaseHead {
    const connection = this.#connection;
    const { path, database } = connection;
    const stagedPath = stageDatabaseCopy(path, Uint8Array.fromBase64(text));
    try {
      if (keepsOldDatabase) archiveReplacedDatabase(dirname(path), this.#serialize(), atMs);
      // The old file must be complete without its write-ahead log, because SQLite would apply that log to the new file.
      database.exec("PRAGMA user_version = 0");
      database.exec("PRAGMA wal_checkpoint(TRUNCATE)");
    } catch (error) {
      rmSync(stagedPath, { force: true });
      throw error;
    }
    this.#markedEpoch = 0;
    connection.finalizeStatements();
    database.close();
    try {
      rmSync(`${path}-wal`, { force: true });
      renameSync(stagedPath, path);
      syncPath(dirname(path));
      connection.reopen();
    } catch (error) {
      // Never throw DiskFullError here. That error means that nothing was written, but the database may have changed.
      throw new DavitError("storage_failed", storageError(error, path).message, { cause: error });
    }
    return this.head();
  }

  #serialize(): Uint8Array {
    return withoutInUseMark(this.#connection.database.serialize());
  }

  /** Writes the in-use mark to the main file (see wal-mark.ts). A failure changes no data, so it is not reported. */
  #checkpointInUseMark(epoch: number): void {
    this.#markedEpoch = epoch;
    try {
      this.#connection.database.exec("PRAGMA wal_checkpoint(PASSIVE)");
    } catch {
      this.#markedEpoch = 0;
    }
  }
}

// Holds the one connection to the SQLite database, and runs its statements and transactions. While the cluster has a
// standby coordinator, each transaction's statements are recorded with their values, so that the standby can replay them.

import type { Database, Statement } from "bun:sqlite";
import type { RecordedWrite } from "#ports/pair.ts";
import { openDatabase } from "./open-database.ts";
import { hasPairRecord, readDatabaseHead } from "./pair-record.ts";
import type { ColumnValue } from "./tables.ts";

const INCREMENT_POSITION_SQL = "UPDATE pair SET position = position + 1";

export type RecordedStatement = readonly [sql: string, ...values: ColumnValue[]];

export class Connection {
  readonly path: string;
  database: Database;
  /** Whether the `pair` table has a row. A pair is a coordinator and its standby. If so, transactions are recorded. */
  hasPairRecord: boolean;
  onWrite: (write: RecordedWrite) => void = () => {};
  readonly #statements = new Map<string, Statement>();
  /** The statements of the open transaction, if it is recorded. */
  #recordedStatements: RecordedStatement[] | undefined;

  constructor(path: string, allowLostChanges: boolean) {
    this.path = path;
    this.database = openDatabase(path, allowLostChanges);
    this.hasPairRecord = hasPairRecord(this.database);
  }

  /** Opens the file again, after it was closed and replaced. */
  reopen(): void {
    this.database = openDatabase(this.path, false);
    this.hasPairRecord = hasPairRecord(this.database);
  }

  /** Runs one transaction. If it is recorded, passes its statements to `onWrite` once they are on disk. */
  write<Result>(change: () => Result, isRecorded = this.hasPairRecord): Result {
    if (!isRecorded) return this.database.transaction(change)();
    this.#recordedStatements = [];
    try {
      const result = this.database.transaction(() => {
        const changed = change();
        this.run(INCREMENT_POSITION_SQL);
        return changed;
      })();
      const statements = this.#recordedStatements as RecordedStatement[] | undefined;
      const head = readDatabaseHead(this.database);
      this.onWrite({ head, ...(statements === undefined ? {} : { serialized: JSON.stringify(statements) }) });
      return result;
    } finally {
      this.#recordedStatements = undefined;
    }
  }

  /** Discards the recording of the open transaction, so that the standby gets a copy of the database instead. */
  dropRecording(): void {
    this.#recordedStatements = undefined;
  }

  /** Runs a statement that changes data. Its result must depend only on its values and on the database. */
  run(sql: string, ...values: ColumnValue[]): ReturnType<Statement["run"]> {
    this.#recordedStatements?.push([sql, ...values]);
    return this.statement(sql).run(...values);
  }

  statement(sql: string): Statement<unknown, ColumnValue[]> {
    let statement = this.#statements.get(sql);
    if (statement === undefined) {
      statement = this.database.prepare(sql);
      this.#statements.set(sql, statement);
    }
    return statement as Statement<unknown, ColumnValue[]>;
  }

  newestEpoch(): number {
    return (this.statement("SELECT coalesce(max(epoch), 0) AS newest FROM epoch").get() as { newest: number }).newest;
  }

  finalizeStatements(): void {
    for (const statement of this.#statements.values()) statement.finalize();
    this.#statements.clear();
  }
}

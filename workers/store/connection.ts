// Holds the one connection to the SQLite database, and runs its statements and transactions. While the cluster has a
// standby coordinator, each transaction's statements are recorded with their values, so that the standby can replay them.

import type { Database, Statement } from "bun:sqlite";
import type { RecordedWrite } from "../../src/ports/pair.ts";
import { openDatabase } from "./open-database.ts";
import { hasPairRow, readHead } from "./pair-row.ts";
import type { Cell } from "./tables.ts";

const COUNT_WRITE = "UPDATE pair SET position = position + 1";

export type RecordedStatement = readonly [sql: string, ...values: Cell[]];

export class Connection {
  readonly path: string;
  database: Database;
  /** Whether the database has the row of a pair, so that its transactions are recorded. */
  hasRow: boolean;
  onWrite: (write: RecordedWrite) => void = () => {};
  readonly #statements = new Map<string, Statement>();
  /** The statements of the open transaction, if it is recorded. */
  #recording: RecordedStatement[] | undefined;

  constructor(path: string, allowLostChanges: boolean) {
    this.path = path;
    this.database = openDatabase(path, allowLostChanges);
    this.hasRow = hasPairRow(this.database);
  }

  /** Opens the file again, after it was closed and replaced. */
  reopen(): void {
    this.database = openDatabase(this.path, false);
    this.hasRow = hasPairRow(this.database);
  }

  /** Runs one transaction. If it is recorded, passes its statements to `onWrite` once they are on disk. */
  write<Result>(change: () => Result, isRecorded = this.hasRow): Result {
    if (!isRecorded) return this.database.transaction(change)();
    this.#recording = [];
    try {
      const result = this.database.transaction(() => {
        const changed = change();
        this.run(COUNT_WRITE);
        return changed;
      })();
      const statements = this.#recording as RecordedStatement[] | undefined;
      const head = readHead(this.database);
      this.onWrite({ head, ...(statements === undefined ? {} : { text: JSON.stringify(statements) }) });
      return result;
    } finally {
      this.#recording = undefined;
    }
  }

  /** Gives up the recording of the open transaction, so that the standby gets a copy instead. */
  dropRecording(): void {
    this.#recording = undefined;
  }

  /** Runs a statement that changes data. Its result must depend only on its values and on the database. */
  run(sql: string, ...values: Cell[]): ReturnType<Statement["run"]> {
    this.#recording?.push([sql, ...values]);
    return this.statement(sql).run(...values);
  }

  statement(sql: string): Statement<unknown, Cell[]> {
    let statement = this.#statements.get(sql);
    if (statement === undefined) {
      statement = this.database.prepare(sql);
      this.#statements.set(sql, statement);
    }
    return statement as Statement<unknown, Cell[]>;
  }

  newestEpoch(): number {
    return (this.statement("SELECT coalesce(max(epoch), 0) AS newest FROM epoch").get() as { newest: number }).newest;
  }

  finalizeStatements(): void {
    for (const statement of this.#statements.values()) statement.finalize();
    this.#statements.clear();
  }
}

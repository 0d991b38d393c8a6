// Repeats each commit of the simulated coordinator in a real SQLite database, so that the real code trims the history,
// and the tables and files can be measured.

import { mkdirSync } from "node:fs";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { Change } from "#core/model/records.ts";
import { RECORD_KINDS, type State } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import { StoreDatabase } from "#workers/store/store-database.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import { BaseObserver } from "../world/simulation.ts";

export type TableSize = { readonly table: string; readonly rows: number; readonly bytes: number };

export class RealDatabase extends BaseObserver {
  readonly #store: StoreDatabase;
  readonly #initialRecords: readonly Change[];
  #epoch = 0;

  constructor(folder: string, initial: State) {
    super();
    this.#initialRecords = RECORD_KINDS.flatMap((kind) =>
      [...initial[kind].values()].map((record) => ({ op: "put", kind, record }) as Change),
    );
    mkdirSync(folder, { recursive: true });
    this.#store = new StoreDatabase(folder);
    // Waiting for the disk would take most of the time.
    this.#store.connection.database.exec("PRAGMA synchronous = OFF");
  }

  override epochStarted(chain: EpochHistory): void {
    for (const epoch of chain.slice(this.#epoch)) this.#store.beginEpoch(epoch, 0);
    this.#epoch = chain.length;
    if (this.#epoch === 1)
      this.#store.commit({
        epoch: 1,
        atMs: 0,
        changes: this.#initialRecords,
        preconditions: [],
        events: [],
        audit: [],
      });
  }

  override commitPersisted(_coordinator: RunningCoordinator, commit: Commit): void {
    this.#store.commit(commit);
  }

  /** Settings are saved without a commit, so they are copied here. */
  measure(settings: ReadonlyMap<string, string>): readonly TableSize[] {
    for (const [name, value] of settings) this.#store.putSetting(this.#epoch, name, value);
    const { database } = this.#store.connection;
    const names = (sql: string): readonly string[] => database.query(sql).values().flat().map(String);
    return names("SELECT name FROM sqlite_schema WHERE type = 'table'").map((table) => {
      const lengths = names(`SELECT name FROM pragma_table_info('${table}')`).map((name) => `total(length("${name}"))`);
      const size = database.query(`SELECT count(*) AS rows, ${lengths.join(" + ")} AS bytes FROM "${table}"`).get();
      return { table, ...(size as Omit<TableSize, "table">) };
    });
  }

  close(): void {
    this.#store.close();
  }
}

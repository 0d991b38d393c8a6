// Reads and writes the records of whole tables, for the start of the coordinator and for migrations.

import type { Database } from "bun:sqlite";
import { isListKind } from "#core/model/lists.ts";
import type { RecordKind } from "#core/model/records.ts";
import type { Rows } from "#migrations/0017_records.ts";
import { TABLES, upsertSql, upsertValues } from "./tables.ts";

export function readRows(database: Database, kinds: readonly RecordKind[]): Rows {
  return new Map(
    kinds.map((kind) => {
      using statement = database.prepare<{ record: string }, []>(
        `SELECT record FROM ${TABLES[kind].table} ORDER BY ${isListKind(kind) ? "position" : "id"}`,
      );
      return [kind, statement.all().map(({ record }) => JSON.parse(record) as { readonly id: string })];
    }),
  );
}

/** Replaces the JSON of existing rows, whose other columns stay, and adds the new ones. */
export function writeRows(database: Database, rows: Rows): void {
  for (const [kind, records] of rows) {
    using update = database.prepare(`UPDATE ${TABLES[kind].table} SET record = ? WHERE id = ?`);
    using insert = database.prepare(upsertSql(kind));
    for (const record of records)
      if (update.run(JSON.stringify(record), record.id).changes === 0)
        insert.run(...upsertValues(kind, record as never));
  }
}

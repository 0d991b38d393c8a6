// Reads the single row of the `pair` table, which exists only while the cluster has a standby coordinator.

import type { Database } from "bun:sqlite";
import type { DatabaseHead, PairRecord } from "#core/pair/pair-record.ts";

/** Whether this is the database of a primary or a standby. Works with every schema. */
export function hasPairRecord(database: Database): boolean {
  const hasTable = database.query("SELECT 1 FROM sqlite_master WHERE name = 'pair'").get() !== null;
  return hasTable && database.query("SELECT 1 FROM pair").get() !== null;
}

export function readDatabaseHead(database: Database): DatabaseHead {
  const { record, ...head } = database
    .query<Omit<DatabaseHead, "row"> & { record: string | null }, []>(
      `SELECT (SELECT record FROM pair) AS record,
        coalesce((SELECT position FROM pair), 0) AS position,
        coalesce((SELECT nonce FROM epoch ORDER BY epoch DESC LIMIT 1), '') AS epochNonce,
        (SELECT max(version) FROM migration) AS schema`,
    )
    .all()[0] as Omit<DatabaseHead, "row"> & { record: string | null };
  return record === null ? head : { ...head, row: JSON.parse(record) as PairRecord };
}

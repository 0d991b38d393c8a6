// Stores a database's epochs. An epoch (a number and a nonce) identifies one run of the coordinator process. A node
// accepts a coordinator only if the coordinator's database contains the newest epoch that the node has seen. A database
// restored from a backup may lack epochs. The coordinator then adopts (copies) the missing epochs from the nodes. Two
// epochs can have the same number if two coordinators have run for the same cluster.

import type { Database } from "bun:sqlite";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";

/**
 * The name of a setting that holds a JSON list of epochs. An adopted epoch is stored there if the `epoch` table already
 * has another epoch with the same number.
 */
const CONFLICTING_EPOCHS_SETTING = "other-epochs";

/** Returns all known epochs, with this database's newest one last. */
export function readEpochHistory(database: Database): EpochHistory {
  return [
    ...readConflictingEpochs(database),
    ...database.query<Epoch, []>("SELECT epoch, nonce FROM epoch ORDER BY epoch").all(),
  ];
}

/**
 * Adds epochs that nodes have accepted. Returns the newest epoch number. At its next start, the coordinator continues
 * counting from that number.
 */
export function adoptEpochs(database: Database, epochs: EpochHistory, atMs: number): number {
  return database.transaction(() => {
    const knownEpochKeys = new Set(readEpochHistory(database).map(keyOf));
    const missingEpochs = epochs
      .filter((epoch) => !knownEpochKeys.has(keyOf(epoch)))
      .toSorted((a, b) => a.epoch - b.epoch);
    const insert = database.query("INSERT OR IGNORE INTO epoch (epoch, nonce, at_ms) VALUES (?, ?, ?)");
    const conflictingEpochs = missingEpochs.filter(({ epoch, nonce }) => insert.run(epoch, nonce, atMs).changes === 0);
    if (conflictingEpochs.length > 0)
      database
        .query(
          "INSERT INTO setting (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        )
        .run(CONFLICTING_EPOCHS_SETTING, JSON.stringify([...readConflictingEpochs(database), ...conflictingEpochs]));
    const newestEpochSql = "SELECT coalesce(max(epoch), 0) AS newest FROM epoch";
    return database.query<{ newest: number }, []>(newestEpochSql).get()?.newest ?? 0;
  })();
}

function readConflictingEpochs(database: Database): EpochHistory {
  const row = database
    .query<{ value: string }, [string]>("SELECT value FROM setting WHERE name = ?")
    .get(CONFLICTING_EPOCHS_SETTING);
  return row === null ? [] : (JSON.parse(row.value) as EpochHistory);
}

function keyOf({ epoch, nonce }: Epoch): string {
  return `${epoch} ${nonce}`;
}

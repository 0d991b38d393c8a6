// Finds out whether a live backup is about to read the files of a running database. Such a backup may be damaged, while
// one of plain files or of a stopped database is sound.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { writersOf } from "../moment/pause.ts";
import { findDatabaseIn } from "../store/find-database.ts";

/** Applications keep their SQLite file near the top. A folder with more subfolders has uploads. */
const MAX_SUBFOLDERS = 32;

/** Returns the name of the database's program. `source` is a volume's name or a path on the host, and is at `path`. */
export async function findLiveDatabase(
  host: Parameters<typeof writersOf>[0],
  source: string,
  path: string,
): Promise<string | undefined> {
  const server = (await findDatabaseIn(path))?.server ?? ((await hasOpenSqliteFile(path)) ? "SQLite" : undefined);
  if (server === undefined) return undefined;
  return (await writersOf(host, [source])).some(({ state }) => state === "running") ? server : undefined;
}

/** SQLite has a log beside a file only while a program writes it. */
async function hasOpenSqliteFile(path: string, isTop = true): Promise<boolean> {
  const entries = await readdir(path, { withFileTypes: true }).catch(() => []);
  const files = new Set(entries.filter((entry) => entry.isFile()).map(({ name }) => name));
  if (files.values().some((name) => files.has(`${name}-wal`) || files.has(`${name}-journal`))) return true;
  const folders = entries.filter((entry) => entry.isDirectory());
  if (!isTop || folders.length > MAX_SUBFOLDERS) return false;
  for (const { name } of folders) if (await hasOpenSqliteFile(join(path, name), false)) return true;
  return false;
}

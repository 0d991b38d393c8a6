// Looks for the data directory of a database server in a volume or a host's folder. It reads only names, and only in a
// few small folders.

import { readdir, realpath, stat } from "node:fs/promises";
import { join } from "node:path";
import { boundPathOf } from "#core/facts/volumes/known-folders.ts";
import { databaseServerOf, type DataPlace, type FoundDatabase } from "#core/model/volumes/database-files.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";

/** PostgreSQL 18 keeps its files in 18/docker. */
const MAX_DEPTH = 2;
/** A folder with more subfolders, or with files, has a purpose of its own, even if a database lies somewhere below. */
const MAX_SUBFOLDERS = 4;
/** A folder of this size has several thousand entries. */
const MAX_FOLDER_BYTES = 262_144;

export class DatabaseFinder {
  readonly #volumes: Pick<EngineVolumes, "inspect">;
  /** A file server that hangs must block one thread, and not another one with each request. */
  readonly #searches = new Map<string, Promise<FoundDatabase | undefined>>();

  constructor(volumes: Pick<EngineVolumes, "inspect">) {
    this.#volumes = volumes;
  }

  /** The result has an entry for each place. */
  async find(places: readonly DataPlace[]): Promise<readonly (FoundDatabase | null)[]> {
    const found: (FoundDatabase | null)[] = [];
    for (const place of places) {
      const key = JSON.stringify(place);
      const search = this.#searches.get(key) ?? this.#search(place).finally(() => this.#searches.delete(key));
      this.#searches.set(key, search);
      found.push((await search) ?? null);
    }
    return found;
  }

  async #search({ kind, source, subpath = "" }: DataPlace): Promise<FoundDatabase | undefined> {
    const folder = kind === "hostFolder" ? source : await this.#folderOf(source);
    if (folder === undefined) return undefined;
    const [root, path] = await Promise.all([realpath(folder), realpath(join(folder, subpath))]).catch(() => []);
    // A task can replace a subpath with a link that leads out of its volume.
    return path !== undefined && `${path}/`.startsWith(`${root}/`) ? await findDatabaseIn(path) : undefined;
  }

  /** Docker mounts a volume's device only while a container runs. */
  async #folderOf(name: string): Promise<string | undefined> {
    const { options = {}, path } = (await this.#volumes.inspect(name)) ?? {};
    return boundPathOf(options) ?? path;
  }
}

/** Never rejects: a folder that cannot be read shows no database. */
export async function findDatabaseIn(path: string, depth = 0): Promise<FoundDatabase | undefined> {
  const all = await stat(path)
    .then(({ size }) => (size > MAX_FOLDER_BYTES ? [] : readdir(path, { withFileTypes: true })))
    .catch(() => []);
  const entries = all.filter(({ name }) => !name.startsWith(".") && name !== "lost+found");
  const server = databaseServerOf(entries.map(({ name }) => name));
  if (server !== undefined) return { server, isNested: depth > 0 };
  if (depth === MAX_DEPTH || entries.length > MAX_SUBFOLDERS || entries.some((entry) => entry.isFile()))
    return undefined;
  for (const entry of entries) {
    const found = entry.isDirectory() ? await findDatabaseIn(join(path, entry.name), depth + 1) : undefined;
    if (found !== undefined) return found;
  }
  return undefined;
}

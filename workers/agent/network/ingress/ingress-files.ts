// Stores the ingress proxy's configuration, maps and certificates. Files are written atomically, only when their
// content differs, and are readable only by root.

import { mkdir, open, readdir, readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";

export interface IngressFiles {
  /** Returns undefined if the file does not exist. */
  read(name: string): Promise<string | undefined>;
  /** Writes the file and syncs it to disk. Returns false if the file already had this content. */
  write(name: string, text: string): Promise<boolean>;
  /** Lists the names in a directory. Returns an empty list if it does not exist. */
  list(directory: string): Promise<readonly string[]>;
  remove(name: string): Promise<void>;
  /** Removes all files. */
  clear(): Promise<void>;
}

/** Creates the store for the files under a directory on the host. */
export function createIngressFiles(directory: string): IngressFiles {
  return {
    read: (name) => readIfExists(join(directory, name)),
    async write(name, text) {
      const path = join(directory, name);
      if ((await readIfExists(path)) === text) return false;
      await mkdir(dirname(path), { recursive: true, mode: 0o700 });
      const file = await open(`${path}.new`, "w", 0o600);
      try {
        await file.writeFile(text);
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(`${path}.new`, path);
      return true;
    },
    async list(name) {
      try {
        return await readdir(join(directory, name));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
        throw error;
      }
    },
    remove: (name) => rm(join(directory, name), { force: true }),
    clear: () => rm(directory, { recursive: true, force: true }),
  };
}

async function readIfExists(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

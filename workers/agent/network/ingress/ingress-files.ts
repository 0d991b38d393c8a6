// Stores the ingress proxy's configuration, maps and certificates. Files are written atomically, only when their
// content differs, and are readable only by root.

import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { readIfExists, writeDurably } from "../../os/disk.ts";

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
      await writeDurably(path, text);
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

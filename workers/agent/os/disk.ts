// Provides access to the agent's own files. Durable files survive a power loss once `write` has resolved. Volatile
// files are lost at reboot. Leases and logins are volatile, because they must not survive a reboot. A file name may
// include a directory, such as "configs/ab".

import { mkdir, opendir, readdir, readFile, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { FolderEntry } from "#core/model/volumes/folder-contents.ts";
import { ifExists } from "#disk/read-file.ts";
import { replaceFile, replaceFileSync } from "#disk/replace-file.ts";
import { DiskReserve } from "#disk/reserve.ts";
import { type FilePermissions, syncDirectory, writeFolder } from "./write-folder.ts";

export interface AgentDisk {
  /** Returns undefined if the file does not exist. */
  read(name: string): Promise<string | undefined>;
  /** Writes atomically. The file is on disk when this resolves. */
  write(name: string, text: string): Promise<void>;
  /** Returns undefined if the file does not exist. */
  readBytes(name: string): Promise<Uint8Array | undefined>;
  /** Like `write`, but sets the owner and mode, for files that containers mount. */
  writeBytes(name: string, bytes: Uint8Array, ownership: FilePermissions): Promise<void>;
  /** Lists the durable files in a directory. Returns an empty list if it does not exist. */
  list(directory: string): Promise<readonly string[]>;
  /** Returns the host path of a durable file. */
  path(name: string): string;
  /** Removes a file, or a directory recursively. Succeeds if it does not exist. */
  remove(name: string): Promise<void>;
  /** Writes the entries into the host directory at this absolute path, creating it if needed. */
  writeFolder(path: string, entries: readonly FolderEntry[]): Promise<void>;
  readVolatile(name: string): Promise<string | undefined>;
  /** Writes atomically. Only root can read the file. */
  writeVolatile(name: string, text: string): Promise<void>;
  /** Writes a file on tmpfs for a container to mount, and returns its host path. */
  writeVolatileMount(name: string, bytes: Uint8Array, ownership: FilePermissions): Promise<string>;
  /** Lists the volatile files in a directory. Returns an empty list if it does not exist. */
  listVolatile(directory: string): Promise<readonly string[]>;
  /** Succeeds if the file does not exist. */
  removeVolatile(name: string): Promise<void>;
}

/** Returns the disk space that the agent sets aside, so that it can still save its state when the disk is full. */
export function diskReserveOf(stateDir: string): DiskReserve {
  return new DiskReserve(join(stateDir, "reserve"));
}

/** Keeps durable files in `stateDir`, and volatile files in `runtimeDir` on tmpfs. */
export function createAgentDisk(stateDir: string, runtimeDir: string, reserve = diskReserveOf(stateDir)): AgentDisk {
  // JSON may end with the spaces that a write on a full disk adds.
  const isJson = (name: string): boolean => name.endsWith(".json");
  return {
    async read(name) {
      const text = await readIfExists(join(stateDir, name));
      return isJson(name) ? text?.trimEnd() : text;
    },
    write(name, text) {
      const path = join(stateDir, name);
      const write = (): Promise<void> => writeDurably(path, text);
      return isJson(name) ? reserve.replace(path, text, write) : reserve.use(write);
    },
    readBytes: (name) => ifExists(readFile(join(stateDir, name))),
    writeBytes: (name, bytes, ownership) => writeDurably(join(stateDir, name), bytes, ownership),
    list: (directory) => listIfExists(join(stateDir, directory)),
    path: (name) => join(stateDir, name),
    remove: (name) => rm(join(stateDir, name), { force: true, recursive: true }),
    async writeFolder(path, entries) {
      await mkdir(path, { recursive: true });
      await writeFolder(path, entries);
    },
    readVolatile: (name) => readIfExists(join(runtimeDir, name)),
    async writeVolatile(name, text) {
      // synchronous on purpose: this writes to tmpfs every few seconds, and the thread pool would be slower
      replaceFileSync(join(runtimeDir, name), text, { isSynced: false });
    },
    async writeVolatileMount(name, bytes, ownership) {
      const path = join(runtimeDir, name);
      await writeDurably(path, bytes, ownership);
      return path;
    },
    listVolatile: (directory) => listIfExists(join(runtimeDir, directory)),
    removeVolatile: (name) => rm(join(runtimeDir, name), { force: true }),
  };
}

/** Returns undefined if the file does not exist. */
export async function readIfExists(path: string): Promise<string | undefined> {
  return (await ifExists(readFile(path)))?.toString("utf8");
}

export async function isEmptyFolder(path: string): Promise<boolean> {
  const folder = await opendir(path);
  try {
    return (await folder.read()) === null;
  } finally {
    await folder.close();
  }
}

export async function listIfExists(path: string): Promise<readonly string[]> {
  return (await ifExists(readdir(path))) ?? [];
}

/** Writes atomically, and creates the directory if that is missing. The file is on disk when this resolves. */
export async function writeDurably(
  path: string,
  contents: string | Uint8Array,
  ownership?: FilePermissions,
): Promise<void> {
  try {
    await replaceFile(path, contents, ownership);
  } catch (error) {
    const { code, syscall } = error as NodeJS.ErrnoException;
    if (code !== "ENOENT" || syscall !== "open") throw error;
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    await replaceFile(path, contents, ownership);
  }
  // the rename is durable only after the directory is synced
  await syncDirectory(dirname(path));
}

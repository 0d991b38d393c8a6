// Replaces a file atomically: writes PATH.new, syncs it to disk and renames it. After a crash, the file has its old or
// its new contents. A caller that must be sure of the new contents then syncs the directory.

import { renameSync, writeFileSync } from "node:fs";
import { open, rename } from "node:fs/promises";
import { syncPath } from "./sync.ts";

const PRIVATE_MODE = 0o600;

type WriteOptions = {
  /** The mode of a new file, less the umask. By default, only the owner can read the file. */
  readonly creationMode?: number;
  /** The exact mode, whatever the umask is. */
  readonly mode?: number;
  readonly uid?: number;
  readonly gid?: number;
  /** False for a file on tmpfs, or one that a power cut may damage. */
  readonly isSynced?: boolean;
};

export async function replaceFile(path: string, contents: string | Uint8Array, options?: WriteOptions): Promise<void> {
  await writeSynced(`${path}.new`, contents, options);
  await rename(`${path}.new`, path);
}

export function replaceFileSync(path: string, contents: string | Uint8Array, { isSynced = true } = {}): void {
  writeFileSync(`${path}.new`, contents, { mode: PRIVATE_MODE });
  if (isSynced) syncPath(`${path}.new`);
  renameSync(`${path}.new`, path);
}

/** Writes a file in place. Bun's `writeFile` with `flush` would be one call, but it ignores a failed sync. */
export async function writeSynced(
  path: string,
  contents: string | Uint8Array,
  { creationMode = PRIVATE_MODE, mode, uid, gid, isSynced = true }: WriteOptions = {},
): Promise<void> {
  const file = await open(path, "w", creationMode);
  try {
    await file.writeFile(contents);
    if (uid !== undefined && gid !== undefined) await file.chown(uid, gid);
    // chmod after chown, because chown clears the setuid and setgid bits
    if (mode !== undefined) await file.chmod(mode);
    if (isSynced) await file.sync();
  } finally {
    await file.close();
  }
}

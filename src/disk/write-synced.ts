// Writes a file and syncs it to disk. Bun's `writeFile` with `flush` would be one call, but it ignores a failed sync. A
// caller would then rename a file that the disk does not have over a good one.

import { open } from "node:fs/promises";

/** `mode` applies if the file is new. Rejects if the write or the sync fails. */
export async function writeSynced(path: string, contents: string | Uint8Array, mode: number): Promise<void> {
  const file = await open(path, "w", mode);
  try {
    await file.writeFile(contents);
    await file.sync();
  } finally {
    await file.close();
  }
}

// Writes the small text files that configure the mesh (the network between nodes).

import { mkdir } from "node:fs/promises";
import { dirname } from "node:path";
import { replaceFile } from "#disk/replace-file.ts";
import { readIfExists } from "./disk.ts";

/** Writes a file atomically. Returns true if its content changed. */
export async function writeIfChanged(path: string, text: string, creationMode = 0o600): Promise<boolean> {
  if ((await readIfExists(path)) === text) return false;
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await replaceFile(path, text, { creationMode });
  return true;
}

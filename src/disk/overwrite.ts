// Replaces a file without a new block of the disk. A program that has filled the disk takes each block that is freed, so
// deleting a spare file would serve only one write. Instead the spare is overwritten and changes places with the file.

import { link, open, rename, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { ifExists } from "./read-file.ts";
import { syncPath } from "./sync.ts";

/**
 * Gives `path` the text, followed by spaces up to the spare's size. The former file becomes the spare. After a crash,
 * `path` has its old or its new contents.
 */
export async function swapWithSpare(path: string, spare: string, text: Buffer): Promise<void> {
  const { size } = await stat(spare);
  const file = await open(spare, "r+");
  try {
    await file.writeFile(Buffer.concat([text, Buffer.alloc(Math.max(0, size - text.length), " ")]));
    await file.sync();
  } finally {
    await file.close();
  }
  // Under this name the former file is no spare yet, so a crash cannot have it overwritten while it is in use.
  const former = `${dirname(spare)}/former`;
  await rm(former, { force: true });
  const exists = await ifExists(link(path, former).then(() => true));
  await rename(spare, path);
  syncPath(dirname(path));
  if (exists === true) await rename(former, spare);
}

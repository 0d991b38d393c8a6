// Writes the files of an uploaded folder from its layers. The first layer is the index, which lists the files. It comes
// from a user, so it is validated first. Links are created last, so that nothing is
// written through a link.

import { chmod, chown, mkdir, open, symlink } from "node:fs/promises";
import { join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import type { ImageBlob } from "#core/model/services/image.ts";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import { decodeIndex, MAX_INDEX_BYTES } from "#core/model/volumes/stored-folder.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { forEachConcurrently } from "#images/streams.ts";
import { syncDirectory } from "../os/write-folder.ts";

/** The disk commits the syncs of this many files together. */
const FILES_AT_ONCE = 16;
const DIRECTORY_MODE = 0o755;

/**
 * `root` must be missing or empty. Without `keepsOwners`, everything belongs to root.
 * All files are synced to disk when this resolves. Throws `storage_failed` for a damaged layer.
 */
export async function unpackFolder(
  root: string,
  layers: readonly ImageBlob[],
  store: BlobStore,
  keepsOwners = false,
): Promise<void> {
  const [index] = layers;
  if (index === undefined || index.sizeBytes > MAX_INDEX_BYTES)
    throw new DavitError("invalid_input", "the folder's index is missing or too large");
  const entries = decodeIndex(Buffer.concat(await Array.fromAsync(store.read(index))), layers);
  for (const layer of layers) await store.verify(layer);
  const subfolders = entries.filter(({ kind, path }) => kind === "directory" && path !== FOLDER_ROOT);
  const directories = [root, ...subfolders.map(({ path }) => join(root, path))];
  for (const path of directories) {
    await mkdir(path, { recursive: true });
    await chmod(path, DIRECTORY_MODE);
  }
  const files = entries.filter((entry) => entry.kind === "file");
  await forEachConcurrently(files, FILES_AT_ONCE, async ({ path, mode, layer, offset, sizeBytes }) => {
    await using file = await open(join(root, path), "wx");
    for await (const chunk of store.readPart(layers[layer] ?? index, offset, offset + sizeBytes))
      await file.appendFile(chunk);
    await file.chmod(mode);
    await file.sync();
  });
  for (const entry of keepsOwners ? entries : []) {
    if (entry.kind === "link") continue;
    await chown(join(root, entry.path), entry.uid ?? 0, entry.gid ?? 0);
    await chmod(join(root, entry.path), entry.mode);
  }
  for (const entry of entries) if (entry.kind === "link") await symlink(entry.to, join(root, entry.path));
  await forEachConcurrently(directories, FILES_AT_ONCE, syncDirectory);
}

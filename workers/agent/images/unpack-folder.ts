// Writes the files of an uploaded folder from its layers. The first layer is the index, which lists the files. It comes
// from a user, so it is validated first. Links are created last, so that nothing is
// written through a link.

import { chmod, chown, mkdir, open, symlink } from "node:fs/promises";
import { join } from "node:path";
import type { ImageBlob } from "#core/model/services/image.ts";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { readIndex } from "#images/list-folder.ts";
import { forEachConcurrently } from "#images/streams.ts";
import { syncDirectory } from "../os/write-folder.ts";

/** The disk commits the syncs of this many files together. */
const FILES_AT_ONCE = 16;
const DIRECTORY_MODE = 0o755;

/**
 * `root` must be missing or empty. Without `keepsOwners`, everything belongs to root. `only` selects
 * paths, with their directories.
 * All files are synced to disk when this resolves. Throws `storage_failed` for a damaged layer.
 */
export async function unpackFolder(
  root: string,
  layers: readonly ImageBlob[],
  store: BlobStore,
  keepsOwners = false,
  only?: ReadonlySet<string>,
): Promise<void> {
  const entries = (await readIndex(layers, store)).filter(({ path }) => only?.has(path) !== false);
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
    const blob = layers[layer];
    for await (const chunk of blob === undefined ? [] : store.readPart(blob, offset, offset + sizeBytes))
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

// Writes the files of an uploaded folder from its layers. The first layer is the index, which lists the files. It comes
// from a user, so it is validated first. Links are created last, so that nothing is
// written through a link.

import { fchmodSync, fchownSync } from "node:fs";
import { chmod, chown, mkdir, open, symlink } from "node:fs/promises";
import { join } from "node:path";
import type { ImageBlob } from "#core/model/services/image.ts";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import type { BlobStore } from "#images/blob-store.ts";
import { filesByLayer, readIndex } from "#images/list-folder.ts";
import { forEachConcurrently } from "#images/streams.ts";
import { syncDirectory } from "../os/write-folder.ts";
import { flushArgv } from "../volumes/base/flush.ts";
import { runProgramOrThrow } from "../volumes/base/program.ts";

/** The disk commits the syncs of this many files together. */
const FILES_AT_ONCE = 16;
/** For more, one sync of the whole file system is quicker, although it also waits for the writes of other programs. */
const MAX_SYNCED_FILES = 1_000;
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
  const syncsEachFile = entries.length <= MAX_SYNCED_FILES;
  for await (const files of filesByLayer(entries, layers, store))
    await forEachConcurrently(files, FILES_AT_ONCE, async ({ file: { path, mode, uid = 0, gid = 0 }, read }) => {
      await using file = await open(join(root, path), "wx");
      for await (const chunk of read()) await file.appendFile(chunk);
      if (keepsOwners) fchownSync(file.fd, uid, gid);
      fchmodSync(file.fd, mode);
      if (syncsEachFile) await file.sync();
    });
  for (const entry of keepsOwners ? entries : []) {
    if (entry.kind !== "directory") continue;
    await chown(join(root, entry.path), entry.uid ?? 0, entry.gid ?? 0);
    await chmod(join(root, entry.path), entry.mode);
  }
  for (const entry of entries) if (entry.kind === "link") await symlink(entry.to, join(root, entry.path));
  if (syncsEachFile) return await forEachConcurrently(directories, FILES_AT_ONCE, syncDirectory);
  await runProgramOrThrow("cannot write the files to the disk", flushArgv(root));
}

// Exchanges a folder of the host for a backup that has arrived beside it. The exchange is two renames, so it takes no
// time, and a repeated call finishes an interrupted one. The folder's earlier files stay under another name.

import { existsSync } from "node:fs";
import { lstat, readFile, realpath, rename, rmdir } from "node:fs/promises";
import { dirname } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { findMountInFolder, MOUNT_TABLE_PATH } from "#core/facts/volumes/volume-mounts.ts";
import { incomingFolderOf } from "#core/protocol/cluster-backup-calls.ts";
import type { VolumeOperation } from "../base/operation.ts";
import { runProgramOrThrow } from "../base/program.ts";
import { ignoreMissingFile } from "../base/walk.ts";
import { removeFolder } from "../moment/work-folder.ts";

export const clearIncomingFolder: VolumeOperation<"clearIncomingFolder"> = async (_context, { source }) => {
  await removeFolder(incomingFolderOf(source));
  const stats = await ignoreMissingFile(lstat(source));
  if (stats === undefined) return {};
  if (!stats.isDirectory()) return { obstacle: stats.isSymbolicLink() ? "it is a symbolic link" : "it is no folder" };
  const mount = findMountInFolder(await readFile(MOUNT_TABLE_PATH, "utf8"), await realpath(source));
  return mount === undefined ? {} : { obstacle: `a file system is mounted at ${mount}` };
};

export const swapFolder: VolumeOperation<"swapFolder"> = async ({ signal }, { source, keepAs }) => {
  const incoming = incomingFolderOf(source);
  if (existsSync(incoming)) {
    // Only an empty folder can take the place of one that has been set aside, as when Docker has made it again.
    await ignoreMissingFile(existsSync(keepAs) ? rmdir(source) : rename(source, keepAs));
    await rename(incoming, source);
  } else if (!existsSync(keepAs) || !existsSync(source))
    throw new DavitError("conflict", "the new data is not there any more", { kind: "staged_data_missing" });
  await runProgramOrThrow("cannot write the restored data to disk", ["sync", dirname(source)], { signal });
  return existsSync(keepAs) ? { keptAs: keepAs } : {};
};

// Checks that a volume's folder can be renamed or deleted. People give a volume more space by mounting a disk there, or
// by replacing its folder with a link. Such files belong to the host, and may be in use elsewhere.

import { lstat, readFile, realpath } from "node:fs/promises";
import { DavitError } from "#core/base/errors.ts";
import { findMountInFolder, MOUNT_TABLE_PATH } from "#core/facts/volumes/volume-mounts.ts";
import { type EngineVolume, isInDockerFolder } from "#ports/engine-volumes.ts";
import { ignoreMissingFile } from "./walk.ts";

/** Rejects with `conflict` if the volume's folder is a link, has a mount point, or belongs to a driver. */
export async function checkIsPlainFolder(volume: EngineVolume | undefined): Promise<void> {
  if (volume === undefined) return;
  const prefix = `cannot replace the data of ${volume.name}`;
  if (!isInDockerFolder(volume))
    throw new DavitError("conflict", `${prefix}: it uses a non-local driver or the 'device' option on this node`);
  if ((await ignoreMissingFile(lstat(volume.path)))?.isSymbolicLink() === true)
    throw new DavitError("conflict", `${prefix}: ${volume.path} is a symbolic link. Put a real folder there first`);
  // Another engine on this host may have a volume of the same name.
  const folder = (await ignoreMissingFile(realpath(volume.path))) ?? volume.path;
  const mount = findMountInFolder(await readFile(MOUNT_TABLE_PATH, "utf8"), folder);
  if (mount !== undefined)
    throw new DavitError("conflict", `${prefix}: a file system is mounted at ${mount}. Unmount it first`);
}

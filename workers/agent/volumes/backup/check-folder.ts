// Checks that a folder on this node is a safe place for a volume's backups. The backups must survive a reboot and the
// loss of the volume.

import { realpath, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import type { BackupFolderRequest, BackupFolderResponse } from "#core/protocol/backup-calls.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import { ignoreMissingFile } from "../base/walk.ts";

/** The magic numbers of tmpfs and ramfs. */
const MEMORY_FILE_SYSTEMS: ReadonlySet<number> = new Set([0x01021994, 0x858458f6]);
/** The magic numbers of ext4, XFS, Btrfs, ZFS, F2FS, overlayfs, FAT and exFAT. Any other file system may be a share. */
const DISK_FILE_SYSTEMS: ReadonlySet<number> = new Set([
  0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0x794c7630, 0x4d44, 0x2011bab0,
]);

export async function checkBackupFolder(
  volumes: Pick<EngineVolumes, "inspect">,
  { path, volume }: BackupFolderRequest,
): Promise<BackupFolderResponse> {
  const folder = await nearestExistingFolder(path);
  const dataPath = (await volumes.inspect(volume))?.path;
  if (dataPath !== undefined && `${folder}/`.startsWith(`${await realpath(dirname(dataPath))}/`))
    return { risk: "it is inside the volume, so the backups are lost with it" };
  const fileSystem = (await statfs(folder)).type >>> 0;
  if (MEMORY_FILE_SYSTEMS.has(fileSystem)) return { risk: "it is in memory (tmpfs), so a reboot deletes the backups" };
  return { realPath: folder, isOnDisk: DISK_FILE_SYSTEMS.has(fileSystem) };
}

async function nearestExistingFolder(path: string): Promise<string> {
  return (await ignoreMissingFile(realpath(path))) ?? (await nearestExistingFolder(dirname(path)));
}

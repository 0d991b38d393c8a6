// Checks that a folder on this node is a safe place for a volume's backups. The backups must survive a reboot and the
// loss of the volume.

import { realpath, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import type { BackupFolderRequest, BackupFolderResponse } from "../../../../src/core/protocol/backup-calls.ts";
import type { EngineVolumes } from "../../../../src/ports/engine-volumes.ts";
import { ignoreMissingFile } from "./walk.ts";

/** The magic numbers of tmpfs and ramfs. */
const MEMORY_FILE_SYSTEMS: ReadonlySet<number> = new Set([0x01021994, 0x858458f6]);

export async function checkBackupFolder(
  volumes: Pick<EngineVolumes, "inspect">,
  { path, volume }: BackupFolderRequest,
): Promise<BackupFolderResponse> {
  const folder = await nearestExistingFolder(path);
  const dataPath = (await volumes.inspect(volume))?.path;
  if (dataPath !== undefined && `${folder}/`.startsWith(`${await realpath(dirname(dataPath))}/`))
    return { risk: "it is inside the volume, so the backups are lost with it" };
  if (MEMORY_FILE_SYSTEMS.has((await statfs(folder)).type >>> 0))
    return { risk: "it is in memory (tmpfs), so a reboot deletes the backups" };
  return { realPath: folder };
}

async function nearestExistingFolder(path: string): Promise<string> {
  return (await ignoreMissingFile(realpath(path))) ?? (await nearestExistingFolder(dirname(path)));
}

// Checks that a folder on this node is a safe place for a volume's backups. The backups must survive a reboot and the
// loss of the volume.

import { realpath, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import type { BackupFolderRequest, BackupFolderResponse } from "#core/protocol/backup-calls.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import { isInMemory, isOnDisk } from "../base/file-systems.ts";
import { ignoreMissingFile } from "../base/walk.ts";

export async function checkBackupFolder(
  volumes: Pick<EngineVolumes, "inspect">,
  { path, volume }: BackupFolderRequest,
): Promise<BackupFolderResponse> {
  const folder = await nearestExistingFolder(path);
  const dataPath = (await volumes.inspect(volume))?.path;
  if (dataPath !== undefined && `${folder}/`.startsWith(`${await realpath(dirname(dataPath))}/`))
    return { risk: "it is inside the volume, so the backups are lost with it" };
  const { type } = await statfs(folder);
  if (isInMemory(type)) return { risk: "it is in memory (tmpfs), so a reboot deletes the backups" };
  return { realPath: folder, isOnDisk: isOnDisk(type) };
}

async function nearestExistingFolder(path: string): Promise<string> {
  return (await ignoreMissingFile(realpath(path))) ?? (await nearestExistingFolder(dirname(path)));
}

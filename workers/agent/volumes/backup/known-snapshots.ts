// Records the IDs of a volume's latest backup snapshots in a file beside the volume's data. If the host's disk is
// reverted, as in the restore of a virtual machine, this file is reverted too. A missing ID thus shows that the volume
// lacks writes that its last backup has.

import { dirname, join } from "node:path";
import type { BackupNote } from "#core/model/volumes/volume-backup.ts";
import { readIfExists, writeDurably } from "../../os/disk.ts";
import { LAST_BACKUP_FILE } from "../base/last-backup.ts";

const FILE = "davit-snapshots";
/** Several IDs are recorded, because the coordinator may not have learned of the latest snapshots. */
const MAX_RECORDED_IDS = 20;

/** Returns the recorded IDs, newest first. */
export async function readSnapshotIds(dataPath: string): Promise<readonly string[]> {
  return (await readIfExists(join(dirname(dataPath), FILE)))?.split("\n") ?? [];
}

/**
 * Records the snapshot's ID, and returns the IDs recorded before. Returns undefined if the file cannot be written,
 * because a full disk must not fail a backup.
 */
export async function recordSnapshotId(
  dataPath: string,
  snapshot: string,
  formerId?: string,
): Promise<readonly string[] | undefined> {
  const path = join(dirname(dataPath), FILE);
  try {
    const earlier = (await readSnapshotIds(dataPath)).filter((id) => id !== formerId);
    await writeDurably(path, [snapshot, ...earlier].slice(0, MAX_RECORDED_IDS).join("\n"));
    return earlier;
  } catch {
    return undefined;
  }
}

/** Never rejects, because a full disk must not fail a backup. */
export async function recordLastBackup(dataPath: string, note: BackupNote): Promise<void> {
  await writeDurably(join(dirname(dataPath), LAST_BACKUP_FILE), JSON.stringify(note)).catch(() => undefined);
}

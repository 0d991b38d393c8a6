// Defines the file beside a volume's data that names the volume's last backup. A coordinator that was restored from an
// earlier state learns from it that the backups have gone to another repository since.

import type { BackupNote } from "#core/model/volumes/volume-backup.ts";

export const LAST_BACKUP_FILE = "davit-last-backup.json";

/** A damaged file is treated as missing. */
export function parseLastBackup(text: string | undefined): BackupNote | undefined {
  try {
    const { repository, snapshot, atMs } = JSON.parse(text ?? "{}") as Record<string, unknown>;
    const isValid = typeof repository === "string" && typeof snapshot === "string" && typeof atMs === "number";
    return isValid ? { repository, snapshot, atMs } : undefined;
  } catch {
    return undefined;
  }
}

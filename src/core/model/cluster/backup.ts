// Defines the manifest of a coordinator backup, which lists every file with its size and hash, and verifies a backup
// against it. Pure.

import { DavitError } from "../../base/errors.ts";

/** The newest backup format that this version of davit writes and reads. */
export const BACKUP_FORMAT = 1;
export const MANIFEST_NAME = "backup.json";
/** A coordinator cannot start without these files. */
const REQUIRED_FILES = ["davit.db", "secret.key"];

export type BackupManifest = {
  readonly format: number;
  /** The version of davit that wrote the backup. An older version may not be able to read its database. */
  readonly davitVersion: string;
  /** ISO 8601. */
  readonly createdAt: string;
  readonly clusterId: string;
  /**
   * `epoch` is the sequence number of the coordinator run that made the backup. `revision` is the last revision of the
   * state that the backup contains.
   */
  readonly epoch: number;
  readonly revision: number;
  readonly files: Readonly<Record<string, BackedUpFile>>;
  /** The coordinator's start options, such as --listen. Absent in older backups. */
  readonly options?: Readonly<Record<string, string>>;
};

/** A complete backup archive and its manifest. */
export type PackedBackup = { readonly manifest: BackupManifest; readonly bytes: Uint8Array };

export type BackedUpFile = { readonly sizeBytes: number; readonly sha256: string };

/** Parses the manifest and verifies the backup's files against it. Throws `invalid_input` with the reason. */
export function checkBackup(
  manifestText: string | undefined,
  actualFiles: Readonly<Record<string, BackedUpFile>>,
): BackupManifest {
  if (manifestText === undefined) throw invalidBackupError(`${MANIFEST_NAME} is missing`);
  const manifest = parseManifest(manifestText);
  if (manifest.format > BACKUP_FORMAT)
    throw new DavitError(
      "not_supported",
      `cannot read the backup: davit ${manifest.davitVersion} wrote it in a newer format`,
      {
        hint: `use davit ${manifest.davitVersion} or newer`,
      },
    );
  const missingFiles = [...new Set([...REQUIRED_FILES, ...Object.keys(manifest.files)])].filter(
    (name) => !Object.hasOwn(actualFiles, name),
  );
  if (missingFiles.length > 0) throw invalidBackupError(`it lacks ${missingFiles.join(" and ")}`);
  const changedFiles = Object.entries(manifest.files).filter(
    ([name, file]) => actualFiles[name]?.sha256 !== file.sha256,
  );
  if (changedFiles.length > 0)
    throw invalidBackupError(`${changedFiles.map(([name]) => name).join(" and ")} was changed after the backup`);
  return manifest;
}

function parseManifest(text: string): BackupManifest {
  try {
    const value = JSON.parse(text) as Partial<BackupManifest> | null;
    if (typeof value?.format === "number" && typeof value.files === "object") return value as BackupManifest;
  } catch {
    // Invalid JSON gets the same error below as any other invalid manifest.
  }
  throw invalidBackupError(`${MANIFEST_NAME} does not come from davit`);
}

function invalidBackupError(reason: string): DavitError {
  return new DavitError("invalid_input", `cannot read the backup: ${reason}`, { hint: "use another backup" });
}

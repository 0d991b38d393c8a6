// Builds a backup: a gzipped tar archive with the database, the key that decrypts its secrets, and a manifest with
// their checksums.

import { BACKUP_FORMAT, type BackupManifest, MANIFEST_NAME, type PackedBackup } from "#core/model/cluster/backup.ts";

/** The fastest gzip level. The database is mostly JSON, so even this level compresses it to a fifth of its size. */
const COMPRESSION_LEVEL = 1;

/** Builds the archive. `files` is keyed by file name in the data directory. */
export async function packBackup(
  metadata: Omit<BackupManifest, "format" | "files">,
  files: Readonly<Record<string, Uint8Array>>,
): Promise<PackedBackup> {
  const fileEntries = await Promise.all(
    Object.entries(files).map(async ([name, bytes]) => {
      const sha256 = Buffer.from(await crypto.subtle.digest("SHA-256", bytes as Uint8Array<ArrayBuffer>)).toString(
        "hex",
      );
      return [name, { sizeBytes: bytes.length, sha256 }] as const;
    }),
  );
  const manifest: BackupManifest = { format: BACKUP_FORMAT, ...metadata, files: Object.fromEntries(fileEntries) };
  const archive = new Bun.Archive(
    {
      [MANIFEST_NAME]: `${JSON.stringify(manifest, undefined, 2)}\n`,
      ...(files as Record<string, Uint8Array<ArrayBuffer>>),
    },
    { compress: "gzip", level: COMPRESSION_LEVEL },
  );
  return { manifest, bytes: await archive.bytes() };
}

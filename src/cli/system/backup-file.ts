// Verifies and writes backup files. A file is readable only by its owner, and gets its final name only when it is
// complete and verified. An existing file is not overwritten without --force.

import { createHash } from "node:crypto";
import { closeSync, existsSync, fsyncSync, linkSync, openSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { type BackupManifest, checkBackup, MANIFEST_NAME } from "../../core/model/backup.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { UnpackedBackup } from "../../ports/restorer.ts";

/** Error codes of file systems that do not support hard links. */
const NO_HARD_LINK_ERRORS: readonly unknown[] = ["EPERM", "ENOTSUP", "EOPNOTSUPP", "ENOSYS", "EMLINK"];

/** Verifies a backup and every file in it, and returns its manifest. Throws `invalid_input` if it is incomplete. */
export async function readBackup(bytes: Uint8Array): Promise<BackupManifest> {
  return (await unpackBackup(bytes)).manifest;
}

/** Unpacks a backup in memory. Throws like `readBackup`. */
export async function unpackBackup(bytes: Uint8Array): Promise<UnpackedBackup> {
  const files = await new Bun.Archive(bytes).files().catch((cause: unknown) => {
    throw new DavitError(
      "invalid_input",
      `cannot read the backup: the archive is incomplete or damaged: ${reasonOf(cause)}`,
      { cause },
    );
  });
  const contents = new Map(
    await Promise.all([...files].map(async ([name, file]) => [name, await file.bytes()] as const)),
  );
  const checksums = [...contents].map(([name, content]) => {
    const sha256 = createHash("sha256").update(content).digest("hex");
    return [name, { sizeBytes: content.length, sha256 }] as const;
  });
  const manifest = checkBackup(await files.get(MANIFEST_NAME)?.text(), Object.fromEntries(checksums));
  return { manifest, files: contents };
}

/**
 * Throws `already_exists` if the file exists. Called before the backup is created, and again before the file gets its
 * final name.
 */
export function throwIfExists(path: string): void {
  if (existsSync(path))
    throw new DavitError("already_exists", `cannot write ${path}: the file exists`, {
      hint: "choose another name, or replace it with --force",
    });
}

/** Writes a temporary file in the same directory, and renames it once it is synced to disk. */
export function saveFile(path: string, bytes: Uint8Array, force: boolean): void {
  const tempPath = `${path}.${process.pid}.part`;
  try {
    const fd = openSync(tempPath, "wx", 0o600);
    writeFileSync(fd, bytes);
    fsyncSync(fd);
    closeSync(fd);
    if (force) renameSync(tempPath, path);
    else linkWithoutOverwrite(tempPath, path);
    const directoryFd = openSync(dirname(path), "r");
    fsyncSync(directoryFd);
    closeSync(directoryFd);
  } catch (cause) {
    if (cause instanceof DavitError) throw cause;
    throw new DavitError("storage_failed", `cannot write ${path}: ${reasonOf(cause)}`, {
      hint: "choose a directory that you can write to and that has free space",
      cause,
    });
  } finally {
    rmSync(tempPath, { force: true });
  }
}

/**
 * Gives the file its final name with a hard link, which fails if the name exists. A rename would overwrite a file that
 * another process has just written.
 */
function linkWithoutOverwrite(tempPath: string, path: string): void {
  try {
    linkSync(tempPath, path);
  } catch (error) {
    throwIfExists(path);
    if (!NO_HARD_LINK_ERRORS.includes((error as NodeJS.ErrnoException).code)) throw error;
    renameSync(tempPath, path);
  }
}

// Verifies and writes backup files. A file is readable only by its owner, and gets its final name only when it is
// complete and verified. An existing file is not overwritten without --force.

import { createHash } from "node:crypto";
import { closeSync, existsSync, fsyncSync, linkSync, openSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { Readable } from "node:stream";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { type BackupManifest, checkBackup, MANIFEST_NAME } from "#core/model/cluster/backup.ts";
import { type ByteStream, decompressed, limited } from "#images/streams.ts";
import { tarEntries } from "#images/tar-entries.ts";
import type { UnpackedBackup } from "#ports/restorer.ts";

/** Error codes of file systems that do not support hard links. */
const NO_HARD_LINK_ERRORS: readonly unknown[] = ["EPERM", "ENOTSUP", "EOPNOTSUPP", "ENOSYS", "EMLINK"];

/**
 * The size is limited because a backup is unpacked in memory. The database of a large cluster has a few hundred MiB.
 */
const DEFAULT_MAX_BACKUP_BYTES = 1024 ** 3;
/** The maximum number of entries in the archive. A real backup has three files. */
const MAX_ENTRIES = 100;

/**
 * Verifies a backup that the coordinator has just sent, and returns its manifest. Throws `invalid_input` if it is
 * incomplete. The check has no size limit, because every cluster must be able to make a backup.
 */
export async function verifyBackup(bytes: Uint8Array): Promise<BackupManifest> {
  return (await unpackBackup([bytes], Infinity)).manifest;
}

/** Unpacks a backup in memory. Throws like `verifyBackup`, or `too_large` before it reads more than `maxBytes`. */
export async function unpackBackup(
  archive: ByteStream | Iterable<Uint8Array>,
  maxBytes: number = DEFAULT_MAX_BACKUP_BYTES,
): Promise<UnpackedBackup> {
  const files = await readFiles(Readable.from(archive), maxBytes).catch((cause: unknown) => {
    if (cause instanceof DavitError) throw cause;
    throw new DavitError(
      "invalid_input",
      `cannot read the backup: the archive is incomplete or damaged: ${reasonOf(cause)}`,
      { cause },
    );
  });
  const checksums = [...files].map(([name, content]) => {
    const sha256 = createHash("sha256").update(content).digest("hex");
    return [name, { sizeBytes: content.length, sha256 }] as const;
  });
  const manifest = checkBackup(files.get(MANIFEST_NAME)?.toString(), Object.fromEntries(checksums));
  return { manifest, files };
}

async function readFiles(archive: ByteStream, maxBytes: number): Promise<ReadonlyMap<string, Buffer>> {
  const tooLarge = (): DavitError =>
    new DavitError("too_large", `cannot read the backup: it unpacks to more than ${formatBytes(maxBytes)}`, {
      hint: "if this is the right file and the machine has enough memory, raise the limit: `davit restore --max-size SIZE`",
    });
  const files = new Map<string, Buffer>();
  let [count, totalBytes] = [0, 0];
  for await (const entry of tarEntries(limited(decompressed(archive), maxBytes, tooLarge))) {
    if (++count > MAX_ENTRIES)
      throw new DavitError("invalid_input", `cannot read the backup: it has more than ${MAX_ENTRIES} files`, {
        hint: "name a file that `davit backup` wrote",
      });
    totalBytes += entry.sizeBytes;
    if (totalBytes > maxBytes) throw tooLarge();
    if (!entry.isFile) continue;
    const content = Buffer.alloc(entry.sizeBytes);
    let offset = 0;
    for await (const chunk of entry.content) {
      content.set(chunk, offset);
      offset += chunk.length;
    }
    files.set(entry.name, content);
  }
  return files;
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

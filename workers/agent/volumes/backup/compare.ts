// Compares a test restore with its volume. If a file has not changed since the backup began, the restored data must
// contain that file with the same type and content.

import { createHash } from "node:crypto";
import { constants, type Stats } from "node:fs";
import { lstat, open, readlink } from "node:fs/promises";
import { posix } from "node:path";
import { fullPath, ignoreMissingFile, walk, type WalkedEntry } from "../base/walk.ts";

const READ_BYTES = 256 * 1024;

export type ComparisonOptions = {
  readonly volumePath: string;
  readonly restoredPath: string;
  /** Files that changed after this time are not compared. */
  readonly unchangedSinceMs: number;
  readonly signal: AbortSignal;
};

type Mismatch = { readonly entry: WalkedEntry; readonly fingerprint: string; readonly isMissing: boolean };

/** Returns one text for each difference, such as "a/b is missing". */
export async function findDifferences(comparison: ComparisonOptions): Promise<readonly string[]> {
  const { volumePath, restoredPath, unchangedSinceMs, signal } = comparison;
  const mismatches: Mismatch[] = [];
  for await (const entry of walk(volumePath)) {
    signal.throwIfAborted();
    if (entry.stats.ctimeMs > unchangedSinceMs || entry.stats.isSocket()) continue;
    const [fingerprint, restoredFingerprint] = await Promise.all(
      [volumePath, restoredPath].map((root) => ignoreMissingFile(fingerprintOf(fullPath(root, entry.path), signal))),
    );
    if (fingerprint === undefined || fingerprint === restoredFingerprint) continue;
    const currentStats = await ignoreMissingFile(lstat(fullPath(volumePath, entry.path)));
    if (currentStats?.ctimeMs === entry.stats.ctimeMs && currentStats.ino === entry.stats.ino)
      mismatches.push({ entry, fingerprint, isMissing: restoredFingerprint === undefined });
  }
  // Files in a renamed folder keep their ctime, so they look unchanged, but the backup has them under their old paths.
  const mayBeRenamed = ({ entry }: Mismatch): boolean => entry.latestParentCtimeMs > unchangedSinceMs;
  const restoredKeys = await findRestoredKeys(comparison, mismatches.filter(mayBeRenamed));
  return mismatches
    .filter(
      (mismatch) =>
        !mayBeRenamed(mismatch) || !restoredKeys.has(contentAndNameKey(mismatch.entry, mismatch.fingerprint)),
    )
    .map(
      ({ entry, isMissing }) =>
        `${Buffer.from(entry.path, "latin1").toString()} ${isMissing ? "is missing" : "differs"}`,
    );
}

/**
 * Returns the `contentAndNameKey` of each restored file that has the same name as a mismatched file.
 */
async function findRestoredKeys(
  { restoredPath, signal }: ComparisonOptions,
  mismatches: readonly Mismatch[],
): Promise<Set<string>> {
  const names = new Set(mismatches.map(({ entry }) => posix.basename(entry.path)));
  const keys = new Set<string>();
  if (names.size === 0) return keys;
  for await (const entry of walk(restoredPath))
    if (names.has(posix.basename(entry.path)))
      keys.add(contentAndNameKey(entry, await fingerprintOf(fullPath(restoredPath, entry.path), signal)));
  return keys;
}

function contentAndNameKey({ path }: WalkedEntry, fingerprint: string): string {
  return `${fingerprint}/${posix.basename(path)}`;
}

/**
 * Returns a file's fingerprint: its type, followed by the checksum of a regular file or the target of a symbolic link.
 */
async function fingerprintOf(path: Buffer, signal: AbortSignal): Promise<string> {
  const stats = await lstat(path);
  const type = stats.mode & constants.S_IFMT;
  if (stats.isSymbolicLink()) return `${type} ${Buffer.from(await readlink(path, "buffer")).toString("hex")}`;
  return stats.isFile() ? `${type} ${await checksumOf(path, stats, signal)}` : `${type}`;
}

async function checksumOf(path: Buffer, { size }: Stats, signal: AbortSignal): Promise<string> {
  // A program may replace the file with a link or a named pipe at any time.
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const hash = createHash("sha256");
    const buffer = Buffer.allocUnsafe(Math.min(size + 1, READ_BYTES));
    for (;;) {
      signal.throwIfAborted();
      const { bytesRead } = await file.read(buffer, 0, buffer.length, null);
      if (bytesRead === 0) return hash.digest("hex");
      hash.update(buffer.subarray(0, bytesRead));
    }
  } finally {
    await file.close();
  }
}

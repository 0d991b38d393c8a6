// Reads a volume to find out which of the sent files it has. A journal beside the data says which it was given last, so
// that a task's write counts even if it equals another version. It also names the files that are being replaced, so that
// an interrupted replacement is not taken for a write.

import { createHash } from "node:crypto";
import { stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { CopyContent, KnownFiles } from "#core/model/volumes/sent-files.ts";
import { MAX_STORED_FOLDER_ENTRIES } from "#core/model/volumes/stored-folder.ts";
import { findSentDigest, hasOnlyPlaceholders, type ListedFile } from "#core/volumes/folder-changes.ts";
import { readIfExists } from "../../os/disk.ts";
import { walk } from "../base/walk.ts";
import { type FolderFile, listFolder } from "../transfer/list-files.ts";

/** File times are coarse, so a file that has changed this recently may change again without a new time. */
const TIME_PRECISION_MS = 2_000;

/** `before` is what the volume had at the `paths`. */
export type Journal = {
  /** The journal ends when the data folder's inode changes, or the volume's first files do. */
  readonly subject: string;
  readonly digest?: string;
  readonly paths: readonly string[];
  readonly before: readonly ListedFile[];
};

type VolumeFiles = {
  readonly files: readonly FolderFile[];
  /** It has no paths unless a replacement was interrupted. */
  readonly journal: Journal;
  /** The digest of the sent files that the volume had last. Undefined if a task has written to it. */
  readonly digest: string | undefined;
};

export function journalPathOf(dataPath: string): string {
  return join(dirname(dataPath), "davit-sent-files.json");
}

export async function readVolume(path: string, known: KnownFiles): Promise<VolumeFiles> {
  const subject = `${(await stat(path, { bigint: true })).ino} ${known.digests[0]}`;
  const stored = JSON.parse((await readIfExists(journalPathOf(path))) ?? "null") as Journal | null;
  const journal = stored?.subject === subject ? stored : { subject, paths: [], before: [] };
  const files = await Array.fromAsync(listFolder(path));
  const replaced = new Set(journal.paths);
  const earlier = [...files.filter((file) => !replaced.has(file.path)), ...journal.before];
  const digests = known.digests.filter((digest) => digest === (journal.digest ?? digest));
  return { files, journal, digest: findSentDigest(earlier, { ...known, digests }, sha256) };
}

/** Returns undefined for a folder that is only there to be written to. */
export async function readContent(path: string, known: KnownFiles): Promise<CopyContent | undefined> {
  const { files, digest } = await readVolume(path, known);
  if (digest === undefined) return "written";
  return hasOnlyPlaceholders(files) ? undefined : "sent";
}

/** Returns a value that changes with any file, or undefined if that is not certain. */
export async function fingerprintOf(path: string, known: KnownFiles, nowMs: number): Promise<string | undefined> {
  const hash = createHash("sha256").update(JSON.stringify(known));
  let count = 0;
  for await (const { path: name, stats } of walk(path)) {
    if (++count > 2 * MAX_STORED_FOLDER_ENTRIES || Math.abs(nowMs - stats.ctimeMs) < TIME_PRECISION_MS)
      return undefined;
    hash.update(JSON.stringify([name, stats.ino, stats.size, stats.ctimeMs]));
  }
  return hash.digest("hex");
}

function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

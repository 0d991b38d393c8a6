// Reads a volume to find out whether it has exactly the files of one deployment, or a task has written to it.

import { createHash } from "node:crypto";
import type { CopyContent, KnownFiles } from "#core/model/volumes/sent-files.ts";
import { MAX_STORED_FOLDER_ENTRIES } from "#core/model/volumes/stored-folder.ts";
import { NOTES_FILE } from "#core/volumes/edit-notes.ts";
import { DIRECTORY, findSentDigest, hasOnlyPlaceholders, type ListedFile } from "#core/volumes/folder-changes.ts";
import { isMountStub } from "#core/volumes/merge-files.ts";
import { sha256 } from "#images/list-folder.ts";
import { walk } from "../base/walk.ts";
import { type FolderFile, listFolder, textPathOf } from "../transfer/list-files.ts";
import { type Journal, readJournal, saveJournal } from "./journal.ts";

/** File times are coarse, so a file that has changed this recently may change again without a new time. */
const TIME_PRECISION_MS = 2_000;

type VolumeFiles = {
  readonly files: readonly FolderFile[];
  /** It has no paths unless a replacement was interrupted. */
  readonly journal: Journal;
  /** The digest of the sent files that the volume had last. Undefined if a task has written to it. */
  readonly digest: string | undefined;
};

export async function readVolume(path: string, known: KnownFiles): Promise<VolumeFiles> {
  const journal = await readJournal(path, known);
  const files = await Array.fromAsync(listFolder(path));
  const replaced = new Set(journal.paths);
  const earlier = [...files.filter((file) => !replaced.has(file.path)), ...journal.before];
  const digests = known.digests.filter((digest) => digest === (journal.digest ?? digest));
  return { files, journal, digest: findSentDigest(earlier, { ...known, digests }, sha256) };
}

/** Finds the most common write without reading a file. Returns false if the journal does not list the sent files. */
export async function hasNewFile(
  root: string,
  { files, paths }: Journal,
  { mountPoints }: KnownFiles,
): Promise<boolean> {
  if (files === undefined) return false;
  const known = new Set([...files.map(({ path }) => path), ...paths, ...mountPoints, NOTES_FILE]);
  for await (const entry of walk(root)) if (!entry.stats.isDirectory() && !known.has(textPathOf(entry))) return true;
  return false;
}

/** Returns undefined for a folder that is only there to be written to. */
export async function readContent(path: string, known: KnownFiles): Promise<CopyContent | undefined> {
  if (await hasNewFile(path, await readJournal(path, known), known)) return "written";
  const { files, journal, digest } = await readVolume(path, known);
  if (digest === undefined) return "written";
  // The first edit needs these files, because a task may write as it stops for that edit. A full disk must not matter.
  if (journal.files === undefined && journal.paths.length === 0)
    await saveJournal(path, { ...journal, digest, files: withoutStubs(files, known) }).catch(() => undefined);
  return hasOnlyPlaceholders(files) ? undefined : "sent";
}

/** Returns the files of a volume without writes as deployed ones. */
export function withoutStubs(files: readonly FolderFile[], { mountPoints }: KnownFiles): readonly ListedFile[] {
  return withoutStats(
    files.filter(({ path, content }) => content === DIRECTORY || !isMountStub(path, content, mountPoints)),
  );
}

export function withoutStats(files: readonly FolderFile[]): readonly ListedFile[] {
  return files.map(({ stats: _stats, ...file }) => file);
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

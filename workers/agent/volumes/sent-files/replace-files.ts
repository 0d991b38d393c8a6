// Gives a volume the sent files of a task's version. It unpacks them beside the data, lets `mergeFiles` decide what
// changes, and keeps the journal, so that the next start ends a merge that was interrupted.

import { lstat, mkdir, readFile, rm, stat, unlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { WantedFiles } from "#core/model/volumes/sent-files.ts";
import { decodeNotes, deployedFilesOf, type EditNotes, MAX_NOTES_BYTES, NOTES_FILE } from "#core/volumes/edit-notes.ts";
import type { ListedFile } from "#core/volumes/folder-changes.ts";
import {
  ABSENT,
  contentsByPath,
  databasePathsIn,
  type DeployedFiles,
  isFile,
  mergeFiles,
  replaceableFiles,
} from "#core/volumes/merge-files.ts";
import { ifExists } from "#disk/read-file.ts";
import { type FolderFile, listAround, listFolder } from "../transfer/list-files.ts";
import { changeFiles, copyPermissions } from "./change-files.ts";
import { type Journal, readJournal, saveJournal } from "./journal.ts";
import { readVolume, withoutStubs } from "./read-volume.ts";

/** The new files are complete before the first old one goes. */
export async function replaceSentFiles(
  root: string,
  wanted: WantedFiles,
  writeFiles: (path: string) => Promise<void>,
): Promise<void> {
  const journal = await readJournal(root, wanted);
  const isInterrupted = journal.paths.length > 0;
  const isCurrent = !isInterrupted && journal.digest === wanted.digest;
  if (isCurrent && journal.files !== undefined) return;
  if (!isInterrupted && journal.digest === undefined && (await hasExactly(root, wanted, journal))) return;
  const staging = join(dirname(root), "davit-new-files");
  try {
    await rm(staging, { recursive: true, force: true });
    await mkdir(staging);
    await writeFiles(staging);
    await moveIn(staging, root, wanted, journal);
  } catch (error) {
    // A full disk must not keep a task from starting with the right files.
    if (!isCurrent) throw error;
  } finally {
    await rm(staging, { recursive: true, force: true });
  }
}

/** As a new volume has. It got the notes with its files. */
async function hasExactly(root: string, wanted: WantedFiles, journal: Journal): Promise<boolean> {
  await unlink(join(root, NOTES_FILE)).catch(() => undefined);
  const { digest, files } = await readVolume(root, wanted);
  if (digest !== wanted.digest) return false;
  await saveJournal(root, { ...journal, digest, files: withoutStubs(files, wanted) }).catch(() => undefined);
  return true;
}

async function moveIn(staging: string, root: string, wanted: WantedFiles, journal: Journal): Promise<void> {
  const { mountPoints } = wanted;
  const [notes, staged] = [await readNotes(staging), await Array.fromAsync(listFolder(staging))];
  const next = deployedFilesOf(
    staged.map(({ stats: _stats, ...file }) => file),
    notes,
  );
  // Only now, because another task may have written while the new files were unpacked.
  const unwritten = notes === undefined ? await filesIfUnwritten(root, wanted) : undefined;
  const replaceable = unwritten
    ? replaceableFiles(withoutStubs(unwritten, wanted), next)
    : replaceableAmongWrites(journal, next, staged, notes);
  const stored =
    unwritten ??
    (await Array.fromAsync(
      listAround(
        root,
        replaceable.map(({ path }) => path),
      ),
    ));
  const steps = mergeFiles({
    replaceable: [...replaceable, ...torn(journal, stored, wanted)],
    wanted: next.files,
    stored,
    mountPoints,
  });
  await saveJournal(root, withPaths(journal, [...steps.remove, ...steps.put], stored, next.files));
  await changeFiles({ root, staging, staged, stored, steps, mountPoints, wanted: next.files, isWritten: !unwritten });
  if (unwritten) await copyPermissions(root, staged, unwritten, wanted.isFile ? undefined : await stat(staging));
  await saveJournal(root, {
    subject: journal.subject,
    digest: wanted.digest,
    files: next.files,
    paths: [],
    before: [],
  });
}

async function readNotes(staging: string): Promise<EditNotes | undefined> {
  const path = join(staging, NOTES_FILE);
  const stats = await ifExists(lstat(path));
  return stats?.isFile() === true && stats.size <= MAX_NOTES_BYTES ? decodeNotes(await readFile(path)) : undefined;
}

async function filesIfUnwritten(root: string, wanted: WantedFiles): Promise<readonly FolderFile[] | undefined> {
  const { files, digest } = await readVolume(root, wanted);
  return digest === undefined ? undefined : files;
}

function replaceableAmongWrites(
  { files: last, paths, before, after = [] }: Journal,
  next: DeployedFiles,
  staged: readonly ListedFile[],
  notes: EditNotes | undefined,
): readonly ListedFile[] {
  const [contents, available] = [contentsByPath(next.files), contentsByPath(staged)];
  // Files without notes were meant for a volume without writes, so they may have a database.
  const databases = notes === undefined ? databasePathsIn(staged).union(databasePathsIn(last ?? [])) : new Set();
  const halfway = paths.map((path) => ({ path, content: ABSENT }));
  return [...replaceableFiles(last, next), ...before, ...halfway, ...after].filter(
    ({ path }) => !databases.has(path) && (available.has(path) || !contents.has(path)),
  );
}

/** A mounted file is written in place, so an interruption can leave a mix of two versions there. */
function torn({ paths }: Journal, stored: readonly ListedFile[], { mountPoints }: WantedFiles): readonly ListedFile[] {
  return stored.filter(({ path, content }) => mountPoints.includes(path) && paths.includes(path) && isFile(content));
}

function withPaths(
  journal: Journal,
  paths: readonly string[],
  stored: readonly ListedFile[],
  wanted: readonly ListedFile[],
): Journal {
  const [all, added] = [new Set(paths), new Set(paths).difference(new Set(journal.paths))];
  const among = (files: readonly ListedFile[], chosen: ReadonlySet<string>): readonly ListedFile[] =>
    files.filter(({ path }) => chosen.has(path)).map(({ path, content }) => ({ path, content }));
  const after = [...(journal.after ?? []), ...among(wanted, all)];
  return {
    ...journal,
    paths: [...journal.paths, ...added],
    before: [...journal.before, ...among(stored, added)],
    after: [...new Map(after.map((file) => [`${file.content} ${file.path}`, file])).values()],
  };
}

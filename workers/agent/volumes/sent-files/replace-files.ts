// Gives a volume the sent files of a task's version. It unpacks them beside the data, lets `mergeFiles` decide what
// changes, and keeps the journal, so that the next start ends a merge that was interrupted.

import { lstat, mkdir, readFile, rm, stat, unlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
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
  parentsOf,
  replaceableFiles,
} from "#core/volumes/merge-files.ts";
import { ifExists } from "#disk/read-file.ts";
import type { FolderListing } from "#images/list-folder.ts";
import { type FolderFile, listAround, listFolder } from "../transfer/list-files.ts";
import { changeFiles, copyPermissions } from "./change-files.ts";
import { type Journal, readJournal, saveJournal } from "./journal.ts";
import { hasNewFile, readVolume, withoutStats, withoutStubs } from "./read-volume.ts";
import { deleteSavedFilesExcept, findSavedFiles, placesFor } from "./saved-files.ts";

/** `unpack` writes at least these paths to the staging folder, in place of those of an earlier call. */
export type NewFiles = FolderListing & { readonly unpack: (paths: ReadonlySet<string>) => Promise<void> };

/** The new files are complete before the first old one goes. */
export async function replaceSentFiles(
  root: string,
  wanted: WantedFiles,
  open: (staging: string) => Promise<NewFiles>,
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
    await moveIn({ staging, root, wanted, journal }, await open(staging));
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

export async function unpackedAtOnce(staging: string, write: () => Promise<void>): Promise<NewFiles> {
  await write();
  const staged = await Array.fromAsync(listFolder(staging));
  const permissions = new Map(staged.flatMap(({ path, stats }) => (stats.isSymbolicLink() ? [] : [[path, stats]])));
  return { files: withoutStats(staged), notes: await readNotes(staging), permissions, unpack: () => Promise.resolve() };
}

type Place = {
  readonly staging: string;
  readonly root: string;
  readonly wanted: WantedFiles;
  readonly journal: Journal;
};

/** Unpacks only what has changed since the last version, and the paths `also`. */
async function moveIn(place: Place, sent: NewFiles, also: readonly string[] = []): Promise<void> {
  const { staging, root, wanted, journal } = place;
  const { mountPoints, digest } = wanted;
  const { notes } = sent;
  const next = deployedFilesOf(sent);
  const saved = await findSavedFiles(root, notes?.kept ?? []);
  const amongWrites = replaceableAmongWrites(journal, next, [...sent.files, ...saved], notes);
  const expected = [FOLDER_ROOT, ...also, ...amongWrites.map(({ path }) => path)];
  const unpacked = new Set(expected.flatMap((path) => [...parentsOf(path), path]));
  await sent.unpack(unpacked);
  const staged = await Array.fromAsync(listFolder(staging));
  const sources = [...staged.map((file) => ({ ...file, location: join(staging, file.path) })), ...saved];
  // Only now, because another task may have written while the new files were unpacked.
  const isWritten = notes !== undefined || (await hasNewFile(root, journal, wanted));
  const unwritten = isWritten ? undefined : await filesIfUnwritten(root, wanted);
  const known = unwritten ? replaceableFiles(withoutStubs(unwritten, wanted), next) : amongWrites;
  const paths = known.map(({ path }) => path);
  const stored = unwritten ?? (await Array.fromAsync(listAround(root, paths)));
  const replaceable = [...known, ...tornFiles(journal, stored, wanted)];
  const steps = mergeFiles({ replaceable, wanted: next.files, stored, mountPoints });
  // A volume without writes gets all that differs, also a database.
  if (steps.put.some((path) => !unpacked.has(path))) return await moveIn(place, sent, [...also, ...steps.put]);
  const changed = new Set([...steps.remove, ...steps.put]);
  const lastKept = (journal.files ?? []).filter(({ isKept }) => isKept);
  const saveTo = await placesFor(
    root,
    lastKept.filter(({ path }) => changed.has(path)),
  );
  await saveJournal(root, withPaths(journal, changed, stored, next.files));
  await changeFiles({ root, sources, stored, steps, saveTo, mountPoints, wanted: next.files, isWritten: !unwritten });
  if (unwritten)
    await copyPermissions(root, sent.permissions, unwritten, wanted.isFile ? undefined : await stat(staging));
  const kept = contentsByPath([...lastKept, ...(notes?.kept ?? [])]);
  const files = next.files.map((file) => (kept.get(file.path) === file.content ? { ...file, isKept: true } : file));
  await saveJournal(root, { subject: journal.subject, digest, files, paths: [], before: [] });
  await deleteSavedFilesExcept(root, next.earlier);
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
  sources: readonly ListedFile[],
  notes: EditNotes | undefined,
): readonly ListedFile[] {
  const [contents, available] = [contentsByPath(next.files), contentsByPath(sources)];
  // Files without notes were meant for a volume without writes, so they may have a database.
  const databases = notes === undefined ? databasePathsIn(sources).union(databasePathsIn(last ?? [])) : new Set();
  const halfway = paths.map((path) => ({ path, content: ABSENT }));
  return [...replaceableFiles(last, next), ...before, ...halfway, ...after].filter(
    ({ path }) => !databases.has(path) && (available.has(path) || !isFile(contents.get(path))),
  );
}

/** A mounted file is written in place, so an interruption can leave a mix of two versions there. */
function tornFiles(
  { paths }: Journal,
  stored: readonly ListedFile[],
  { mountPoints }: WantedFiles,
): readonly ListedFile[] {
  return stored.filter(({ path, content }) => mountPoints.includes(path) && paths.includes(path) && isFile(content));
}

function withPaths(
  journal: Journal,
  paths: ReadonlySet<string>,
  stored: readonly ListedFile[],
  wanted: readonly ListedFile[],
): Journal {
  const added = paths.difference(new Set(journal.paths));
  const among = (files: readonly ListedFile[], chosen: ReadonlySet<string>): readonly ListedFile[] =>
    files.filter(({ path }) => chosen.has(path)).map(({ path, content }) => ({ path, content }));
  const after = [...(journal.after ?? []), ...among(wanted, paths)];
  return {
    ...journal,
    paths: [...journal.paths, ...added],
    before: [...journal.before, ...among(stored, added)],
    after: [...new Map(after.map((file) => [`${file.content} ${file.path}`, file])).values()],
  };
}

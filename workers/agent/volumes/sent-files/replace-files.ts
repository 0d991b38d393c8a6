// Replaces the sent files of a volume with others. Running containers keep their mounts, so the folders stay, and only
// the files that differ change. No path is followed through a link, which a container can create at any time.

import { constants, type Stats } from "node:fs";
import { type FileHandle, mkdir, open, readFile, rename, rm, rmdir, stat, unlink } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { WantedFiles } from "#core/model/volumes/sent-files.ts";
import { DIRECTORY } from "#core/volumes/folder-changes.ts";
import { writeDurably } from "../../os/disk.ts";
import { syncDirectory } from "../../os/write-folder.ts";
import { type FolderFile, listFolder } from "../transfer/list-files.ts";
import { type Journal, journalPathOf, readVolume } from "./read-volume.ts";

const NO_LINK = constants.O_NOFOLLOW | constants.O_NONBLOCK;
const PERMISSION_BITS = 0o777;

/** Changes nothing if a task has written to the volume. The new files are complete before the first old one goes. */
export async function replaceSentFiles(
  root: string,
  wanted: WantedFiles,
  writeFiles: (path: string) => Promise<void>,
): Promise<void> {
  const { digest, journal } = await readVolume(root, wanted);
  if (digest === undefined) return;
  if (digest === wanted.digest && journal.paths.length === 0) {
    // A full disk must not keep a task from starting with the right files.
    if (journal.digest === undefined) await saveJournal(root, { ...journal, digest }).catch(() => undefined);
    return;
  }
  const staging = join(dirname(root), "davit-new-files");
  await rm(staging, { recursive: true, force: true });
  await mkdir(staging);
  try {
    await writeFiles(staging);
    await moveIn(staging, root, wanted);
  } finally {
    await rm(staging, { recursive: true, force: true });
  }
}

async function moveIn(staging: string, root: string, wanted: WantedFiles): Promise<void> {
  const next = byPath(await Array.fromAsync(listFolder(staging)));
  // Another task may have written while the new files were unpacked.
  const { files, journal, digest } = await readVolume(root, wanted);
  if (digest === undefined) return;
  const old = byPath(files);
  const removed = filesToRemove(files, next, wanted);
  const changed = new Set(next.values().filter(({ path, content }) => old.get(path)?.content !== content));
  const paths = [...removed, ...changed].map(({ path }) => path);
  await saveJournal(root, withPaths(journal, paths, old));
  for (const file of removed) await atPath(root, file.path, file.content === DIRECTORY ? removeIfEmpty : unlink);
  for (const file of next.values()) {
    const { path, stats } = file;
    const before = old.get(path)?.stats;
    // A container that mounts this file itself would keep the old one, and write to that.
    const isMounted = wanted.mountPoints.includes(path) && stats.isFile() && before?.isFile() === true;
    if (changed.has(file)) await atPath(root, path, (to) => put(join(staging, path), to, stats, isMounted));
    else if (!stats.isSymbolicLink() && !hasSamePermissions(stats, before))
      await atPath(root, path, (to) => setPermissions(to, stats));
  }
  if (wanted.isFile !== true) await setPermissions(root, await stat(staging));
  for (const folder of new Set(paths.map(dirname)))
    if (folder === "." || next.get(folder)?.content === DIRECTORY) await atPath(root, `${folder}/.`, syncDirectory);
  await saveJournal(root, { subject: journal.subject, digest: wanted.digest, paths: [], before: [] });
}

function saveJournal(root: string, journal: Journal): Promise<void> {
  return writeDurably(journalPathOf(root), JSON.stringify(journal));
}

function byPath(files: readonly FolderFile[]): ReadonlyMap<string, FolderFile> {
  return new Map(files.map((file) => [file.path, file]));
}

/** Lists each folder after its content. Mount points stay, and so do empty folders, which a task may have made. */
function filesToRemove(
  files: readonly FolderFile[],
  next: ReadonlyMap<string, FolderFile>,
  { mountPoints }: WantedFiles,
): readonly FolderFile[] {
  const parents = new Set(files.map(({ path }) => dirname(path)));
  return files.toReversed().filter(({ path, stats }) => {
    const successor = next.get(path);
    if (successor !== undefined) return successor.stats.isDirectory() !== stats.isDirectory();
    if (mountPoints.includes(path)) return !stats.isDirectory() && stats.size > 0;
    return !stats.isDirectory() || parents.has(path) || next.get(dirname(path))?.stats.isDirectory() === false;
  });
}

function withPaths(journal: Journal, paths: readonly string[], old: ReadonlyMap<string, FolderFile>): Journal {
  const added = [...new Set(paths).difference(new Set(journal.paths))];
  const before = added.flatMap((path) => old.get(path) ?? []).map(({ path, content }) => ({ path, content }));
  return { ...journal, paths: [...journal.paths, ...added], before: [...journal.before, ...before] };
}

/** Calls `act` with a name for the path whose folders are no links. */
async function atPath(root: string, path: string, act: (location: string) => Promise<void>): Promise<void> {
  const inFolder = async (location: string): Promise<void> => {
    await using folder = await open(location, constants.O_RDONLY | constants.O_DIRECTORY | NO_LINK);
    await act(`/proc/self/fd/${folder.fd}/${basename(path)}`);
  };
  await (dirname(path) === "." ? inFolder(root) : atPath(root, dirname(path), inFolder));
}

async function removeIfEmpty(path: string): Promise<void> {
  await rmdir(path).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ENOTEMPTY") throw error;
  });
}

async function put(from: string, to: string, stats: Stats, keepsInode: boolean): Promise<void> {
  if (stats.isDirectory()) {
    await mkdir(to);
    return await setPermissions(to, stats);
  }
  if (!keepsInode) return await rename(from, to);
  await using file = await openUnlessRunning(to);
  if (file === undefined || !(await file.stat()).isFile()) return await rename(from, to);
  await file.writeFile(await readFile(from));
  await file.truncate(stats.size);
  await setPermissions(to, stats);
  await file.sync();
}

/** Nobody can write to a program while it runs, so it may get a new inode. */
function openUnlessRunning(path: string): Promise<FileHandle | undefined> {
  return open(path, constants.O_WRONLY | NO_LINK).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ETXTBSY") throw error;
    return undefined;
  });
}

function hasSamePermissions(one: Stats, other: Stats | undefined): boolean {
  return one.mode === other?.mode && one.uid === other.uid && one.gid === other.gid;
}

async function setPermissions(path: string, { uid, gid, mode }: Stats): Promise<void> {
  await using file = await open(path, constants.O_RDONLY | NO_LINK);
  await file.chown(uid, gid);
  await file.chmod(mode & PERMISSION_BITS);
}

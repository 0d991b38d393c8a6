// Carries out the steps of a merge in a volume. Running containers keep their mounts, so the folders stay, and only the
// files that differ change. No path is followed through a link, which a container can create at any time.

import { constants, type Stats } from "node:fs";
import { type FileHandle, link, mkdir, open, readFile, rename, rmdir, stat, unlink } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { DIRECTORY, type ListedFile } from "#core/volumes/folder-changes.ts";
import { contentsByPath, isFile, type MergeSteps, parentOf, parentsOf } from "#core/volumes/merge-files.ts";
import type { Permissions } from "#images/list-folder.ts";
import { syncDirectory } from "../../os/write-folder.ts";
import type { FolderFile } from "../transfer/list-files.ts";
import type { SourceFile } from "./saved-files.ts";

const NO_LINK = constants.O_NOFOLLOW | constants.O_NONBLOCK;
const MODE_BITS = 0o7777;
const PERMISSION_BITS = 0o777;
const EXECUTE_BITS = 0o111;
const OWNER_EXECUTES = 0o100;

export type FileChanges = {
  readonly root: string;
  readonly sources: readonly SourceFile[];
  readonly stored: readonly FolderFile[];
  readonly wanted: readonly ListedFile[];
  readonly steps: MergeSteps;
  /** Where to save the present files of some paths. */
  readonly saveTo: ReadonlyMap<string, string>;
  readonly mountPoints: readonly string[];
  /** Tasks may have changed owners and modes then, and still need them. */
  readonly isWritten: boolean;
};

export async function changeFiles(changes: FileChanges): Promise<void> {
  const { root, steps, saveTo, mountPoints, isWritten } = changes;
  const [sources, stored] = [new Map(changes.sources.map((file) => [file.path, file])), statsByPath(changes.stored)];
  const folders = new Map<string, Permissions>([...stored, ["", await stat(root)]]);
  // A link that is there already comes from an interrupted merge.
  for (const [path, to] of saveTo) await atPath(root, path, (from) => link(from, to)).catch(() => undefined);
  for (const path of steps.remove) await atPath(root, path, unlink);
  const emptied = foldersToRemove(changes);
  for (const path of emptied) await atPath(root, path, removeIfEmpty);
  for (const path of steps.put) {
    const [source, before, folder] = [sources.get(path), stored.get(path), folders.get(parentOf(path))];
    // Only a directory can lack a source.
    const sent = source?.stats ?? folder ?? (await stat(root));
    const permissions = isWritten ? adapted(sent, source?.stats.isFile() ? before : undefined, folder) : sent;
    if (source === undefined || source.stats.isDirectory()) {
      folders.set(path, permissions);
      await atPath(root, path, (to) => mkdir(to).then(() => setPermissions(to, permissions)));
    } else {
      // A container that mounts this file itself would keep the old one, and write to that.
      const isMounted = mountPoints.includes(path) && before?.isFile() === true;
      await atPath(root, path, (to) => putFile(source, to, permissions, isMounted));
    }
  }
  const changed = new Set([...steps.remove, ...emptied, ...steps.put].map(dirname)).difference(new Set(emptied));
  for (const folder of changed) await atPath(root, `${folder}/.`, syncDirectory);
}

/** For a volume without writes, whose unchanged files get their new owners and modes too. */
export async function copyPermissions(
  root: string,
  sent: ReadonlyMap<string, Permissions>,
  stored: readonly FolderFile[],
  ofRoot: Permissions | undefined,
): Promise<void> {
  const before = statsByPath(stored);
  for (const [path, wanted] of sent) {
    const { mode, uid, gid } = before.get(path) ?? wanted;
    if (((mode ^ wanted.mode) & MODE_BITS) !== 0 || uid !== wanted.uid || gid !== wanted.gid)
      await atPath(root, path, (to) => setPermissions(to, wanted));
  }
  if (ofRoot !== undefined) await setPermissions(root, ofRoot);
}

/** A changed file keeps its owner and mode, but may become a program. A new one gets its folder's owner. */
function adapted({ mode }: Permissions, before: Stats | undefined, folder: Permissions | undefined): Permissions {
  if (before?.isFile() !== true) return { uid: folder?.uid ?? 0, gid: folder?.gid ?? 0, mode };
  const executeBits = (mode & ~before.mode & OWNER_EXECUTES) === 0 ? 0 : mode & EXECUTE_BITS;
  return { uid: before.uid, gid: before.gid, mode: before.mode | executeBits };
}

async function putFile(
  { location, stats }: SourceFile,
  to: string,
  permissions: Permissions,
  keepsInode: boolean,
): Promise<void> {
  if (stats.isFile() && keepsInode && (await overwrite(location, to, permissions))) return;
  if (stats.isFile()) await setPermissions(location, permissions);
  await rename(location, to);
}

function statsByPath(files: readonly FolderFile[]): ReadonlyMap<string, Stats> {
  return new Map(files.map(({ path, stats }) => [path, stats]));
}

/** Lists each folder after its content. Mount points stay, and so do empty folders, which a task may have made. */
function foldersToRemove({ stored, wanted, steps, mountPoints }: FileChanges): readonly string[] {
  const next = contentsByPath(wanted);
  const emptied = new Set(steps.remove.flatMap(parentsOf));
  const newFiles = new Set(steps.put.filter((path) => isFile(next.get(path))));
  return stored
    .flatMap(({ path, content }) => (content === DIRECTORY ? path : []))
    .filter(
      (path) =>
        [...parentsOf(path), path].some((one) => newFiles.has(one)) ||
        (emptied.has(path) && !next.has(path) && !mountPoints.includes(path)),
    )
    .toReversed();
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

/** Keeps the inode. Returns false if that is not possible. */
async function overwrite(from: string, to: string, permissions: Permissions): Promise<boolean> {
  await using file = await openUnlessRunning(to);
  if (file === undefined || !(await file.stat()).isFile()) return false;
  const bytes = await readFile(from);
  await file.writeFile(bytes);
  await file.truncate(bytes.length);
  await setPermissions(to, permissions);
  await file.sync();
  return true;
}

/** Nobody can write to a program while it runs, so it may get a new inode. */
function openUnlessRunning(path: string): Promise<FileHandle | undefined> {
  return open(path, constants.O_WRONLY | NO_LINK).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ETXTBSY") throw error;
    return undefined;
  });
}

async function setPermissions(path: string, { uid, gid, mode }: Permissions): Promise<void> {
  await using file = await open(path, constants.O_RDONLY | NO_LINK);
  await file.chown(uid, gid);
  await file.chmod(mode & PERMISSION_BITS);
}

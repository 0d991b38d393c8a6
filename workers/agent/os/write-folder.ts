// Writes the files of a folder that containers mount to a directory on the host. A repeated call completes an
// interrupted write. Symlinks are created last, so that no file is ever written through a symlink.

import { chmod, chown, lstat, mkdir, open, readFile, readlink, rename, rm, symlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { FolderEntry } from "#core/model/volumes/folder-contents.ts";
import { ifExists } from "#disk/read-file.ts";

/**
 * `root` must exist and have no other writer. Entries must be sorted by path, so that each directory precedes its
 * contents.
 */
export async function writeFolder(root: string, entries: readonly FolderEntry[]): Promise<void> {
  const foldersToSync = new Set([root]);
  for (const entry of entries) {
    const path = join(root, entry.path);
    if (entry.kind === "link") continue;
    const permissions = { mode: entry.mode, uid: entry.uid ?? 0, gid: entry.gid ?? 0 };
    if (entry.kind === "file" && !(await hasContents(path, entry.data))) {
      await writeAtomically(path, Buffer.from(entry.data, "base64"), permissions);
      foldersToSync.add(dirname(path));
      continue;
    }
    if (entry.kind === "directory") {
      if (!(await existsAs(path, "directory"))) await mkdir(path, { mode: 0o700 });
      foldersToSync.add(path);
    }
    await chown(path, permissions.uid, permissions.gid);
    await chmod(path, permissions.mode);
  }
  for (const entry of entries) {
    if (entry.kind !== "link") continue;
    const path = join(root, entry.path);
    if ((await existsAs(path, "link")) && (await readlink(path)) === entry.to) continue;
    await rm(path, { force: true });
    await symlink(entry.to, path);
    foldersToSync.add(dirname(path));
  }
  for (const folder of foldersToSync) await syncDirectory(folder);
}

async function existsAs(path: string, kind: FolderEntry["kind"]): Promise<boolean> {
  const stats = await ifExists(lstat(path));
  if (stats === undefined) return false;
  if (kind === "link") return stats.isSymbolicLink();
  return kind === "file" ? stats.isFile() : stats.isDirectory();
}

async function hasContents(path: string, data: string): Promise<boolean> {
  return (await existsAs(path, "file")) && (await readFile(path)).toString("base64") === data;
}

/** Replaces the file atomically, so that a container with the folder mounted sees either the old or the new file. */
async function writeAtomically(path: string, bytes: Uint8Array, { mode, uid, gid }: FilePermissions): Promise<void> {
  const tempPath = `${path}.davit-new`;
  // remove any leftover of an interrupted write; if it is a symlink, nothing is written through it
  await rm(tempPath, { force: true });
  const file = await open(tempPath, "wx", 0o600);
  try {
    await file.writeFile(bytes);
    await file.chown(uid, gid);
    await file.chmod(mode);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(tempPath, path);
}

export async function syncDirectory(path: string): Promise<void> {
  const file = await open(path, "r");
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** The permission bits, numeric owner and numeric group of a file. */
export type FilePermissions = { readonly mode: number; readonly uid: number; readonly gid: number };

// Extracts a tar archive into a folder of a container. Existing folders stay as they are. A file is replaced, unless it
// is mounted by itself: then it is written in place, because removing it would end the mount.

import { execFileSync } from "node:child_process";
import {
  chmodSync,
  chownSync,
  closeSync,
  fchmodSync,
  fchownSync,
  fstatSync,
  futimesSync,
  lchownSync,
  linkSync,
  mkdirSync,
  openSync,
  symlinkSync,
  unlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { posix } from "node:path";
import type { ByteStream } from "#images/streams.ts";
import { type TarEntry, tarEntries } from "#images/tar-entries.ts";
import { type ContainerFile, openFolder, toBytes } from "./container-files.ts";
import { type Owner, type Permissions, permissionsOf } from "./owners.ts";

/** `mounts` are the container's mount points, without `/`. */
export type Container = { readonly root: ContainerFile; readonly mounts: readonly string[]; readonly program: Owner };

/** `inheritedOwners` has, for each folder that the copy has made, the owner of the nearest older one. */
type Extraction = Container & { readonly target: string; readonly inheritedOwners: Map<string, Owner> };

const IMPLIED_FOLDER: Permissions = { uid: 0, gid: 0, mode: 0o755 };

export async function unpack(container: Container, path: string, archive: ByteStream): Promise<void> {
  using target = openFolder(container.root, path);
  const extraction = { ...container, target: target.path, inheritedOwners: new Map<string, Owner>() };
  // Most entries are in the same folder as the one before, and opening it takes longer than writing a small file.
  let open: { readonly path: string; readonly folder: ContainerFile } | undefined;
  using cleanup = new DisposableStack();
  cleanup.defer(() => open?.folder[Symbol.dispose]());
  for await (const entry of tarEntries(archive, "latin1")) {
    const entryPath = pathOf(extraction, bytesOf(entry, "path", entry.name));
    const isFolder = entry.header.type === "directory";
    const folderPath = isFolder ? entryPath : posix.dirname(entryPath);
    if (open?.path !== folderPath) {
      open?.folder[Symbol.dispose]();
      open = undefined;
      const folder = openFolder(container.root, folderPath, (parent, name) => {
        const isSent = isFolder && name === posix.basename(entryPath);
        makeFolder(extraction, parent, name, isSent ? sentPermissions(entry) : IMPLIED_FOLDER);
      });
      open = { path: folderPath, folder };
    }
    if (!isFolder) await unpackEntry(extraction, open.folder, entryPath, entry);
  }
}

function sentPermissions(entry: TarEntry): Permissions {
  const { mode, uid, gid } = entry.header;
  return { mode, uid: Number(paxOf(entry, "uid") ?? uid), gid: Number(paxOf(entry, "gid") ?? gid) };
}

async function unpackEntry(
  extraction: Extraction,
  folder: ContainerFile,
  path: string,
  entry: TarEntry,
): Promise<void> {
  const { type, mtime } = entry.header;
  if (!["file", "symlink", "link", "fifo"].includes(type) || paxOf(entry, "GNU.sparse.major") !== undefined)
    throw new Error(`${path} is a device or a sparse file: make the archive without those`);
  const name = posix.basename(path);
  using existing = folder.child(name);
  if (existing?.stats.isDirectory() === true) throw new Error(`${path} is a directory, and no file can replace it`);
  if (existing !== undefined && extraction.mounts.includes(existing.path)) {
    if (!entry.isFile || !existing.stats.isFile() || existing.belongsToKernel)
      throw new Error(`${path} is mounted, so only its contents can change`);
    return await writeContents(openSync(existing.handle, "w"), entry.content);
  }
  const permissions = decide(
    extraction,
    folder,
    sentPermissions(entry),
    existing?.stats.isFile() === true ? existing.stats : undefined,
  );
  if (existing !== undefined) unlinkSync(folder.hostPathOf(name));
  if (type === "file")
    return await writeContents(openSync(folder.hostPathOf(name), "wx", 0o600), entry.content, (fd) => {
      // Some shares refuse even a change to the same owner.
      const { uid, gid } = fstatSync(fd);
      if (uid !== permissions.uid || gid !== permissions.gid) fchownSync(fd, permissions.uid, permissions.gid);
      fchmodSync(fd, permissions.mode);
      futimesSync(fd, mtime, mtime);
    });
  createSpecial(extraction, folder.hostPathOf(name), entry);
  if (type === "symlink") lchownSync(folder.hostPathOf(name), permissions.uid, permissions.gid);
  else if (type !== "link") setAttributes(folder, name, permissions, mtime);
}

function createSpecial(extraction: Extraction, hostPath: Buffer, entry: TarEntry): void {
  const { type, linkname } = entry.header;
  if (type === "fifo") return void execFileSync("mkfifo", [hostPath.toString()]);
  const target = bytesOf(entry, "linkpath", linkname ?? "");
  if (type === "symlink") return symlinkSync(Buffer.from(target, "latin1"), hostPath);
  using folder = openFolder(extraction.root, posix.dirname(pathOf(extraction, target)));
  linkSync(folder.hostPathOf(posix.basename(target)), hostPath);
}

async function writeContents(fd: number, content: ByteStream, finish?: (fd: number) => void): Promise<void> {
  try {
    for await (const chunk of content) writeFileSync(fd, chunk);
    finish?.(fd);
  } finally {
    closeSync(fd);
  }
}

function makeFolder(extraction: Extraction, parent: ContainerFile, name: string, sent: Permissions): void {
  const { inheritedOwners } = extraction;
  mkdirSync(parent.hostPathOf(name), 0o700);
  setAttributes(parent, name, decide(extraction, parent, sent));
  inheritedOwners.set(posix.join(parent.path, name), inheritedOwners.get(parent.path) ?? parent.stats);
}

function decide(
  { mounts, program, inheritedOwners }: Extraction,
  { path, stats }: ContainerFile,
  sent: Permissions,
  existing?: Permissions,
): Permissions {
  const isInVolume = mounts.some((mount) => `${path}/`.startsWith(`${mount}/`));
  return permissionsOf(sent, { existing, isInVolume, program, folder: inheritedOwners.get(path) ?? stats });
}

function setAttributes(folder: ContainerFile, name: string, { uid, gid, mode }: Permissions, modified?: Date): void {
  using file = folder.child(name);
  // The program may have taken the file away already.
  if (file === undefined || file.stats.isSymbolicLink()) return;
  if (file.stats.uid !== uid || file.stats.gid !== gid) chownSync(file.handle, uid, gid);
  chmodSync(file.handle, mode);
  if (modified !== undefined) utimesSync(file.handle, modified, modified);
}

function pathOf({ target }: Extraction, name: string): string {
  if (name.split("/").includes("..")) throw new Error(`the archive's entry ${name} leads out of ${target}`);
  return posix.join(target, name);
}

function paxOf({ header }: TarEntry, key: string): string | undefined {
  return (header.pax as Readonly<Record<string, string>> | null | undefined)?.[key];
}

/** The names in extended headers are already decoded. */
function bytesOf(entry: TarEntry, key: "path" | "linkpath", name: string): string {
  return paxOf(entry, key) === undefined ? name : toBytes(name);
}

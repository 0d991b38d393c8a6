// Creates the folder that becomes the root of a program's sandbox. It holds only links and small files. systemd
// mounts everything else into it, in the program's own mount namespace.

import { lstatSync, readdirSync, readlinkSync } from "node:fs";
import { chmod, copyFile, mkdir, rm, symlink } from "node:fs/promises";
import { dirname } from "node:path";
import { type HostEntry, visibleHostPaths } from "./host-files.ts";
import type { Bind } from "./units.ts";

/** The permission for others to read or enter. */
const PUBLIC_BITS = 0o005;

/** Returns the bind mounts for the host's files. `targets` are the paths of the program's own mounts. */
export async function createSandboxRoot(root: string, targets: readonly string[]): Promise<Bind[]> {
  const paths = visibleHostPaths(readHostEntry, targets);
  await rm(root, { recursive: true, force: true });
  for (const entry of paths) {
    const destination = `${root}${entry.path}`;
    await mkdir(dirname(destination), { recursive: true });
    if (entry.kind === "link") await symlink(entry.to, destination);
    if (entry.kind === "copy") await copyFile(entry.path, destination);
  }
  // The agent's umask must not keep the program out.
  const folders = new Set(paths.map(({ path }) => dirname(path)));
  for (const folder of folders) {
    await chmod(`${root}${folder}`, 0o755);
    // The loop also visits the parents that it adds.
    folders.add(dirname(folder));
  }
  // The prefix "-" makes systemd skip a path that no longer exists on the host.
  return paths.flatMap(({ kind, path }) =>
    kind === "mount" ? { source: `-${path}`, target: path, readOnly: true } : [],
  );
}

function readHostEntry(path: string): HostEntry | undefined {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (stats === undefined || (stats.mode & PUBLIC_BITS) === 0) return undefined;
  if (stats.isSymbolicLink()) return { kind: "link", to: readlinkSync(path) };
  // Entries that are mounted one by one no longer have the protection of their folder's mode.
  const isOpen = (stats.mode & PUBLIC_BITS) === PUBLIC_BITS;
  if (stats.isDirectory()) return { kind: "folder", list: () => (isOpen ? readdirSync(path).toSorted() : []) };
  return stats.isFile() ? { kind: "file" } : undefined;
}

// Finds the disk or share that a folder is on, and one that somebody has mounted inside it. Deleting that folder, also
// with `docker volume rm`, would delete the files of that disk too. Pure.

export const MOUNT_TABLE_PATH = "/proc/self/mounts";

/** Returns a mount point at or below the volume's data. `mountTable` is the text of MOUNT_TABLE_PATH. */
export function findMountInVolume(mountTable: string, volume: string): string | undefined {
  return mountPointsOf(mountTable).find((path) => isPathInVolume(path, volume));
}

/** Returns a mount point at or below `folder`, which is a path without links. */
export function findMountInFolder(mountTable: string, folder: string): string | undefined {
  return mountPointsOf(mountTable).find((path) => `${path}/`.startsWith(`${folder}/`));
}

/** Returns the mount point of the file system that has `path`, which is a path without links. */
export function findMountOf(mountTable: string, path: string): string {
  const above = mountPointsOf(mountTable).filter((point) => `${path}/`.startsWith(`${point}/`));
  return above.sort((a, b) => b.length - a.length)[0] ?? "/";
}

/** The kernel writes a space, a tab, a line break and a backslash as three octal digits. */
function mountPointsOf(mountTable: string): readonly string[] {
  return mountTable
    .split("\n")
    .flatMap((line) => line.split(" ")[1] ?? [])
    .map((path) =>
      path.replaceAll(/\\([0-7]{3})/g, (_, digits: string) => String.fromCodePoint(Number.parseInt(digits, 8))),
    );
}

/** Docker's folder may be reached through a link, so only the end of the volume's path is known. */
export function isPathInVolume(path: string, volume: string): boolean {
  return `${path}/`.includes(`/${volume}/_data/`);
}

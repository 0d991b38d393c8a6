// Finds a disk or share that somebody has mounted inside the folder of a Docker volume. Deleting that folder, also with
// `docker volume rm`, would delete the files of that disk too. Pure.

export const MOUNT_TABLE_PATH = "/proc/self/mounts";

/** Returns a mount point at or below the volume's data. `mountTable` is the text of MOUNT_TABLE_PATH. */
export function findMountInVolume(mountTable: string, volume: string): string | undefined {
  return mountTable
    .split("\n")
    .flatMap((line) => line.split(" ")[1] ?? [])
    .find((path) => isPathInVolume(path, volume))
    ?.replaceAll(String.raw`\040`, " ");
}

/** Docker's folder may be reached through a link, so only the end of the volume's path is known. */
export function isPathInVolume(path: string, volume: string): boolean {
  return `${path}/`.includes(`/${volume}/_data/`);
}

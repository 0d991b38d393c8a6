// Tells file systems apart by the magic number that statfs returns.

/** tmpfs and ramfs. */
const IN_MEMORY: ReadonlySet<number> = new Set([0x01021994, 0x858458f6]);
/** ext4, XFS, Btrfs, ZFS, F2FS, overlayfs, FAT and exFAT. Any other file system may be a share. */
const ON_DISK: ReadonlySet<number> = new Set([
  0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0x794c7630, 0x4d44, 0x2011bab0,
]);

export function isInMemory(type: number): boolean {
  return IN_MEMORY.has(type >>> 0);
}

export function isOnDisk(type: number): boolean {
  return ON_DISK.has(type >>> 0);
}

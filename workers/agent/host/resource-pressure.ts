// Decides whether the host is running out of disk space, inodes or memory. The returned messages contain no measured
// numbers, because every changed message causes a write in the coordinator's database. Has no side effects.

export type Capacity = { readonly free: number; readonly total: number };
export type FileSystemUsage = {
  readonly path: string;
  readonly bytes: Capacity;
  readonly inodes: Capacity;
  readonly isReadOnly?: boolean;
};
export type HostResources = { readonly fileSystems: readonly FileSystemUsage[]; readonly memoryBytes: Capacity };

/**
 * A resource is low if its free amount is below two thresholds: this fraction of the total, and the resource's `MIN_`
 * constant below.
 */
const LOW_FRACTION = 0.05;
const MIN_DISK_BYTES = 2 * 1024 ** 3;
const MIN_INODES = 20_000;
const MIN_MEMORY_BYTES = 100 * 1024 ** 2;
/**
 * Once a resource is low, its threshold is multiplied by this factor until the resource recovers. This keeps
 * the result from flapping when the free amount is near the threshold.
 */
const RECOVERY_FACTOR = 1.5;

/** A total of 0 means that there is no limit, as with inodes on Btrfs. */
function isLow({ free, total }: Capacity, minimum: number, wasLow: boolean): boolean {
  return free < Math.min(total * LOW_FRACTION, minimum) * (wasLow ? RECOVERY_FACTOR : 1);
}

/** Returns the reason for the condition `disk`, if any. `wasLow` says whether the node already has that condition. */
export function diskPressure({ fileSystems }: HostResources, wasLow: boolean): string | undefined {
  const readOnly = fileSystems.find(({ isReadOnly }) => isReadOnly === true);
  if (readOnly !== undefined) return `the disk of ${readOnly.path} is read-only`;
  for (const { path, bytes, inodes } of fileSystems) {
    if (isLow(bytes, MIN_DISK_BYTES, wasLow)) return `the disk of ${path} has little or no space left`;
    if (isLow(inodes, MIN_INODES, wasLow)) return `the disk of ${path} has few or no inodes left`;
  }
  return undefined;
}

/** Returns the reason for the condition `memory`, if any. */
export function memoryPressure({ memoryBytes }: HostResources, wasLow: boolean): string | undefined {
  return isLow(memoryBytes, MIN_MEMORY_BYTES, wasLow) ? "the host has almost no memory available" : undefined;
}

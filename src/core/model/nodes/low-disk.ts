// Decides when the free space of a disk deserves a warning. Nodes and the coordinator share this rule. Pure.

export type DiskSpace = { readonly freeBytes: number; readonly totalBytes: number };

/** davit warns if less than this fraction of a disk is free. That leaves time to act before writes fail. */
const MIN_FREE_FRACTION = 0.15;
/** If at least this much space is free, `LARGE_DISK_MIN_FREE_FRACTION` applies instead. */
const AMPLE_FREE_BYTES = 20 * 1024 ** 3;
const LARGE_DISK_MIN_FREE_FRACTION = 0.05;

/** Returns the reason for a warning, or undefined if the disk has enough free space. */
export function lowDiskReason({ freeBytes, totalBytes }: DiskSpace): string | undefined {
  if (freeBytes >= totalBytes * (freeBytes < AMPLE_FREE_BYTES ? MIN_FREE_FRACTION : LARGE_DISK_MIN_FREE_FRACTION))
    return undefined;
  // Whole percents keep the text from changing with each measurement.
  const percent = Math.floor((100 * freeBytes) / totalBytes);
  const totalGiB = Number((totalBytes / 1024 ** 3).toPrecision(3));
  return `${percent === 0 ? "less than 1" : percent} % of ${totalGiB} GiB is free`;
}

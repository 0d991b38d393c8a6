// Measures the space of a real file system.

import { statfs } from "node:fs/promises";

/** `freeBytes` leaves out the blocks that are reserved for root. */
export async function measureDisk(path: string): Promise<{ readonly freeBytes: number; readonly totalBytes: number }> {
  const { bavail, blocks, bsize } = await statfs(path);
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
}

// Lists the swap that the kernel uses, and tells davit's pieces (see ../swap) from the host's own swap.

import { basename } from "node:path";
import { readTextOrEmpty } from "#disk/read-file.ts";

/** The names of davit's pieces begin with this. src/ssh/host-files/remove.sh finds them by it too. */
export const PIECE_PREFIX = "davit-swap-";

/** `piece` is the name of davit's piece. It is undefined for the host's own swap. */
export type SwapArea = { readonly piece: string | undefined; readonly bytes: number; readonly usedBytes: number };

/** `root` is the directory that contains /proc and /sys. */
export function readSwapAreas(root: string): readonly SwapArea[] {
  const lines = readTextOrEmpty(`${root}/proc/swaps`).matchAll(/^(\S+)\s+\w+\s+(\d+)\s+(\d+)/gm);
  return [...lines].map(([, path = "", sizeKib, usedKib]) => {
    // With udev, the names in /dev/mapper are links, and the kernel lists their targets.
    const name = mappedNameOf(root, basename(path)) || basename(path);
    const piece = name.startsWith(PIECE_PREFIX) ? name : undefined;
    return { piece, bytes: Number(sizeKib) * 1024, usedBytes: Number(usedKib) * 1024 };
  });
}

/** Returns the name of a device such as dm-0, or "" if it does not belong to the device mapper. */
export function mappedNameOf(root: string, device: string): string {
  return readTextOrEmpty(`${root}/sys/block/${device}/dm/name`).trim();
}

export function freeBytesOf(areas: readonly SwapArea[]): number {
  return areas.reduce((sum, { bytes, usedBytes }) => sum + bytes - usedBytes, 0);
}

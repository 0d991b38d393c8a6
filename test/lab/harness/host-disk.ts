// Fills and freezes the disk of a lab host that has one of its own. Works from this machine, so also while the host hangs.

import { appendFile, rm, statfs } from "node:fs/promises";
import { join } from "node:path";
import type { Lab } from "./lab.ts";
import { runOrThrow, runCommand } from "./run-command.ts";

/** `fallocate` fails if the host writes meanwhile, so it leaves this much for real writes. */
const MARGIN_BYTES = 16 * 1024 ** 2;

export function diskOf(lab: Lab, host: string): string {
  return join(lab.directory, "hosts", host, "disk");
}

/** Leaves no free block. */
export async function fillDisk(lab: Lab, host: string): Promise<void> {
  const disk = diskOf(lab, host);
  // Otherwise this would fill the disk of this machine.
  await runOrThrow(["mountpoint", disk]);
  const { bavail, bsize } = await statfs(disk);
  const filler = join(disk, "filler");
  await runCommand(["fallocate", "-l", String(Math.max(1, bavail * bsize - MARGIN_BYTES)), filler]);
  // Each write is synced, because the file system reserves more than it needs for data that is not.
  for (const bytes of [1024 ** 2, 16 * bsize, bsize]) {
    const block = Buffer.alloc(bytes);
    try {
      for (;;) await appendFile(filler, block, { flush: true });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    }
  }
}

export function freeDisk(lab: Lab, host: string): Promise<void> {
  return rm(join(diskOf(lab, host), "filler"), { force: true });
}

/** Makes every write wait until `thawDisk`. */
export async function freezeDisk(lab: Lab, host: string): Promise<void> {
  await runOrThrow(["mountpoint", diskOf(lab, host)]);
  await runOrThrow(["fsfreeze", "--freeze", diskOf(lab, host)]);
}

/** Does nothing if the disk is not frozen. */
export async function thawDisk(lab: Lab, host: string): Promise<void> {
  await runCommand(["fsfreeze", "--unfreeze", diskOf(lab, host)]);
}

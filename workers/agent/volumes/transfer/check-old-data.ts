// Checks a node for problems with data that a service is about to get by `davit volume use`.

import { rm, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { checkNoUnmanagedContainers, checkRemovable } from "../base/check-containers.ts";
import type { VolumeOperation } from "../base/operation.ts";
import { checkIsPlainFolder } from "../base/plain-folder.ts";

/** Enough for the histories and for Docker's record of a container. */
const PROBE_BYTES = 256 * 1024;

export const checkOldData: VolumeOperation<"checkOldData"> = async ({ volumes }, { volume, replaced }) => {
  if (replaced !== undefined) {
    await checkNoUnmanagedContainers(volumes, volume);
    await checkRemovable(volumes, replaced);
    for (const name of [volume, replaced]) await checkIsPlainFolder(await volumes.inspect(name));
  }
  const stored = await volumes.inspect(replaced ?? volume);
  if (stored?.driver === "local") await checkWritable(`${dirname(stored.path)}/davit-probe`, stored.name);
  return null;
};

/** Tries a write, because a disk that reports no free space may still have some for root. */
async function checkWritable(path: string, volume: string): Promise<void> {
  try {
    await writeFile(path, new Uint8Array(PROBE_BYTES));
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    const problem = code === "ENOSPC" ? "is full" : `cannot be written (${code})`;
    throw new DavitError("conflict", `cannot use ${volume}: its disk ${problem}, so nothing was changed`, {
      hint: "free some space or repair the disk, then run the command again. `davit volume export` reads the data as it is",
      cause,
    });
  } finally {
    await rm(path, { force: true }).catch(() => undefined);
  }
}

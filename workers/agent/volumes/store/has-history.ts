// Checks whether a volume has a valid history file, which shows that davit manages its data.

import type { EngineVolume } from "#ports/engine-volumes.ts";
import { HistoryFiles } from "./history-files.ts";
import { createVolumeDisk } from "./volume-disk.ts";

/** Returns false for a history file that was copied from another host, because it records a different inode. */
export async function hasValidHistoryFile(volume: EngineVolume): Promise<boolean> {
  return (await new HistoryFiles(createVolumeDisk()).read(volume))?.history !== undefined;
}

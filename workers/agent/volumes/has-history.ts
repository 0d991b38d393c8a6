// Tells a volume operation whether this cluster knows the data in a volume, by the same rule as the activation of data.

import type { EngineVolume } from "../../../src/ports/engine-volumes.ts";
import { HistoryFiles } from "./store/history-files.ts";
import { createVolumeDisk } from "./store/volume-disk.ts";

/** A history file alone is not enough: in a copy of another node's files, it describes another folder. */
export async function hasHistory(clusterId: string, volume: EngineVolume): Promise<boolean> {
  return (await new HistoryFiles(createVolumeDisk(), clusterId).read(volume))?.history !== undefined;
}

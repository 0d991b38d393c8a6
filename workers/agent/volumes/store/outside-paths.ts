// Finds data that seems to be in a volume, but is not. If a service mounts a volume at /data and its image declares
// `VOLUME /data/db`, Docker mounts a separate volume there. Backups, second copies and moves then lack those files.

import { posix } from "node:path";
import { isImageVolumeName } from "#core/model/services/mounts.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import { HistoryFiles } from "./history-files.ts";
import { createVolumeDisk } from "./volume-disk.ts";

/**
 * Returns these paths as the volume's running containers see them. Leaves out those that have no files, and those whose
 * Docker volume a Compose file has declared.
 */
export async function findPathsOutsideVolume(
  volumes: Pick<EngineVolumes, "containersUsing" | "inspect">,
  name: string,
  files: Pick<HistoryFiles, "read"> = new HistoryFiles(createVolumeDisk()),
): Promise<readonly string[]> {
  const paths = new Set<string>();
  for (const { state, mounts = [] } of await volumes.containersUsing(name)) {
    if (state !== "running" && state !== "paused") continue;
    const folders = mounts.flatMap(({ volume, target }) => (volume === name ? posix.join(target, "/") : []));
    for (const { volume, target } of mounts) {
      if (!isImageVolumeName(volume) || !folders.some((folder) => target.startsWith(folder))) continue;
      const imageVolume = await volumes.inspect(volume);
      const data = imageVolume && (await files.read(imageVolume));
      if (data?.folder.isEmpty === false && data.history === undefined) paths.add(target);
    }
  }
  return [...paths].sort();
}

// Finds data that seems to be in a volume, but is not. If a service mounts a volume at /data and its image declares
// `VOLUME /data/db`, Docker mounts a separate volume there. Backups, second copies and moves then lack those files.
// So they do if the image declares a parent of the mount point and keeps its database there, as PostgreSQL 18 does.

import { posix } from "node:path";
import { isImageVolumeName } from "#core/model/services/mounts.ts";
import type { EngineVolumes } from "#ports/engine-volumes.ts";
import { findDatabaseIn } from "./find-database.ts";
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
  const isEmpty = async (): Promise<boolean> => {
    const volume = await volumes.inspect(name);
    return volume !== undefined && (await files.read(volume))?.folder.isEmpty === true;
  };
  const paths = new Set<string>();
  for (const { state, mounts = [] } of await volumes.containersUsing(name)) {
    if (state !== "running" && state !== "paused") continue;
    const folders = mounts.flatMap(({ volume, target }) => (volume === name ? posix.join(target, "/") : []));
    for (const { volume, target } of mounts) {
      if (!isImageVolumeName(volume)) continue;
      const isBelow = folders.some((folder) => target.startsWith(folder));
      const isAbove = folders.some((folder) => folder.startsWith(posix.join(target, "/")));
      if (!isBelow && !(isAbove && (await isEmpty()))) continue;
      const imageVolume = await volumes.inspect(volume);
      const data = imageVolume && (await files.read(imageVolume));
      if (imageVolume === undefined || data?.folder.isEmpty !== false || data.history !== undefined) continue;
      // An empty volume for uploads, inside the VOLUME with an application's code, is no mistake.
      if (isBelow || (await findDatabaseIn(imageVolume.path)) !== undefined) paths.add(target);
    }
  }
  return [...paths].sort();
}

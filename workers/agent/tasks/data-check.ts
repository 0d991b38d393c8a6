// Finds why a task may not get its data now: a folder or volume that it has had is gone, or somebody else's container
// writes to its volume. It runs before a container is created or started, because Docker would then make the folder anew,
// or copy the image's files into an empty volume.

import { mountedFoldersOf } from "#core/facts/volumes/known-folders.ts";
import type { NodeAssignment, TaskAssignment, VolumeAssignment } from "#core/model/assignments.ts";
import { isWritableVolume } from "#core/model/services/mounts.ts";
import {
  type DataLoss,
  type DataObstacle,
  describeWriters,
  folderLossOf,
  type PlaceFacts,
} from "#core/model/volumes/known-folder.ts";
import type { DataWait } from "../plan/base/types.ts";

export type DataChecks = {
  /** `source` is a host's path, or a volume's name. */
  readonly inspect: (source: string, withWriters: boolean) => Promise<PlaceFacts>;
  readonly findVolumeLoss: (volume: VolumeAssignment) => Promise<DataLoss | undefined>;
  /** Takes whatever is in a host's folder now for its data, also if that was on a disk which is missing. */
  readonly acceptFolder: (path: string) => Promise<void>;
};

const LOSS_TEXTS = { missing: "is missing", empty: "is empty, and no longer the same directory" };

export async function findDataWait(
  { inspect, findVolumeLoss, acceptFolder }: DataChecks,
  { nodeName, knownFolders = {} }: Pick<NodeAssignment, "nodeName" | "knownFolders">,
  { container, volumes }: Pick<TaskAssignment, "container" | "volumes">,
): Promise<DataWait | undefined> {
  const waitFor = (kind: DataObstacle["kind"], source: string, place: string, loss: DataLoss): DataWait => {
    const hasOtherFiles = typeof loss !== "string";
    const text = hasOtherFiles
      ? `has other files, because nothing is mounted at ${loss.missingMount}`
      : LOSS_TEXTS[loss];
    return {
      obstacle: { kind, source, ...(hasOtherFiles && { hasOtherFiles }) },
      reason: `waits for its data: ${place} on ${nodeName} ${text}`,
    };
  };
  for (const { path } of mountedFoldersOf(container, (name) => volumes.find((volume) => volume.name === name))) {
    const known = knownFolders[path];
    if (known === undefined) await acceptFolder(path);
    const loss = known === undefined ? undefined : folderLossOf(known, await inspect(path, false));
    if (loss !== undefined) return waitFor("folder_gone", path, path, loss);
  }
  for (const volume of volumes) {
    const { name: source, isFirstUse } = volume;
    const loss = await findVolumeLoss(volume);
    if (loss !== undefined) return waitFor("volume_gone", source, `the folder of volume ${source}`, loss);
    const isWritten = container.mounts.some((mount) => isWritableVolume(mount) && mount.volume === source);
    const writers = isFirstUse === true && isWritten ? (await inspect(source, true)).writers : [];
    const reason = `waits, because ${describeWriters(writers, `volume ${source}`, nodeName)}`;
    if (writers.length > 0) return { obstacle: { kind: "other_writer", source }, reason };
  }
  return undefined;
}

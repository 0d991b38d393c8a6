// Restores the backup of a host's folder into a staging volume, for a stack that has a volume where another has a folder.

import type { VolumeId } from "#core/base/ids.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import type { RestoreRequest } from "#core/protocol/backup-calls.ts";
import { checkNoUnmanagedContainers } from "../base/check-containers.ts";
import { checkIsPlainFolder } from "../base/plain-folder.ts";
import { discardStaging } from "../base/staging.ts";
import { restoreInPlace } from "./in-place.ts";

export async function restoreFolderSnapshot(
  restic: Parameters<typeof restoreInPlace>[0],
  { volume, snapshot }: RestoreRequest,
): Promise<void> {
  const { host, access } = restic;
  const staging = stagingName("incoming", access.volumeId as VolumeId);
  await checkNoUnmanagedContainers(host.volumes, volume);
  await checkIsPlainFolder(await host.volumes.inspect(volume));
  await discardStaging(host, staging);
  await restoreInPlace(restic, { source: staging, snapshot: snapshot.id, labels: {} });
}

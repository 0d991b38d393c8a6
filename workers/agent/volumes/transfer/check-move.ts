// Checks a node for problems that would make a volume move fail. The checks run before the services are stopped, so a
// rejected move causes no outage.

import { dirname } from "node:path";
import { DavitError, isNoSpaceError, reasonOf } from "#core/base/errors.ts";
import { describeOutsidePaths, OUTSIDE_PATHS_ADVICE } from "#core/facts/volumes/outside-paths.ts";
import type { CopyNames, DiskSpace } from "#core/protocol/volume-transfer-calls.ts";
import { isEmptyFolder } from "../../os/disk.ts";
import { checkNoUnmanagedContainers } from "../base/check-containers.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { checkIsPlainFolder } from "../base/plain-folder.ts";
import { availableSpace, usedSpace } from "../base/space.ts";
import { createStaging, discardStaging } from "../base/staging.ts";
import { checkSpace, dataPathOf, FREE_SPACE_HINT } from "../base/volume-access.ts";
import { ignoreMissingFile } from "../base/walk.ts";
import { hasValidHistoryFile } from "../store/has-history.ts";
import { findPathsOutsideVolume } from "../store/outside-paths.ts";

export const checkMoveSource: VolumeOperation<"checkMoveSource"> = async (context, { volume }) => {
  await checkNoUnmanagedContainers(context.volumes, volume);
  const outsidePaths = await findPathsOutsideVolume(context.volumes, volume);
  if (outsidePaths.length > 0)
    throw new DavitError("conflict", `${describeOutsidePaths(outsidePaths)}, so they would stay behind`, {
      hint: OUTSIDE_PATHS_ADVICE,
    });
  return await usedSpace(await dataPathOf(context, volume), context.signal);
};

export const checkMoveTarget: VolumeOperation<"checkMoveTarget"> = async (context, { volumes }) => {
  const needed = { bytes: 0, inodes: 0 };
  for (const { volume, staging, size, isKnown: hasCoordinatorRecord } of volumes) {
    await checkNoUnmanagedContainers(context.volumes, volume);
    await checkIsPlainFolder(await context.volumes.inspect(volume));
    await checkNoUnmanagedData(context, volume, hasCoordinatorRecord);
    const stagedPath = (await context.volumes.inspect(staging))?.path;
    const staged =
      stagedPath === undefined ? undefined : await usedSpace(stagedPath, context.signal).catch(() => undefined);
    needed.bytes += Math.max(0, size.bytes - (staged?.bytes ?? 0));
    needed.inodes += Math.max(0, size.inodes - (staged?.inodes ?? 0));
  }
  const diskPath = await volumesDiskPath(context);
  await checkSpace(diskPath, needed).catch(async (cause: unknown) => {
    const available = await availableSpace(diskPath, await previousDataSpace(context, volumes));
    if (!isNoSpaceError(cause) || needed.bytes > available.bytes || needed.inodes > available.inodes) throw cause;
    throw new DavitError("conflict", reasonOf(cause), { kind: "no_space_for_both", hint: FREE_SPACE_HINT, cause });
  });
  return null;
};

/** Returns the disk space that these volumes already occupy on this node. */
async function previousDataSpace(context: OperationContext, volumes: readonly CopyNames[]): Promise<DiskSpace> {
  const total = { bytes: 0, inodes: 0 };
  for (const { volume } of volumes) {
    const path = (await context.volumes.inspect(volume))?.path;
    const used = path === undefined ? undefined : await usedSpace(path, context.signal);
    total.bytes += used?.bytes ?? 0;
    total.inodes += used?.inodes ?? 0;
  }
  return total;
}

/** Returns a path on the file system on which Docker creates volumes. */
async function volumesDiskPath(context: OperationContext): Promise<string> {
  const existing = (await context.volumes.list()).find(({ driver }) => driver === "local");
  const temporaryVolume = "davit-incoming-probe";
  const path = existing?.path ?? (await createStaging(context, temporaryVolume));
  if (existing === undefined) await discardStaging(context, temporaryVolume);
  return dirname(dirname(path));
}

/**
 * Throws if the node has data under this name that davit does not manage. Data counts as managed if the coordinator has
 * a record of it, or if it has a history file, for example from an earlier attempt.
 */
async function checkNoUnmanagedData(
  context: OperationContext,
  volume: string,
  hasCoordinatorRecord: boolean,
): Promise<void> {
  const existing = await context.volumes.inspect(volume);
  if (existing === undefined) return;
  const isEmpty = (await ignoreMissingFile(isEmptyFolder(await dataPathOf(context, volume)))) ?? true;
  if (hasCoordinatorRecord || isEmpty || (await hasValidHistoryFile(existing))) return;
  throw new DavitError(
    "conflict",
    `a volume ${volume} exists on the target node, with data that davit does not manage`,
    {
      hint: `choose another node. Or, if that data is not needed, run \`docker volume rm ${volume}\` on that node, then move the volume again`,
    },
  );
}

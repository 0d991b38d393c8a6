// Checks a node for problems that would make a volume move fail. The checks run before the services are stopped, so a
// rejected move causes no outage.

import { opendir } from "node:fs/promises";
import { dirname } from "node:path";
import { DavitError } from "../../../../src/core/model/errors.ts";
import { hasHistory } from "../has-history.ts";
import type { OperationContext, VolumeOperation } from "../operation.ts";
import { usedSpace } from "../space.ts";
import { createStaging, discardStaging } from "../staging.ts";
import { activeUsersOf, checkSpace, dataPathOf } from "./volume-access.ts";

export const checkMoveSource: VolumeOperation<"checkMoveSource"> = async (context, { volume }) => {
  await checkNoUnmanagedUsers(context, volume);
  return await usedSpace(await dataPathOf(context, volume), context.signal);
};

export const checkMoveTarget: VolumeOperation<"checkMoveTarget"> = async (context, { volumes }) => {
  const needed = { bytes: 0, inodes: 0 };
  for (const { volume, staging, size, isKnown } of volumes) {
    await checkNoUnmanagedUsers(context, volume);
    await checkNoUnmanagedData(context, volume, isKnown);
    const stagedPath = (await context.volumes.inspect(staging))?.path;
    const staged =
      stagedPath === undefined ? undefined : await usedSpace(stagedPath, context.signal).catch(() => undefined);
    needed.bytes += Math.max(0, size.bytes - (staged?.bytes ?? 0));
    needed.inodes += Math.max(0, size.inodes - (staged?.inodes ?? 0));
  }
  await checkSpace(await volumesDiskPath(context), needed);
  return null;
};

/** Returns a path on the file system on which Docker creates volumes. */
async function volumesDiskPath(context: OperationContext): Promise<string> {
  const existing = (await context.volumes.list()).find(({ driver }) => driver === "local");
  const probe = "davit-incoming-probe";
  const path = existing?.path ?? (await createStaging(context, probe));
  if (existing === undefined) await discardStaging(context, probe);
  return dirname(dirname(path));
}

async function checkNoUnmanagedUsers(context: OperationContext, volume: string): Promise<void> {
  const users = (await activeUsersOf(context, volume)).filter(({ labels }) => labels["davit.task"] === undefined);
  if (users.length === 0) return;
  const names = users.map(({ name }) => name).join(", ");
  throw new DavitError(
    "conflict",
    `container ${names} uses volume ${volume}, and davit does not manage that container`,
    {
      hint: "stop the container on that node, then move the volume again",
    },
  );
}

/** Data with a history can come from an earlier attempt of the move. The activation decides about it. */
async function checkNoUnmanagedData(context: OperationContext, volume: string, isKnown: boolean): Promise<void> {
  const existing = await context.volumes.inspect(volume);
  if (existing === undefined) return;
  const path = await dataPathOf(context, volume);
  if (isKnown || (await hasHistory(context.clusterId, existing)) || (await isEmpty(path))) return;
  throw new DavitError("conflict", `a volume ${volume} exists there, with data that davit does not manage`, {
    hint: `choose another node. Or, if that data is not needed, run docker volume rm ${volume} on that node, then move the volume again`,
  });
}

async function isEmpty(path: string): Promise<boolean> {
  const folder = await opendir(path).catch(() => undefined);
  const entry = await folder?.read();
  await folder?.close();
  return entry === undefined || entry === null;
}

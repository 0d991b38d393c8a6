// Describes and creates the staging volume, a temporary volume on the target node that receives a copy. When a replica
// (a standby copy of a volume) is synced, the staging volume is first filled with hard links to the files of the
// previous replica. `rsync` replaces a changed file by renaming a new file over it, so the previous replica never
// changes. A sync therefore needs free space for all changed files.

import { readFile, rm, stat, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import type { VolumeRequest } from "#core/protocol/volume-operations.ts";
import { listAndHashFiles } from "../base/listing.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { runProgramOrThrow } from "../base/program.ts";
import { createStaging, discardStaging } from "../base/staging.ts";
import { checkSpace } from "../base/volume-access.ts";

/**
 * This file lists the ID of the staging volume's folder, and the ID of the replica's folder if the files were
 * hard-linked from there. It is written last. A staging volume without this file is therefore incomplete, or was
 * created by an import or restore.
 */
const FOLDER_IDS_FILE = "davit-folder-ids";

type Folder = { readonly path: string; readonly folderIds: readonly string[] };
type CopyRequest = VolumeRequest<"describeCopy">;

export const describeCopy: VolumeOperation<"describeCopy"> = async (context, request) => {
  const folder = (await findStaging(context, request)) ?? (await findReplica(context, request));
  if (folder === undefined || request.skipsDigest === true) return { folderIds: folder?.folderIds ?? [] };
  const workDir = `${context.stateDir}/listings/${request.staging}`;
  try {
    // `isVolumeIdle` makes `listAndHashFiles` fail if a file vanishes during the listing.
    const digest = await listAndHashFiles(folder.path, { workDir, isVolumeIdle: true, signal: context.signal });
    return { folderIds: folder.folderIds, digest };
  } finally {
    await rm(workDir, { recursive: true, force: true });
  }
};

export const prepareCopy: VolumeOperation<"prepareCopy"> = async (context, request) => {
  const existing = await findStaging(context, request);
  const path = existing?.path ?? (await createStaging(context, request.staging));
  const folderId = await folderIdOf(path);
  try {
    await checkSpace(path, request.needed);
    if (existing !== undefined) return { folderId };
    const replica = await findReplica(context, request);
    if (replica !== undefined) await linkFiles(replica.path, path, context.signal);
    await writeFile(`${dirname(path)}/${FOLDER_IDS_FILE}`, [folderId, ...(replica?.folderIds ?? [])].join(" "));
    return { folderId };
  } catch (error) {
    if (existing === undefined) await discardStaging(context, request.staging);
    throw error;
  }
};

/**
 * Hard-links the regular files only. Symbolic links and devices are left out, because rsync would change their owner or
 * time in place.
 */
async function linkFiles(from: string, to: string, signal: AbortSignal): Promise<void> {
  const errorPrefix = "cannot prepare the next copy";
  await runProgramOrThrow(errorPrefix, ["cp", "--archive", "--link", `${from}/.`, `${to}/`], { signal });
  await runProgramOrThrow(errorPrefix, ["find", to, "!", "-type", "f", "!", "-type", "d", "-delete"], { signal });
  await runProgramOrThrow(errorPrefix, ["sync", "--file-system", to], { signal });
}

async function findStaging({ volumes }: OperationContext, { staging }: CopyRequest): Promise<Folder | undefined> {
  const path = (await volumes.inspect(staging))?.path;
  if (path === undefined) return undefined;
  const folderIds = (await readFile(`${dirname(path)}/${FOLDER_IDS_FILE}`, "utf8").catch(() => "")).split(" ");
  return folderIds[0] === (await folderIdOf(path).catch(() => undefined)) ? { path, folderIds } : undefined;
}

async function findReplica(
  { volumes }: OperationContext,
  { volume, isReplica }: CopyRequest,
): Promise<Folder | undefined> {
  const path = isReplica ? (await volumes.inspect(volume))?.path : undefined;
  const folderId = path === undefined ? undefined : await folderIdOf(path).catch(() => undefined);
  return path === undefined || folderId === undefined ? undefined : { path, folderIds: [folderId] };
}

/**
 * Returns an ID that stays the same when the folder is renamed. It includes the creation time, because inode numbers
 * are reused.
 */
async function folderIdOf(path: string): Promise<string> {
  const { ino, birthtimeNs } = await stat(path, { bigint: true });
  return `${ino}-${birthtimeNs}`;
}

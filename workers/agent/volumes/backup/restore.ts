// Restores a restic snapshot into a separate Docker volume: a staging volume for a restore, or a temporary volume for a
// verification. The original volume is not changed.

import { readdir } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import type { VolumeId } from "#core/base/ids.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import { trialName } from "#core/model/volumes/verification.ts";
import type { RestoreRequest } from "#core/protocol/backup-calls.ts";
import { formatTruncatedList, takesNoWrites } from "#core/protocol/restic-output.ts";
import type { VerifyOptions, VerifyResult } from "#core/protocol/verify-calls.ts";
import { checkNoUnmanagedContainers } from "../base/check-containers.ts";
import { CLOCK_TICK_MS } from "../base/flush.ts";
import { checkIsPlainFolder } from "../base/plain-folder.ts";
import { availableSpace, usedSpace } from "../base/space.ts";
import { createStaging, discardStaging } from "../base/staging.ts";
import { dataPathOf } from "../base/volume-access.ts";
import { walk } from "../base/walk.ts";
import { applySqliteCopies } from "../moment/sqlite-copies.ts";
import { checkDeletable, deletePreviousData } from "../store/previous-data.ts";
import type { RunOptions, RunResult } from "./backup-host.ts";
import { findDifferences } from "./compare.ts";
import { type Restic, resticError } from "./restic.ts";

/** restic 0.15 is the first version that can restore the holes of sparse files. */
const FIRST_MINOR_VERSION_WITH_SPARSE = 15;
const FIRST_MINOR_VERSION_WITH_XATTR_FILTER = 18;
/** Matches restic's error for a snapshot in which the volume's folder is a link or a file. */
const DATA_IS_NO_FOLDER = /error for \/_data: .*(file exists|is a directory|device or resource busy)/;
const BLOCK_BYTES = 512;
const MEBIBYTE = 1024 * 1024;

/** Resolves once the data is on disk. An incomplete restore is deleted, because it may have filled the disk. */
export async function restoreSnapshot(restic: Restic, request: RestoreRequest): Promise<void> {
  const { host, access, signal } = restic;
  const staging = stagingName("incoming", access.volumeId as VolumeId);
  await checkNoUnmanagedContainers(host.volumes, request.volume);
  await checkIsPlainFolder(await host.volumes.inspect(request.volume));
  try {
    const path = await createStaging(host, staging);
    await restoreInto(restic, request, path, "restore");
    await applySqliteCopies(path);
    const { exitCode, stderrTail } = await host.run(["sync", "-f", path], { signal });
    if (exitCode !== 0) throw new DavitError("unavailable", `cannot write the restored data to disk: ${stderrTail}`);
  } catch (error) {
    await discardStaging(host, staging).catch(() => undefined);
    throw error;
  }
}

/** Rejects with `conflict` if the restored data differs from files that have not changed since the backup. */
export function verifySnapshot(restic: Restic, request: RestoreRequest & VerifyOptions): Promise<VerifyResult> {
  const name = trialName(restic.access.volumeId);
  const verify = (): Promise<VerifyResult> => verifyIn(name, restic, request);
  return restic.host.trials?.during(name, verify) ?? verify();
}

async function verifyIn(
  tempVolume: string,
  restic: Restic,
  request: RestoreRequest & VerifyOptions,
): Promise<VerifyResult> {
  const { host, signal } = restic;
  const { volume, snapshot, startedBefore } = request;
  const volumePath = await dataPathOf(restic.host, volume);
  await host.volumes.remove(tempVolume);
  try {
    const { path: restoredPath } = await host.volumes.create(tempVolume, { "davit.cluster": host.clusterId });
    await restoreInto(restic, request, restoredPath, "verify");
    const unchangedSinceMs = (snapshot.momentMs ?? snapshot.atMs) - CLOCK_TICK_MS;
    const differences = await findDifferences({ volumePath, restoredPath, unchangedSinceMs, signal });
    if (differences.length > 0)
      throw new DavitError(
        "conflict",
        `backup ${snapshot.id} differs from the volume in files that have not changed since: ${formatTruncatedList(differences)}. Make a new backup and verify it`,
      );
    const { files, bytes } = await measureFiles(restoredPath);
    if (startedBefore === undefined || host.trials === undefined) return { files, bytes };
    // A database would start on an empty volume too.
    if (files === 0) return { files, bytes, starts: [] };
    await applySqliteCopies(restoredPath);
    const starts = await host.trials.startServices({ volume, restoredVolume: tempVolume, startedBefore, signal });
    return { files, bytes, starts };
  } finally {
    await host.volumes.remove(tempVolume);
  }
}

/** restic would remove the SELinux label of each file whose backup has none, which SELinux forbids. */
export async function restoreFlagsOf(restic: Restic): Promise<readonly string[]> {
  if (await restic.isMinorVersionAtLeast(FIRST_MINOR_VERSION_WITH_XATTR_FILTER))
    return ["--sparse", "--exclude-xattr=security.selinux"];
  return (await restic.isMinorVersionAtLeast(FIRST_MINOR_VERSION_WITH_SPARSE)) ? ["--sparse"] : [];
}

/**
 * The lock keeps the snapshot from being removed meanwhile. A full repository cannot store a lock, but then nothing can
 * be removed from it either.
 */
async function readSnapshot(restic: Restic, args: readonly string[], options: RunOptions): Promise<RunResult> {
  const result = await restic.run(args, options);
  if (result.exitCode === 0 || !takesNoWrites(result.stderrTail)) return result;
  return await restic.run(args.toSpliced(2, 0, "--no-lock"), options);
}

type Purpose = "restore" | "verify";

async function restoreInto(restic: Restic, request: RestoreRequest, path: string, purpose: Purpose): Promise<void> {
  const { id } = request.snapshot;
  const restoreFlags = await restoreFlagsOf(restic);
  const supportsSparseFiles = restoreFlags.includes("--sparse");
  await ensureDiskSpace(restic, request, path, { purpose, supportsSparseFiles });
  const flags = purpose === "verify" ? ["--verify"] : [];
  const parent = dirname(path);
  const expectedNames = await readdir(parent);
  const args = ["restore", id, ...flags, ...restoreFlags, "--target", parent];
  const result = await readSnapshot(restic, args, { untrustedFolders: [parent, path] });
  const hasOtherNames = (await readdir(parent)).some((name) => !expectedNames.includes(name));
  if (hasOtherNames || DATA_IS_NO_FOLDER.test(result.stderrTail))
    throw new DavitError(
      "conflict",
      `davit did not make backup ${id}: its files are not in a folder ${basename(path)}`,
      { kind: "foreign_layout" },
    );
  // restic 0.12 exits with 0 even if it could not restore a file.
  if (result.exitCode !== 0 || result.stderrTail.includes("ignoring error")) throw resticError(result);
}

/**
 * Throws if the restore would not fit on the disk. A snapshot's size includes the holes in sparse files. If restic can
 * restore holes, their size is estimated from the volume's current files and subtracted. With
 * `deletableFingerprint`, a restore deletes the volume's current data if that is necessary and makes enough room.
 */
async function ensureDiskSpace(
  restic: Restic,
  { volume, snapshot, deletableFingerprint, offersDeletion }: RestoreRequest,
  path: string,
  { purpose, supportsSparseFiles }: { readonly purpose: Purpose; readonly supportsSparseFiles: boolean },
): Promise<void> {
  const { host, signal } = restic;
  const { bytes = 0 } = snapshot;
  const { bytes: availableBytes } = await availableSpace(path);
  if (bytes <= availableBytes) return;
  const volumePath = (await host.volumes.inspect(volume))?.path;
  const holeBytes = volumePath === undefined ? 0 : (await measureFiles(volumePath)).holeBytes;
  const neededBytes = supportsSparseFiles ? bytes - holeBytes : bytes;
  if (neededBytes <= availableBytes) return;
  const fitsAfterDeletion =
    purpose === "restore" &&
    volumePath !== undefined &&
    neededBytes <= (await availableSpace(path, await usedSpace(volumePath))).bytes;
  if (fitsAfterDeletion && deletableFingerprint !== undefined) {
    await checkDeletable({ ...host, signal }, volume, deletableFingerprint);
    await checkReadable(restic, snapshot.id, basename(path));
    // The volume may have been used while the snapshot was read.
    await checkDeletable({ ...host, signal }, volume, deletableFingerprint);
    return await deletePreviousData(host, volume);
  }
  const remedy =
    bytes - holeBytes <= availableBytes
      ? "The installed restic restores sparse files at their full size: install restic 0.15 or newer as /usr/local/bin/restic"
      : "Free some space there; `davit volume prune` deletes old data";
  const alternative =
    fitsAfterDeletion && offersDeletion
      ? ". Or scale the volume's services to 0 and add --delete-previous, which permanently deletes the volume's current data on that node"
      : "";
  throw new DavitError(
    "conflict",
    `the disk has room for ${Math.floor(availableBytes / MEBIBYTE)} MiB, and the data needs ${Math.ceil(bytes / MEBIBYTE)} MiB. ${remedy}${alternative}`,
  );
}

/** Reads all data of a snapshot's folder, which needs no disk space. Rejects with `conflict`, which ends the restore. */
async function checkReadable(restic: Restic, id: string, folder: string): Promise<void> {
  const result = await readSnapshot(restic, ["dump", id, `/${folder}`], { maxOutputChars: 0 });
  if (result.exitCode !== 0)
    throw new DavitError(
      "conflict",
      `backup ${id} cannot be read completely, so --delete-previous does not delete the current data: ${resticError(result).message}`,
    );
}

async function measureFiles(path: string): Promise<VerifyResult & { readonly holeBytes: number }> {
  const total = { files: 0, bytes: 0, holeBytes: 0 };
  for await (const { stats } of walk(path)) {
    if (!stats.isFile()) continue;
    total.files++;
    total.bytes += stats.blocks * BLOCK_BYTES;
    total.holeBytes += Math.max(0, stats.size - stats.blocks * BLOCK_BYTES);
  }
  return total;
}

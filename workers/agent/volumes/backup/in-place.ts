// Looks at the place of some data, and restores a snapshot there for a rebuild. The place may be a mount point, so the
// files arrive in a folder inside it, and then move up. A mark in the agent's folder says that all have arrived: after
// it, the files at the place are the backup's own, and a repeated call only finishes the move.

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { lstat, mkdir, readdir, realpath, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { isFolderGone } from "#core/model/volumes/known-folder.ts";
import { type InPlaceRestore, isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import { writeDurably } from "../../os/disk.ts";
import { KnownMounts } from "../base/known-mounts.ts";
import type { OperationContext, VolumeOperation } from "../base/operation.ts";
import { runProgramOrThrow } from "../base/program.ts";
import { isAtReserve, usedBytes } from "../base/space.ts";
import { stopAtReserve } from "../base/stop-at-reserve.ts";
import { dataPathOf, sourcePathOf } from "../base/volume-access.ts";
import { fullPath, ignoreMissingFile, namesIn } from "../base/walk.ts";
import { FOLDER_ARCHIVE_OPTIONS } from "../moment/copy-volume.ts";
import { applySqliteCopies } from "../moment/sqlite-copies.ts";
import { removeFolder } from "../moment/work-folder.ts";
import type { BackupOperationDeps } from "./backup-host.ts";
import { type Restic, resticError } from "./restic.ts";
import { restoreFlagsOf } from "./restore.ts";

const ARRIVAL_PREFIX = ".davit-restoring-";
const PROGRESS_INTERVAL_MS = 2_000;

type NodeRestic = Restic<OperationContext & BackupOperationDeps>;

export const inspectData: VolumeOperation<"inspectData"> = async (context, { source, knownFolders = {} }) => {
  const mounts = new KnownMounts(context.stateDir);
  for (const [path, directory] of Object.entries(knownFolders))
    if (isFolderGone(directory, await mounts.inspect(path))) return { kind: "missing", goneFolder: path };
  const exists = isHostPath(source) ? existsSync(source) : (await context.volumes.inspect(source)) !== undefined;
  if (!exists) return { kind: "missing" };
  const path = await sourcePathOf(context, source);
  if (!isHostPath(source) && (await mounts.findMissing(path)) !== undefined)
    return { kind: "missing", goneFolder: source };
  const stats = await stat(path);
  if (!stats.isFile() && !stats.isDirectory()) return { kind: "other" };
  const diskBytes = await usedBytes(path, context.signal);
  return { kind: stats.isFile() ? "file" : "folder", diskBytes, isEmpty: !(await hasFiles(path)) };
};

export async function restoreInPlace(restic: NodeRestic, request: InPlaceRestore): Promise<"restored" | "occupied"> {
  const { host, signal } = restic;
  const { source, snapshot, isFile } = request;
  const target = await createPlace(host, request);
  const key = createHash("sha256").update(source).digest("hex").slice(0, 12);
  const arrival = join(isFile ? dirname(target) : target, `${ARRIVAL_PREFIX}${key}`);
  const mark = join(restic.workDir, `arrived-${snapshot}`);
  const sync = (): Promise<void> =>
    runProgramOrThrow("cannot write the restored data to disk", ["sync", "-f", dirname(arrival)], { signal });
  const isOccupied = isFile ? existsSync(target) : await hasFiles(target);
  // The files may have been removed since the mark was written.
  if (!isOccupied && !existsSync(join(arrival, "data"))) await rm(mark, { force: true });
  if (!existsSync(mark)) {
    await removeFolder(arrival);
    if (isOccupied) return "occupied";
    await download(restic, request, arrival).catch(async (error: unknown) => {
      await removeFolder(arrival);
      throw error;
    });
    await sync();
    await writeDurably(mark, "\n");
  }
  if (existsSync(join(arrival, "data"))) await moveUp(arrival, target, request);
  await removeFolder(arrival);
  await sync();
  return "restored";
}

async function createPlace(host: OperationContext, { source, isFile, labels }: InPlaceRestore): Promise<string> {
  if (!isHostPath(source)) {
    await host.volumes.create(source, { ...labels, "davit.cluster": host.clusterId });
    return await dataPathOf(host, source);
  }
  if (!existsSync(source)) await mkdir(isFile ? dirname(source) : source, { recursive: true });
  return isFile ? source : await realpath(source);
}

/** A new file system has the folder lost+found. */
async function hasFiles(path: string): Promise<boolean> {
  const stats = await stat(path);
  if (!stats.isDirectory()) return true;
  return (await readdir(path)).some((name) => name !== "lost+found" && !name.startsWith(ARRIVAL_PREFIX));
}

/** Leaves the files in `arrival`/data, and the owner and permissions of their folder in `arrival`/folder.tar. */
async function download(restic: NodeRestic, { snapshot, isFile }: InPlaceRestore, arrival: string): Promise<void> {
  const [top, data] = [join(arrival, "snapshot"), join(arrival, "data")];
  await mkdir(top, { recursive: true, mode: 0o700 });
  const args = ["restore", "--no-lock", snapshot, ...(await restoreFlagsOf(restic)), "--target", top];
  const limit = { folder: arrival, isAtReserve, message: "the disk has no space for the data. Free some space there" };
  const result = await stopAtReserve(restic.host, limit, async ({ signal }) => {
    void reportProgress(restic.host, top, signal);
    return await restic.run(args, { untrustedFolders: [top], signal });
  });
  if (result.exitCode !== 0 || result.stderrTail.includes("ignoring error")) throw resticError(result);
  const [name = "", ...others] = await readdir(top);
  const stats = await lstat(join(top, name));
  if (name === "" || others.length > 0 || !(isFile ? stats.isFile() : stats.isDirectory()))
    throw new DavitError("conflict", `davit did not make backup ${snapshot}: its files are not in one folder`);
  await rename(join(top, name), data);
  if (isFile) return;
  await applySqliteCopies(data);
  await runTar(["--create", "--format=posix", "--no-recursion", "."], arrival, data);
}

/** restic before 0.16 does not say how far a restore is. */
async function reportProgress(host: OperationContext, folder: string, signal: AbortSignal): Promise<void> {
  for (await host.clock.sleep(PROGRESS_INTERVAL_MS); !signal.aborted;) {
    const startedMs = host.clock.bootMs();
    const doneBytes = await usedBytes(folder, signal).catch(() => 0);
    if (!signal.aborted) host.reportProgress?.({ doneBytes, totalBytes: doneBytes });
    await host.clock.sleep(Math.max(PROGRESS_INTERVAL_MS, 10 * (host.clock.bootMs() - startedMs)));
  }
}

async function moveUp(arrival: string, target: string, { isFile }: InPlaceRestore): Promise<void> {
  const data = join(arrival, "data");
  if (isFile) return await rename(data, target);
  for (const name of await namesIn(Buffer.from(data))) {
    if (name === "lost+found" && (await ignoreMissingFile(lstat(fullPath(target, name)))) !== undefined) continue;
    await rename(fullPath(data, name), fullPath(target, name));
  }
  await runTar(["--extract", "--preserve-permissions"], arrival, target);
  await rm(data, { recursive: true });
}

function runTar(args: readonly string[], arrival: string, cwd: string): Promise<void> {
  const argv = ["tar", `--file=${join(arrival, "folder.tar")}`, ...FOLDER_ARCHIVE_OPTIONS, ...args];
  return runProgramOrThrow("cannot restore the permissions of the folder", argv, { cwd });
}

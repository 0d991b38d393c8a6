// Creates one restic snapshot of a volume, and checks whether files are missing from it. The exit code is not enough
// for that check. `restic` exits with 3 both if a file was unreadable and if a program deleted a file during the
// backup.

import { constants } from "node:fs";
import { lstat, open } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import { describeFileError, type FileError, parseFileError } from "#core/backups/restic-errors.ts";
import { emptyVolumeErrorMessage } from "#core/backups/volume-backups.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { describeOutsidePaths } from "#core/facts/volumes/outside-paths.ts";
import type { SnapshotResult } from "#core/model/volumes/volume-backup.ts";
import {
  BEFORE_SKIPPED_TAG,
  CONSISTENCY_PATTERN_PREFIX,
  INCOMPLETE_TAG,
  type SnapshotRequest,
  VOLUME_ID_PATTERN_PREFIX,
} from "#core/protocol/backup-calls.ts";
import {
  describeResticFailure,
  formatTruncatedList,
  parseBackupProgress,
  parseBackupSummary,
} from "#core/protocol/restic-output.ts";
import { writtenByPattern } from "#core/protocol/written-by-pattern.ts";
import { flushArgv, timeBeforeFlush } from "../base/flush.ts";
import { sourcePathOf } from "../base/volume-access.ts";
import { fullPath, ignoreMissingFile, walk } from "../base/walk.ts";
import { describeChange, forEachFile } from "../moment/file-states.ts";
import { type HeldView, heldViewOf } from "../moment/held-moments.ts";
import { setAsideOutdatedSqliteCopies } from "../moment/sqlite-copies.ts";
import { findPathsOutsideVolume } from "../store/outside-paths.ts";
import { withHooks } from "./hooks.ts";
import { recordLastBackup, recordSnapshotId } from "./known-snapshots.ts";
import { findLiveDatabase } from "./live-database.ts";
import { type Restic, resticError } from "./restic.ts";
import { cacheSnapshotSize } from "./snapshots.ts";

const EXIT_INCOMPLETE = 3;
/** Limits how many errors are kept in memory. Any further errors count as unreadable files. */
const MAX_FILE_ERRORS = 100_000;

type CreatedSnapshot = Pick<
  SnapshotResult,
  "snapshot" | "bytes" | "addedBytes" | "readFailure" | "change" | "liveDatabase"
>;

/** `marks` are the options that record in the snapshot how it was made. */
type SnapshotOptions = {
  readonly readsAllFiles: boolean;
  readonly marks: readonly string[];
  readonly mountNamespace?: string | undefined;
};

export async function backUp(restic: Restic, request: SnapshotRequest): Promise<SnapshotResult> {
  const { volume, hooks, repository, refuseIfEmpty, previousAtMs = 0, readsAllFiles = false } = request;
  const { momentId, isIndexed = false, writtenBy } = request;
  const writerMarks = writtenBy === undefined ? [] : [`--exclude=${writtenByPattern(writtenBy)}`];
  const { host, access, signal } = restic;
  const path = await sourcePathOf(host, volume);
  await checkNotLink(volume, path);
  await setAsideOutdatedSqliteCopies(path);
  // A backup of the whole cluster has the volumes of images too.
  const outsidePaths = isIndexed ? [] : await findPathsOutsideVolume(host.volumes, volume);
  let [flushedAtMs, isReadInPlace] = [Infinity, false];
  const flushAndCreateSnapshot = async (isBeforeSkipped = false): ReturnType<typeof createSnapshot> => {
    if (refuseIfEmpty && (await isVolumeEmpty(path))) throw new DavitError("conflict", emptyVolumeErrorMessage(volume));
    if (momentId !== undefined) {
      const view = heldViewOf(momentId, volume);
      [flushedAtMs, isReadInPlace] = [view.flushedAtMs, view.mountNamespace === undefined];
      const marks = isIndexed ? writerMarks : [`--tag=${INCOMPLETE_TAG}`, ...writerMarks];
      return await createSnapshotOfMoment(restic, path, { readsAllFiles, marks }, () => heldViewOf(momentId, volume));
    }
    flushedAtMs = await timeBeforeFlush(host.clock);
    // The flush may report errors of other files on the same disk, which must not prevent this backup.
    await host.run(flushArgv(path), { signal });
    const consistency = hooks.before === undefined ? "live" : "before";
    const liveDatabase = consistency === "live" ? await findLiveDatabase(host, volume, path) : undefined;
    const pattern = `${CONSISTENCY_PATTERN_PREFIX}${consistency}${liveDatabase === undefined ? "" : `/${liveDatabase}`}`;
    const marks = [isBeforeSkipped ? `--tag=${BEFORE_SKIPPED_TAG}` : `--exclude=${pattern}`, ...writerMarks];
    return { ...(await createSnapshot(restic, path, { readsAllFiles, marks })), ...(liveDatabase && { liveDatabase }) };
  };
  const hookInput = { volumeId: access.volumeId, volume, hooks, signal };
  // Until a snapshot of one moment is confirmed, another one may have to be read.
  const defersAfter = momentId !== undefined;
  const { result, ...hookMessages } = await withHooks(host, hookInput, flushAndCreateSnapshot, defersAfter).catch(
    async (error: unknown) => {
      // A snapshot may exist although the backup has failed, and restic would compare the next backup with it.
      if (flushedAtMs !== Infinity) await reviewFiles(path, { previousAtMs, flushedAtMs });
      throw error;
    },
  );
  // An index needs no counts, and no file of an unchanged volume was written after the flush.
  const needsReview = !(isIndexed && isReadInPlace && result.change === undefined);
  const fileCounts = needsReview ? await reviewFiles(path, { previousAtMs, flushedAtMs }) : {};
  await cacheSnapshotSize(restic, result.snapshot, result.bytes);
  if (isIndexed) return { ...result, ...hookMessages };
  const isComplete = (result.readFailure ?? result.change ?? hookMessages.beforeFailure) === undefined;
  const earlierSnapshots = isComplete ? await recordSnapshotId(path, result.snapshot) : undefined;
  if (isComplete && momentId === undefined && repository !== undefined && !(refuseIfEmpty && result.bytes === 0))
    await recordLastBackup(path, { repository, snapshot: result.snapshot, atMs: host.clock.nowMs() });
  return {
    ...result,
    ...hookMessages,
    warnings: [
      ...hookMessages.warnings,
      ...(outsidePaths.length === 0 ? [] : [`${describeOutsidePaths(outsidePaths)}, so the backup lacks them`]),
    ],
    ...(earlierSnapshots && { earlierSnapshots }),
    ...fileCounts,
  };
}

/** restic would store only the link, and report success. */
async function checkNotLink(volume: string, path: string): Promise<void> {
  if (!(await lstat(path)).isSymbolicLink()) return;
  throw new DavitError(
    "conflict",
    `the folder of volume ${volume}, ${path}, is a symbolic link, so a backup would have no files. Move the files back into a real folder there, or move the volume to a node with more space`,
  );
}

/**
 * Counts the volume's files, and those that have not changed since the previous backup at `previousAtMs`. Returns no
 * counts if a folder cannot be read; the snapshot's `readFailure` reports that error. Also makes the next backup read
 * the files that were written after `flushedAtMs`, because they may change again with the same times.
 */
async function reviewFiles(
  path: string,
  { previousAtMs, flushedAtMs }: { readonly previousAtMs: number; readonly flushedAtMs: number },
): Promise<Pick<SnapshotResult, "files" | "unchangedFiles">> {
  const total = { files: 0, unchangedFiles: 0 };
  try {
    await forEachFile(path, async ({ path: file, identity, changedAtMs, mtime }) => {
      if (changedAtMs > flushedAtMs) await renewCtime(fullPath(path, file), identity).catch(() => undefined);
      total.files++;
      if (Number(mtime) * 1_000 < previousAtMs) total.unchangedFiles++;
    });
    return total;
  } catch {
    return {};
  }
}

/** Setting a file's mode to what it is changes only its ctime. restic reads a file again if its ctime has changed. Rejects if the file is gone or immutable. */
async function renewCtime(path: Buffer, identity: string): Promise<void> {
  // A program may replace the file with a link or a named pipe at any time.
  await using file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  const stats = await file.stat({ bigint: true });
  if (identity.endsWith(`:${stats.ino}`)) await file.chmod(Number(stats.mode) & 0o7777);
}

/** A volume counts as empty if it has no file with content. */
async function isVolumeEmpty(path: string): Promise<boolean> {
  for await (const { stats } of walk(path)) if (stats.isFile() && stats.size > 0) return false;
  return true;
}

/** The snapshot counts as incomplete until `confirmSnapshot`, because only the check after it shows that it is right. */
async function createSnapshotOfMoment(
  restic: Restic,
  path: string,
  options: SnapshotOptions,
  requireView: () => HeldView,
): Promise<CreatedSnapshot> {
  const { atMs, mountNamespace } = requireView();
  const marks = [...options.marks, `--exclude=${CONSISTENCY_PATTERN_PREFIX}moment/${atMs}`];
  const created = await createSnapshot(restic, path, { ...options, marks, mountNamespace });
  const change = await requireView()
    .findChange(restic.signal)
    .then((state) => state && describeChange(state), reasonOf);
  return change === undefined ? created : { ...created, change };
}

async function createSnapshot(
  restic: Restic,
  path: string,
  { readsAllFiles, marks, mountNamespace }: SnapshotOptions,
): Promise<CreatedSnapshot> {
  const startedMs = restic.host.clock.nowMs();
  const errors: FileError[] = [];
  let [hasFileError, droppedErrorCount] = [false, 0];
  const { label, volumeId } = restic.access;
  const options = [
    "--json",
    "--host",
    label,
    `--exclude=${VOLUME_ID_PATTERN_PREFIX}${volumeId}`,
    ...(readsAllFiles ? ["--force"] : []),
    ...marks,
  ];
  // The path is relative, so that the snapshot has the same layout wherever Docker keeps its volumes.
  const result = await restic.run(["backup", ...options, "--", basename(path)], {
    cwd: dirname(path),
    untrustedFolders: [path],
    mountNamespace,
    env: { RESTIC_PROGRESS_FPS: "1" },
    onOutput: (text) => {
      const progress = parseBackupProgress(text);
      if (progress !== undefined) restic.host.reportProgress?.(progress);
    },
    onErrorLine: (line) => {
      const error = parseFileError(line);
      hasFileError ||= error !== undefined;
      if (error === undefined || error.kind === "vanished") return;
      if (errors.length < MAX_FILE_ERRORS) errors.push(error);
      else droppedErrorCount++;
    },
  });
  if (result.exitCode !== 0 && result.exitCode !== EXIT_INCOMPLETE) throw resticError(result);
  const summary = parseBackupSummary(result.stdout);
  if (result.exitCode !== 0 && !hasFileError)
    return {
      ...summary,
      readFailure: `restic did not name the unreadable files: ${describeResticFailure(result.stderrTail)}`,
    };
  const missingFileMessages: string[] = [];
  for (const error of errors)
    if (error.kind === "unreadable" || !(await hasVanished(resolve(dirname(path), error.path), startedMs)))
      missingFileMessages.push(describeFileError(error));
  const total = missingFileMessages.length + droppedErrorCount;
  return total === 0 ? summary : { ...summary, readFailure: formatTruncatedList(missingFileMessages, total) };
}

/** True if the file was deleted or replaced since `startedMs`. */
async function hasVanished(path: string, startedMs: number): Promise<boolean> {
  try {
    const stats = await ignoreMissingFile(lstat(path));
    // A birth time of 0 means that the file system does not record it.
    return stats === undefined || (stats.birthtimeMs || stats.ctimeMs) >= startedMs;
  } catch {
    return false;
  }
}

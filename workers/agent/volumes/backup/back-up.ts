// Creates one restic snapshot of a volume, and checks whether files are missing from it. The exit code is not enough
// for that check. `restic` exits with 3 both if a file was unreadable and if a program deleted a file during the
// backup.

import { lstat } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import { emptyVolumeErrorMessage } from "../../../../src/core/facts/volume-backups.ts";
import { DavitError } from "../../../../src/core/model/errors.ts";
import type { SnapshotRequest, SnapshotResult } from "../../../../src/core/protocol/backup-calls.ts";
import { describeFileError, type FileError, parseFileError } from "../../../../src/core/protocol/restic-errors.ts";
import {
  describeResticFailure,
  formatTruncatedList,
  parseBackupSummary,
} from "../../../../src/core/protocol/restic-output.ts";
import { dataPathOf } from "../transfer/volume-access.ts";
import { withHooks } from "./hooks.ts";
import { recordSnapshotId } from "./known-snapshots.ts";
import { type Restic, resticError } from "./restic.ts";
import { cacheSnapshotSize } from "./snapshots.ts";
import { ignoreMissingFile, walk } from "./walk.ts";

const EXIT_INCOMPLETE = 3;
/** Limits how many errors are kept in memory. Any further errors count as unreadable files. */
const MAX_FILE_ERRORS = 100_000;

export async function backUp(
  restic: Restic,
  { volume, hooks, refuseIfEmpty, previousAtMs = 0 }: SnapshotRequest,
): Promise<SnapshotResult> {
  const { host, access, signal } = restic;
  const path = await dataPathOf(host, volume);
  const { result, ...hookMessages } = await withHooks(
    host,
    { volumeId: access.volumeId, volume, hooks, signal },
    async () => {
      if (refuseIfEmpty && (await isVolumeEmpty(path)))
        throw new DavitError("conflict", emptyVolumeErrorMessage(volume));
      return await createSnapshot(restic, path);
    },
  );
  await cacheSnapshotSize(restic, result.snapshot, result.bytes);
  const earlierSnapshots = result.readFailure === undefined ? await recordSnapshotId(path, result.snapshot) : undefined;
  return {
    ...result,
    ...hookMessages,
    ...(earlierSnapshots && { earlierSnapshots }),
    ...(await countFiles(path, previousAtMs)),
  };
}

/**
 * Counts the volume's files, and those that have not changed since the previous backup at `previousAtMs`. Returns no
 * counts if a folder cannot be read; the snapshot's `readFailure` reports that error.
 */
async function countFiles(
  path: string,
  previousAtMs: number,
): Promise<Pick<SnapshotResult, "files" | "unchangedFiles">> {
  const total = { files: 0, unchangedFiles: 0 };
  try {
    for await (const { stats } of walk(path)) {
      if (!stats.isFile()) continue;
      total.files++;
      if (stats.mtimeMs < previousAtMs) total.unchangedFiles++;
    }
    return total;
  } catch {
    return {};
  }
}

/** A volume counts as empty if it has no file with content. */
async function isVolumeEmpty(path: string): Promise<boolean> {
  for await (const { stats } of walk(path)) if (stats.isFile() && stats.size > 0) return false;
  return true;
}

async function createSnapshot(
  restic: Restic,
  path: string,
): Promise<ReturnType<typeof parseBackupSummary> & { readonly readFailure?: string }> {
  const startedMs = restic.host.clock.nowMs();
  const errors: FileError[] = [];
  let [hasFileError, droppedErrorCount] = [false, 0];
  // The path is relative, so that the snapshot has the same layout wherever Docker keeps its volumes.
  const result = await restic.run(["backup", "--json", "--host", restic.access.label, basename(path)], {
    cwd: dirname(path),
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

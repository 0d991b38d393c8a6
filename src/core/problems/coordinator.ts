// Finds the problems of the coordinator itself: a disk that is nearly full or has no room for images, a store that
// cannot be written, and a controller that keeps failing. Pure.

import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { bytesFreedBy, spareImages } from "../commands/images/image-space.ts";
import { type DiskSpace, lowDiskReason } from "../model/nodes/low-disk.ts";
import { UPLOAD_RESERVE_BYTES } from "../model/services/image.ts";
import type { State } from "../model/world.ts";
import { createProblem, subjectOf } from "./problem.ts";

export type StorageStatus = {
  readonly hostName: string;
  readonly dataDir: string;
  /** The file system of the data directory. Undefined before the first measurement. */
  readonly disk: DiskSpace | undefined;
  /** The error of a write that failed because the disk was full. It stays set until the store has recovered. */
  readonly writeError: string | undefined;
  /** The size of the last upload that found no room, until a push succeeds. */
  readonly refusedUploadBytes?: number | undefined;
};

/** Returns the space that a push lacks even without the old images. The push is like the last one, if that failed. */
export function pushShortfallBytes(state: State, { disk, refusedUploadBytes }: StorageStatus, nowMs: number): number {
  if (disk === undefined || (state.image.size === 0 && refusedUploadBytes === undefined)) return 0;
  const lackingBytes = UPLOAD_RESERVE_BYTES + (refusedUploadBytes ?? 0) - disk.freeBytes;
  return lackingBytes <= 0 ? 0 : Math.max(0, lackingBytes - bytesFreedBy(state, spareImages(state, nowMs)));
}

export function storageProblems(
  { hostName, dataDir, disk, writeError }: StorageStatus,
  shortfallBytes = 0,
): readonly ClusterProblem[] {
  const subject = subjectOf("coordinator", { id: "coordinator", name: hostName });
  const remedy = `Delete files on the file system of ${dataDir} on the coordinator's host, or enlarge it. \`davit image ls\` shows the pushed images that are stored there.`;
  const problems: ClusterProblem[] = [];
  if (writeError !== undefined)
    problems.push(
      createProblem(subject, {
        kind: "coordinator_store_failing",
        severity: "error",
        summary: "cannot save changes",
        reason: `${writeError}. Containers keep running, but deployments fail and lost tasks are not replaced`,
        remedy,
      }),
    );
  const reason = disk === undefined ? undefined : lowDiskReason(disk);
  if (shortfallBytes > 0)
    problems.push(
      createProblem(subject, {
        kind: "coordinator_disk_low",
        severity: "warning",
        summary: "has no room for new images",
        // Steps of 100 MiB keep the text from changing with each measurement.
        reason: `pushes are refused: even without the images of old versions, up to ${100 * Math.ceil(shortfallBytes / (100 * 1024 ** 2))} MiB are lacking`,
        remedy,
      }),
    );
  else if (reason !== undefined)
    problems.push(
      createProblem(subject, {
        kind: "coordinator_disk_low",
        severity: "warning",
        summary: "has a nearly full disk",
        reason,
        remedy,
      }),
    );
  return problems;
}

/**
 * The number of consecutive failures before a controller is reported. Controllers retry automatically, so one or two
 * failures are no problem.
 */
const MIN_FAILURES = 3;

export function controllerProblems({ name, lastRun, failures }: ControllerStatus): readonly ClusterProblem[] {
  if (failures < MIN_FAILURES) return [];
  return [
    createProblem(subjectOf("controller", { id: name, name }), {
      kind: "controller_failing",
      severity: "error",
      summary: `has failed ${failures} times in a row`,
      reason: lastRun?.error ?? "",
      remedy: "Read the coordinator's log and remove the cause; the controller tries again by itself.",
      failures,
    }),
  ];
}

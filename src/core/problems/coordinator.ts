// Finds the problems of the coordinator's own storage: a disk that is nearly full, and a store that cannot be written.
// Pure.

import type { ClusterProblem } from "../../contract/status.ts";
import { type DiskSpace, lowDiskReason } from "./disks.ts";
import { createProblem, subjectOf } from "./problem.ts";

export type StorageStatus = {
  readonly hostName: string;
  readonly dataDir: string;
  /** The file system of the data directory. Undefined before the first measurement. */
  readonly disk: DiskSpace | undefined;
  /** The error of a write that failed because the disk was full. It stays set until the store has recovered. */
  readonly writeError: string | undefined;
};

export function storageProblems({ hostName, dataDir, disk, writeError }: StorageStatus): readonly ClusterProblem[] {
  const subject = subjectOf("coordinator", { id: "coordinator", name: hostName });
  const remedy = `Delete files on the file system of ${dataDir} on the coordinator's host, or enlarge it. davit image ls shows the pushed images that are stored there.`;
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
  if (reason !== undefined)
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

// Derives what the page shows of the backups of the whole cluster: the last run of a stack. Pure.

import type { ClusterBackupView } from "#contract/cluster/backups.ts";
import type { Status } from "./status.ts";

export type StackBackupSummary = {
  readonly status: Status;
  /** The time and the size of the stack's last complete backup. */
  readonly at?: string | undefined;
  readonly bytes?: number | undefined;
  /** The failure first, then warnings and notes. */
  readonly details: readonly string[];
};

/** Returns undefined unless the cluster is known to be backed up. */
export function stackBackupOf(view: ClusterBackupView | undefined, name: string): StackBackupSummary | undefined {
  if (view?.repository === undefined) return undefined;
  const { at, data = [], failure, warnings = [], notes = [] } = view.stacks.find(({ stack }) => stack === name) ?? {};
  // A run without an index has saved no stack, whatever the stack's own result was.
  const failures = [view.lastRun?.failure ?? [], failure ?? []].flat();
  const summary = {
    at,
    bytes: data.length === 0 ? undefined : data.reduce((sum, { bytes }) => sum + bytes, 0),
    details: [...failures, ...warnings, ...notes],
  };
  if (failures.length > 0) return { ...summary, status: ["bad", "backup failed"] };
  if (at === undefined) return { ...summary, status: view.run ? ["busy", "backing up"] : ["quiet", "no backup yet"] };
  if (warnings.length > 0) return { ...summary, status: ["warn", "backed up with a warning"] };
  return { ...summary, status: ["good", notes.length > 0 ? "backed up with a note" : "backed up"] };
}

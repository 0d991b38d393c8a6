// Derives what the page shows of the backups of the whole cluster: the last run of a stack, and the data that no backup
// has. Pure.

import type { ClusterBackupView } from "#contract/cluster/backups.ts";
import type { StatusView } from "#contract/monitoring/status.ts";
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

/** `page` and `name` say where the label links to. */
export type UnsavedData = { readonly label: string; readonly page: "volumes" | "services"; readonly name: string };

/** `volumes` are the names of those without a backup. */
export function dataWithoutBackup(volumes: readonly string[], status: StatusView | undefined): readonly UnsavedData[] {
  return [
    ...volumes.map((name) => ({ label: name, page: "volumes", name }) as const),
    ...(status?.hostDataWithoutBackup ?? []).map(({ kind, path, service, nodes }) => {
      const label = kind === "host_folder" ? `${path} on ${nodes.join(" and ")}` : `${service}:${path}`;
      return { label, page: "services", name: service } as const;
    }),
  ];
}

export function backupAdvice(
  { backup }: Pick<StatusView, "backup">,
  isAdmin: boolean,
): { readonly text: string; readonly command: string } {
  const [action, command] =
    backup === undefined
      ? ["back up everything", "davit backup --to REPOSITORY"]
      : ["add what was left out", "davit backup --include NAME"];
  const text = isAdmin ? `To ${action}, run` : `An admin can ${action} with`;
  return { text: backup === undefined ? text : `The next backup saves what is new. ${text}`, command };
}

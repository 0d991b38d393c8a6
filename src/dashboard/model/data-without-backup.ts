// Derives what the overview says about the data that no backup has. Pure.

import type { StatusView } from "#contract/monitoring/status.ts";
import { hostDataLabel } from "#core/backups/host-data-label.ts";

/** `page` and `name` say where the label links to. */
export type UnsavedData = { readonly label: string; readonly page: "volumes" | "services"; readonly name: string };

/** `volumes` are the names of those without a backup. */
export function dataWithoutBackup(volumes: readonly string[], status: StatusView | undefined): readonly UnsavedData[] {
  return [
    ...volumes.map((name) => ({ label: name, page: "volumes", name }) as const),
    ...(status?.hostDataWithoutBackup ?? []).map(
      (data) => ({ label: hostDataLabel(data), page: "services", name: data.service }) as const,
    ),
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

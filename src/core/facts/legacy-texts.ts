// Recovers typed fields from the messages of earlier releases, whose agents and stored records have only text. The
// patterns match what those releases wrote, so the patterns never change. No new code may depend on the wording of
// davit's own messages. Pure.

import type { ErrorKind, TaskFailureCause } from "../../contract/constants.ts";
import type { ServiceVersion, SupersedeCause } from "../model/records.ts";
import type { BackupFailureCause } from "../model/volume-backup.ts";
import { startFailureCause } from "./docker-errors.ts";

const TASK_CAUSES: readonly (readonly [RegExp, TaskFailureCause])[] = [
  [/^image \S+( was not found|: its registry refused)/, "image_unknown"],
  [/^image /, "image_pull"],
  [/^(external )?volume \S+ is /, "volume"],
  [/^unhealthy/, "health_check"],
  [/^it was stopped outside davit/, "external_stop"],
];

export function legacyTaskFailureCause(reason: string, isRejected: boolean): TaskFailureCause {
  const cause = TASK_CAUSES.find(([pattern]) => pattern.test(reason))?.[1];
  return cause ?? (isRejected || /^(start|create) container/.test(reason) ? startFailureCause(reason) : "exit");
}

/** Returns the kind of an agent's error. Agents up to 0.3.0 send these errors without one. */
export function legacyAgentErrorKind(message: string): ErrorKind | undefined {
  if (message.includes("the new data is not there any more")) return "staged_data_missing";
  return message.includes("davit did not make backup") ? "foreign_layout" : undefined;
}

export function legacySupersedeCause(message: string): SupersedeCause {
  if (/^(rolled back|version \d+ failed)/.test(message)) return "rollback";
  return message.startsWith("its update failed") ? "update_after_failure" : "update";
}

/** Whether the version was adopted: a restored coordinator has reconstructed it from what it found on the nodes. */
export function hasLegacyAdoptionReason({ reason }: ServiceVersion): boolean {
  return reason === "found on the nodes when the coordinator was restored";
}

export function legacyBackupFailureCause(message: string): BackupFailureCause | undefined {
  if (/davit volume backup \S+ --force/.test(message)) return "refused";
  return message.includes("If --delete-previous has already deleted") ? "data_deleted" : undefined;
}

export function isLegacyEarlierBackupsMessage(message: string): boolean {
  return message.startsWith("the volume is new to davit, but ");
}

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

/** Agents and coordinators up to 0.3.0 send these errors without their kind. */
export function legacyErrorKind(message: string): ErrorKind | undefined {
  if (message === "a standby is being added or removed") return "standby_busy";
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

// Today's release writes the following words too, because an audit entry and a node's network error have only a text.
// Other releases read them, so they cannot change either.
export const JOINED = "joined";
export const REJECTED_BY_PROXY = "is left out because the proxy rejected";
export const WAITS_FOR_RELOAD = "changes take effect with the next reload of the ingress, within a minute";

/** Returns the SSH user in the audit entry of a node that was added. */
export function joinUserOf(message: string): string | undefined {
  return /^joined ([^@\s]+)@/.exec(message)?.[1];
}

export function namesRejectionByProxy(nodeMessage: string): boolean {
  return nodeMessage.includes(REJECTED_BY_PROXY);
}

export function onlyWaitsForReload(nodeMessage: string): boolean {
  return nodeMessage.split("; ").every((part) => part.endsWith(WAITS_FOR_RELOAD));
}

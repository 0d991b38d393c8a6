// Holds every phrase of davit's own that a rule reads. Agents and stored records of earlier releases have only text, so
// the patterns match what those releases wrote, and never change. Decisions in new code use a field, or the `kind` of
// an error. Pure.

import type { ErrorKind, TaskFailureCause } from "#contract/base/constants.ts";
import type { ServiceVersion, SupersedeCause } from "../../model/records.ts";
import type { BackupFailureCause } from "../../model/volumes/volume-backup.ts";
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

/** Agents up to 0.6.0 do not report `hasExitedCleanly`. */
export function isLegacyCleanExit(reason: string): boolean {
  return reason.startsWith("it ended by itself with exit code 0, and its restart policy starts it again");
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

/** The lists in which a name without an underscore, which could be an ordinary word, is known to be a name. */
const NAME_LISTS = [
  /(?<![\w.-]|, )[\w.-]+(?:, [\w.-]+)*(?= (?:also )?(?:uses?|mounts?|cannot run|depends on|must move|goes back|is gone|has separate) |, which anti-affinity)/g,
  /(?<=(?:used|taken|preempted|published|served) by |\bservice (?:explain |scale |rm |ps )?|task of |also (?:needs?|mounts?) |together with |the data of |the backups of )[\w.-]+(?:, [\w.-]+)*/g,
];
/** Matches where a stored text names another service or volume. The text can outlive that service or volume. */
const OTHER_OBJECT =
  /(?<=(?:preempted|taken) by |no longer has the backups of )[\w-]+_[\w-]+|[\w-]+_[\w-]+(?=, which anti-affinity)/g;

/** What a confined token may read. The first two functions replace a name with "(hidden)". */
export type PhraseReader = {
  readonly hideOthers: (list: string) => string;
  readonly hideUnknown: (name: string) => string;
  readonly isOwnStack: (name: string) => boolean;
  readonly mayHaveBackupsOf: (volume: string) => boolean;
};

export function legacyNameLists(text: string): readonly string[] {
  return NAME_LISTS.flatMap((pattern) => text.match(pattern) ?? []);
}

/** Takes out what the texts of 0.3.0 say about other stacks: their names, priorities, constraints and backups. */
export function hideInLegacyPhrases(text: string, reader: PhraseReader): string {
  const { hideOthers, hideUnknown, isOwnStack, mayHaveBackupsOf } = reader;
  const hideUser = (name: string): string => (isOwnStack(name) ? name : hideUnknown(name));
  const withoutUsers = text.replace(/(?<=because it is used by ).*/, (list) =>
    list.split(", ").map(hideUser).join(", "),
  );
  // A confined token may not use `--from`, and a restore from the volume's own repository works without it.
  return NAME_LISTS.reduce((result, pattern) => result.replaceAll(pattern, hideOthers), withoutUsers)
    .replace(/(?<=If the volume lacks that data: davit volume restore \S+) --from \S+(?=\. )/, "")
    .replace(/If the volume lacks that data: davit volume restore (\S+)\. .*? --force/, (advice, volume: string) =>
      mayHaveBackupsOf(volume)
        ? advice
        : `They may be another stack's. Give the volume another name, or ask an admin for the grant volume=${volume}`,
    )
    .replaceAll(OTHER_OBJECT, hideUnknown)
    .replaceAll(/(?<=preempted by \(hidden\))\S* of priority -?\d+/g, "")
    .replace(/\(hidden\) cannot run there:.*/s, "a service of another stack needs the volume, and cannot run there");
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

// Derives the state of a volume's backups, the progress of a running operation, and the result of the last one. Pure.

import type { EventView } from "#contract/cluster/system.ts";
import type { ProtectionView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { isUnresolvedFailure } from "#core/backups/volume-backups.ts";
import type { Status, Tone } from "./status.ts";

export type OperationSummary = {
  readonly tone: Tone;
  readonly title: string;
  readonly details: readonly string[];
  /** When a running operation started, or when a finished one ended. */
  readonly at?: string;
};

const OPERATION_NOUNS = { backup: "backup", verify: "test restore", restore: "restore" } as const;
const RUNNING_LABELS = { backup: "backing up", verify: "testing a restore", restore: "restoring" } as const;

/**
 * The events that end an operation. A restore has succeeded only when the volume uses the restored data, not when the
 * download has ended.
 */
const RESULT_BY_EVENT_TYPE: Readonly<Record<string, Status>> = {
  "volume.backed_up": ["good", "The backup is complete"],
  "volume.backup_failed": ["bad", "The backup failed"],
  "volume.backup_verified": ["good", "The test restore succeeded"],
  "volume.verify_failed": ["bad", "The test restore failed"],
  "volume.restore_failed": ["bad", "The restore failed"],
  "volume.imported": ["good", "The volume's data was replaced"],
  "volume.located": ["good", "The volume uses the data on another node"],
  "volume.moved": ["good", "The volume was moved"],
  "volume.transfer_ended": ["bad", "The transfer was cancelled, and the volume keeps its current data"],
};

const STATUS_BY_STATE: Readonly<Record<ProtectionView["state"], Status>> = {
  backed_up: ["good", "backed up"],
  on_own_node: ["warn", "backed up on its own node"],
  live_database: ["bad", "database read live"],
  failed: ["bad", "backup failed"],
  left_out: ["quiet", "left out"],
  none: ["quiet", "no backup yet"],
};

export function protectionStatus({ state, plans }: ProtectionView): Status {
  return state === "none" && plans.length === 0 ? ["quiet", "no backups"] : STATUS_BY_STATE[state];
}

/** Says what has failed, and why the data is left out. */
export function protectionNotes({ state, failures, newerLive, leftOut }: ProtectionView): readonly string[] {
  return [
    ...failures.map(({ repository, message }) => `The backup to ${repository} failed: ${message}`),
    ...(newerLive ? [`The newer backup ${newerLive.snapshot} may have a damaged database`] : []),
    ...(state === "left_out" ? [`The cluster's backup leaves it out, because ${leftOut}`] : []),
  ];
}

export function nextBackupAt({ plans }: ProtectionView): string | undefined {
  return plans.flatMap(({ nextAt }) => nextAt ?? []).sort()[0];
}

export function repositoriesOf({ plans, last }: ProtectionView): string | undefined {
  return [...new Set([...plans, ...(last ? [last] : [])].map(({ repository }) => repository))].join(", ") || undefined;
}

/** The volume's own operations and settings go first. */
export function backupStatus({ backup = {}, protection, isBackupHidden, transfer }: VolumeView): Status {
  if (transfer !== undefined && transfer.from === undefined) return ["busy", "replacing its data"];
  const { run, obstacles, failures, warnings, lastAt } = backup;
  if (run !== undefined) return run.isOverdue === true ? ["warn", "overdue"] : ["busy", RUNNING_LABELS[run.kind]];
  if (backup.missing !== undefined) return ["bad", "last backup missing"];
  if (obstacles !== undefined) return ["bad", "cannot be backed up"];
  const failure = failures?.find((candidate) => isUnresolvedFailure(candidate, backup));
  if (failure !== undefined) return ["bad", `${OPERATION_NOUNS[failure.kind]} failed`];
  if (protection === undefined) return ["quiet", isBackupHidden === true ? "shown only to admins" : "no backups"];
  if (protection.state !== "backed_up") return protectionStatus(protection);
  if (lastAt === undefined) return ["quiet", "restored from a backup"];
  return warnings === undefined ? protectionStatus(protection) : ["warn", "backed up with a warning"];
}

/**
 * Describes the operation that is running. A restore first downloads the backup (`run`), then replaces the volume's
 * data with it (`transfer`). `isHeld` means that the volume's services are stopped for the transfer.
 */
export function progressOf({ backup, transfer }: VolumeView): OperationSummary | undefined {
  const running = (title: string, detail: string, message: string | undefined): OperationSummary => ({
    tone: message === undefined ? "busy" : "warn",
    title,
    details: [detail, ...(message === undefined ? [] : [`davit is waiting, and tries again: ${message}`])],
  });
  if (transfer !== undefined) {
    const { from, to, isHeld, message } = transfer;
    const title = from === undefined ? `Putting the new data in place on ${to}` : `Moving from ${from} to ${to}`;
    return running(title, `The volume's services ${isHeld ? "stop until this is done" : "keep running"}.`, message);
  }
  if (backup?.run === undefined) return undefined;
  const { kind, since, message } = backup.run;
  const detail =
    kind === "restore"
      ? "davit is downloading the backup. Until it has arrived, the volume keeps its current data."
      : `The volume's services ${kind === "backup" ? "may pause briefly" : "keep running"}.`;
  return { ...running(`The ${OPERATION_NOUNS[kind]} is running`, detail, message), at: since };
}

/**
 * Returns the result of the last operation. `events` are the volume's own, oldest first. `since` is the start of the
 * newest operation that the page knows of: results from before that time are ignored.
 */
export function lastOperationResult(
  { backup }: VolumeView,
  events: readonly EventView[],
  since = "",
): OperationSummary | undefined {
  const index = events.findLastIndex(({ type }) => type in RESULT_BY_EVENT_TYPE);
  const event = events[index];
  const [tone, title] = RESULT_BY_EVENT_TYPE[event?.type ?? ""] ?? [];
  if (event === undefined || tone === undefined || title === undefined || event.at < since) return undefined;
  const { type, at, message } = event;
  if (type === "volume.backed_up" && backup?.warnings !== undefined)
    return { tone: "warn", title: `${title}, with a warning`, details: [message], at };
  const start = events.slice(0, index).findLast((other) => /^volume\.(restoring|importing)$/.test(other.type));
  return type === "volume.imported" && start?.type === "volume.restoring"
    ? { tone, title: "The restore is complete", details: [start.message, message], at }
    : { tone, title, details: [message], at };
}

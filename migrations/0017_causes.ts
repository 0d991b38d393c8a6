// Gives the records of earlier releases their present shape. Releases up to 0.3.0 stored only a sentence where later
// ones also store a field, so the patterns match what those releases wrote, and never change. A conversion only adds
// fields that 0.6.0 knows or ignores, and converting again changes nothing. Pure.

import type { ServiceVersion, SupersedeCause, TaskStatus } from "#core/model/records.ts";
import type { BackupFailureCause, RunFailure, VolumeBackup } from "#core/model/volumes/volume-backup.ts";

const ADOPTION_REASON = "found on the nodes when the coordinator was restored";
const CLEAN_EXIT = "it ended by itself with exit code 0, and its restart policy starts it again";
const EARLIER_BACKUPS = "the volume is new to davit, but ";

/** Takes and returns a record with the field names of the code, not the stored ones. */
export function withPresentShape<Stored extends object>(kind: string, record: Stored): Stored {
  if (kind === "serviceVersion") return { ...record, ...versionFieldsOf(record) };
  if (kind === "volumeBackup") return { ...record, ...backupFieldsOf(record) };
  if (kind === "taskStatus") return { ...record, ...statusFieldsOf(record) };
  return record;
}

function statusFieldsOf({ reason, failureHistory }: Partial<TaskStatus>): Partial<TaskStatus> {
  return [reason, failureHistory?.reason].some((text) => text?.startsWith(CLEAN_EXIT))
    ? { hasExitedCleanly: true }
    : {};
}

function versionFieldsOf({ outcome, reason }: Partial<ServiceVersion>): Partial<ServiceVersion> {
  return {
    ...(outcome?.state === "superseded" && {
      outcome: { ...outcome, supersededBy: outcome.supersededBy ?? supersedeCauseIn(outcome.message) },
    }),
    ...(reason === ADOPTION_REASON && { isRebuiltFromTasks: true }),
  };
}

function supersedeCauseIn(message: string): SupersedeCause {
  if (/^(rolled back|version \d+ failed)/.test(message)) return "rollback";
  return message.startsWith("its update failed") ? "update_after_failure" : "update";
}

function backupFieldsOf({ lastFailures, repositoryCheck }: Partial<VolumeBackup>): Partial<VolumeBackup> {
  const failures = Object.entries(lastFailures ?? {}).map(([kind, failure]) => [kind, withCause(failure)] as const);
  return {
    ...(lastFailures && { lastFailures: Object.fromEntries(failures) }),
    ...(repositoryCheck?.failure?.startsWith(EARLIER_BACKUPS) === true && {
      repositoryCheck: { ...repositoryCheck, hasEarlierBackups: true },
    }),
  };
}

function withCause(failure: RunFailure): RunFailure {
  const { message, cause = backupFailureCauseIn(message) } = failure;
  return {
    ...failure,
    ...(cause !== undefined && { cause }),
    ...(message.startsWith(EARLIER_BACKUPS) && { hasEarlierBackups: true }),
  };
}

function backupFailureCauseIn(message: string): BackupFailureCause | undefined {
  if (/davit volume backup \S+ --force/.test(message)) return "refused";
  return message.includes("If --delete-previous has already deleted") ? "data_deleted" : undefined;
}

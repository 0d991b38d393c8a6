// Finds the problems of a volume's backups and restores: what prevents them, what failed, and what takes too long.
// Pure.

import type { VolumeBackupView } from "../../contract/backups.ts";
import type { VolumeView } from "../../contract/volumes.ts";
import { formatRoundedDuration } from "../facts/rollouts.ts";
import {
  DAMAGE_ADVICE,
  isUnresolvedFailure,
  indicatesRepositoryDamage,
  isRepositoryMissing,
} from "../facts/volume-backups.ts";
import type { AgeMsOf } from "./data-advice.ts";
import type { ProblemDetails } from "./problem.ts";

/** Long enough to be seen after an automatic promotion on a weekend. The backup itself stays. */
const SKIPPED_BACKUP_WARNING_MS = 3 * 86_400_000;

/** A restore that lasts longer is shown even without a known reason: restic retries a silent repository for minutes. */
const SLOW_RESTORE_MS = 60_000;

const OPERATION_NOUNS = { backup: "backup", verify: "trial restore", restore: "restore" } as const;

export function volumeBackupProblems(volume: VolumeView, ageMsOf: AgeMsOf): readonly ProblemDetails[] {
  return [
    skippedBackupProblem(volume, ageMsOf),
    pendingRestoreProblem(volume, ageMsOf),
    recoveryKeyProblem(volume),
    ...backupSettingsProblems(volume),
    ...backupProblems(volume),
  ].filter((details) => details !== undefined);
}

function skippedBackupProblem({ name, skippedBackup }: VolumeView, ageMsOf: AgeMsOf): ProblemDetails | undefined {
  if (skippedBackup === undefined || ageMsOf(skippedBackup.promotedAt) >= SKIPPED_BACKUP_WARNING_MS) return undefined;
  const { snapshot, newerByMs } = skippedBackup;
  return {
    kind: "volume_backup_has_writes",
    severity: "warning",
    summary: "may lack writes that one of its backups has",
    reason: `it continues from its second copy, and backup ${snapshot} is ${formatRoundedDuration(Math.ceil(newerByMs / 1_000) * 1_000)} newer than that copy`,
    remedy: `To use the backup, run davit volume restore ${name} --snapshot ${snapshot}; the current data then stays as replaced data. Otherwise do nothing: this warning ends three days after the promotion.`,
  };
}

/** Reports a restore that the user may have forgotten, because it goes on after Ctrl-C. */
function pendingRestoreProblem({ name, backup }: VolumeView, ageMsOf: AgeMsOf): ProblemDetails | undefined {
  const { run } = backup ?? {};
  if (run?.kind !== "restore" || (run.message === undefined && ageMsOf(run.since) < SLOW_RESTORE_MS)) return undefined;
  return {
    kind: "volume_restore_pending",
    severity: "warning",
    summary: "has an unfinished restore, which will replace its data",
    reason: run.message ?? "the backup has not arrived yet",
    remedy: `davit continues by itself, and makes no backups of the volume meanwhile. To cancel the restore, run davit volume restore ${name} --cancel.`,
  };
}

function recoveryKeyProblem({ name, backup }: VolumeView): ProblemDetails | undefined {
  if (backup?.lacksRecoveryPassword !== true || backup.repository === undefined) return undefined;
  return {
    kind: "volume_backup_lacks_key",
    severity: "warning",
    summary: "has backups that the recovery key does not open yet",
    reason: "they need the secret volume_backup_password, which is lost with the last host unless you have a copy",
    remedy: `Run davit volume backup ${name}. From then on the recovery key opens all its backups in ${backup.repository}.`,
  };
}

type BackupFailure = NonNullable<VolumeBackupView["failures"]>[number];

function backupRemedy(name: string, { kind: operation, message, cause }: BackupFailure): string {
  if (indicatesRepositoryDamage(message)) return `The repository is damaged, and ${DAMAGE_ADVICE}.`;
  if (cause === "refused") return "The existing backups are unchanged. Choose one of these ways.";
  if (operation === "backup" && isRepositoryMissing(message))
    return `The repository cannot be opened, and davit does not create it again. Make it reachable, then run davit volume backup ${name}. To start a new one, name another path in x-davit.backup.repository or with --to.`;
  if (cause === "data_deleted")
    return "Remove the cause and repeat davit volume restore, before you start the volume's services.";
  if (operation === "restore")
    return "This restore has not changed the data. To keep it, do nothing: this warning ends with the next backup, or after a day. To replace it, remove the cause and repeat davit volume restore.";
  return `Remove the cause, then run davit volume backup ${operation === "verify" ? "--verify " : ""}${name}.`;
}

/** Reports what prevents backups (`obstacles`), or else the warnings of the last backup. */
function backupSettingsProblems({ name, backup }: VolumeView): readonly ProblemDetails[] {
  const { obstacles, warnings, hasShrunk, hasProtectedBackups } = backup ?? {};
  const common = { severity: "warning", remedy: `Remove the cause, then run davit volume backup ${name}.` } as const;
  if (obstacles !== undefined)
    return [{ ...common, kind: "volume_backup_blocked", summary: "cannot be backed up", reason: obstacles.join("; ") }];
  if (warnings === undefined) return [];
  const reason = warnings.join("; ");
  const remedy = hasShrunk === true && hasProtectedBackups === true ? "Run one of these commands." : common.remedy;
  return [{ ...common, kind: "volume_backup_degraded", summary: "was backed up with a warning", reason, remedy }];
}

function backupProblems({ name, backup }: VolumeView): readonly ProblemDetails[] {
  const failures = backup?.failures?.filter((failure) => isUnresolvedFailure(failure, backup)) ?? [];
  const failureProblems = failures.map((failure): ProblemDetails => ({
    kind: "volume_backup_failed",
    severity: "warning",
    summary: `has a failed ${OPERATION_NOUNS[failure.kind]}`,
    reason: failure.message,
    remedy: backupRemedy(name, failure),
    operation: failure.kind,
  }));
  if (backup?.run?.isOverdue !== true) return failureProblems;
  const { kind: operation, message = "it has not ended" } = backup.run;
  return [
    ...failureProblems,
    {
      kind: "volume_backup_overdue",
      severity: "warning",
      summary: `has an overdue ${OPERATION_NOUNS[operation]}`,
      reason: message,
      remedy: "Remove the cause; davit continues by itself.",
      operation,
    },
  ];
}

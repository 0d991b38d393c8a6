// Finds the problems of a volume's backups and restores: what prevents them, what failed, and what takes too long.
// Pure.

import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import {
  addRepositoryNodeRemedy,
  DAMAGE_ADVICE,
  describeMissingBackup,
  isUnresolvedFailure,
  indicatesRepositoryDamage,
  isRepositoryMissing,
} from "../backups/volume-backups.ts";
import { formatRoundedDuration } from "../facts/services/rollouts.ts";
import type { AgeMsOf } from "../volumes/data-advice.ts";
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
    missingBackupProblem(volume),
    recoveryKeyProblem(volume),
    ownNodeProblem(volume),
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
    remedy: `To use the backup, run \`davit volume restore ${name} --snapshot ${snapshot}\`; the current data then stays as old data. Otherwise do nothing: this warning ends three days after the promotion.`,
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
    remedy: `davit continues by itself, and makes no backups of the volume meanwhile. To cancel the restore, run \`davit volume restore ${name} --cancel\`.`,
  };
}

/** A user who has ended the volume's backups may delete them. */
function missingBackupProblem({ name, backup }: VolumeView): ProblemDetails | undefined {
  if (backup?.missing === undefined || backup.repository === undefined) return undefined;
  const { missing, repository, lastAt } = backup;
  const backUp = `Run \`davit volume backup ${name}\`.`;
  const read = `To read the repository now, run \`davit volume snapshots ${name}\`.`;
  const remedies = {
    repository_gone: `If their disk is only not mounted, mount it. Otherwise start again with \`davit volume backup ${name} --force\`.`,
    snapshot_gone: backUp,
    node_removed: addRepositoryNodeRemedy(repository.split(":")[0] ?? ""),
    node_rejoined: read,
    unreadable: read,
  };
  // A folder that is not shared stays on the node that the volume has left.
  const isGone = ["repository_gone", "snapshot_gone"].includes(missing.cause) && !missing.repository.startsWith("/");
  const loss = lastAt === undefined ? "has no backup left" : "has lost its last backup";
  return {
    kind: "volume_backup_missing",
    severity: "warning",
    summary: isGone ? loss : "may have no backup left",
    reason: describeMissingBackup(missing),
    remedy: repository === missing.repository ? remedies[missing.cause] : backUp,
  };
}

function recoveryKeyProblem({ name, backup }: VolumeView): ProblemDetails | undefined {
  if (backup?.lacksRecoveryPassword !== true || backup.repository === undefined) return undefined;
  return {
    kind: "volume_backup_lacks_key",
    severity: "warning",
    summary: "has backups that the recovery key does not open yet",
    reason: "they need the secret volume_backup_password, which is lost with the last host unless you have a copy",
    remedy: `Run \`davit volume backup ${name}\`. From then on the recovery key opens all its backups in ${backup.repository}.`,
  };
}

function ownNodeProblem({ name, backup }: VolumeView): ProblemDetails | undefined {
  if (backup?.onOwnNode === undefined) return undefined;
  const { node, repository, otherNode, isDeclared } = backup.onOwnNode;
  const [backUp, place] = [`davit volume backup ${name}`, `${otherNode}:/srv/backups`];
  const change = isDeclared
    ? `Set x-davit.backup.repository to another place, such as ${place}, deploy, and run \`${backUp}\`.`
    : `Run \`${backUp} --to ${place}\`.`;
  return {
    kind: "volume_backup_on_own_node",
    severity: "warning",
    summary: "has its backups on its own node",
    reason: `its data and ${repository} are both on ${node}, so the loss of that host would take both`,
    remedy: backup.repository === repository ? change : `Run \`${backUp}\`.`,
  };
}

type BackupFailure = NonNullable<VolumeBackupView["failures"]>[number];

function backupRemedy(name: string, { kind: operation, message, cause, remedy }: BackupFailure): string {
  if (indicatesRepositoryDamage(message)) return `The repository is damaged, and ${DAMAGE_ADVICE}.`;
  if (remedy !== undefined) return remedy;
  if (cause === "data_deleted")
    return "Remove the cause and repeat the restore, before you start the volume's services.";
  if (operation === "restore")
    return "This restore has not changed the data. To keep it, do nothing: this warning ends with the next backup, or after a day. To replace it, remove the cause and repeat the restore.";
  return `Remove the cause, then run \`davit volume backup ${operation === "verify" ? "--verify " : ""}${name}\`.`;
}

/** Reports what prevents backups (`obstacles`), or else the warnings of the last backup. */
function backupSettingsProblems({ name, backup }: VolumeView): readonly ProblemDetails[] {
  const {
    obstacles,
    warnings,
    missing,
    remedy = `Remove the cause, then run \`davit volume backup ${name}\`.`,
  } = backup ?? {};
  const common = { severity: "warning", remedy } as const;
  if (obstacles !== undefined)
    return [{ ...common, kind: "volume_backup_blocked", summary: "cannot be backed up", reason: obstacles.join("; ") }];
  if (warnings === undefined || missing !== undefined) return [];
  const reason = warnings.join("; ");
  return [{ ...common, kind: "volume_backup_degraded", summary: "was backed up with a warning", reason }];
}

function backupProblems({ name, backup }: VolumeView): readonly ProblemDetails[] {
  const isReportedAsMissing = ({ kind, message }: BackupFailure): boolean =>
    kind !== "restore" && backup?.missing?.cause === "repository_gone" && isRepositoryMissing(message);
  const failures =
    backup?.failures?.filter((failure) => isUnresolvedFailure(failure, backup) && !isReportedAsMissing(failure)) ?? [];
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

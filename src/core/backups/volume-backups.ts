// Derives facts from the failures of a volume's backups: which snapshots are incomplete, whether the repository is
// damaged, and which failures still need attention. Pure.

import type { VolumeBackupView } from "#contract/volumes/backups.ts";
import type { VolumeId } from "../base/ids.ts";
import type { Volume } from "../model/records.ts";
import type { BackupNote, FailedBackups, Snapshot, TimeSpan, VolumeBackup } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";

/** Tolerance for comparing timestamps: snapshots use their node's clock, while failures use the coordinator's clock. */
const CLOCK_TOLERANCE_MS = 60_000;
/**
 * How long a failed restore is reported. If the user has not retried by then, davit assumes that the current data is to
 * be kept.
 */
const FAILED_RESTORE_RETENTION_MS = 86_400_000;

/** restic's errors for stored data that fails its checksum or is missing. */
const DAMAGE_PATTERN =
  /ciphertext verification failed|(invalid|wrong) data returned|<data\/\w+>[^;]*(does not exist|no such file)/i;

export const DAMAGE_ADVICE =
  "new backups in this repository can be damaged too, because restic does not store the same data twice. Back up to another repository (x-davit.backup.repository, or --to) and verify that backup; `restic check --read-data` lists the damage";

/**
 * The text appended to the error message if a restore with `--delete-previous` fails. Any of the restore's attempts may
 * have deleted the old data.
 */
export const PREVIOUS_DATA_WARNING = "If --delete-previous has already deleted the previous data, the volume is empty";

/** Matches restic's errors for a location that is readable but has no repository yet. */
export const NO_REPOSITORY_PATTERN =
  /config.*no such file or directory|(file|repository|specified key|specified bucket) does not exist/i;

/** Whether restic's error says that there is no repository at the given place. */
export function isRepositoryMissing(resticError: string): boolean {
  return resticError.includes("unable to open config file") && NO_REPOSITORY_PATTERN.test(resticError);
}

/** restic's own error names the node that ran it and an internal address, but not the repository as the user knows it. */
export function missingRepositoryHint(repository = "the repository"): string {
  return `${repository} does not have this volume's backups. Check the path and the volume's name, and that the disk is mounted`;
}

export function describeMissingBackup({ cause, repository }: NonNullable<VolumeBackupView["missing"]>): string {
  return {
    repository_gone: repository.startsWith("/")
      ? `its backups are not in ${repository} on its present node`
      : `its backups are gone from ${repository}`,
    snapshot_gone: `its last backup is gone from ${repository}`,
    node_removed: `its backups were in ${repository}, and that node was removed`,
    node_rejoined: `${repository} has not been read since its node joined again`,
    unreadable: `${repository} has been unreadable for more than a day`,
  }[cause];
}

export function addRepositoryNodeRemedy(node: string): string {
  return `Add a host with \`davit node add --name ${node} root@HOST\`, or choose another repository.`;
}

export function indicatesRepositoryDamage(message: string): boolean {
  return DAMAGE_PATTERN.test(message);
}

/**
 * Returns the period in which backups have failed since the last successful one. The oldest records have only the
 * time of the last failure. For these records, the period starts at the last successful backup.
 */
export function failurePeriodOf(
  { failurePeriod, lastFailures, lastBackup }: VolumeBackup,
  createdAtMs: number,
): TimeSpan | undefined {
  if (failurePeriod !== undefined || lastFailures?.backup === undefined || lastFailures.backup.madeNoSnapshot)
    return failurePeriod;
  return { fromMs: lastBackup?.atMs ?? createdAtMs, untilMs: lastFailures.backup.atMs };
}

/**
 * Returns the IDs of the incomplete snapshots that failed backups left behind. These are the snapshots in
 * `untaggedSnapshotIds`, plus those made after the last good snapshot and during the period of failures (`span`). The
 * period is checked because a coordinator that was restored from a backup may not know the latest good snapshots.
 * Another cluster may have made good snapshots in that period. `snapshots` must be sorted oldest first.
 */
export function failedSnapshotIds(
  snapshots: readonly Snapshot[],
  { volumeId, lastCompleteSnapshotId, span, untaggedSnapshotIds }: FailedBackups,
): readonly string[] {
  const lastGoodIndex = snapshots.findIndex(({ id }) => id === lastCompleteSnapshotId);
  const isInSpan = (atMs: number): boolean =>
    span !== undefined && atMs >= span.fromMs - CLOCK_TOLERANCE_MS && atMs <= span.untilMs + CLOCK_TOLERANCE_MS;
  // Once the volume's snapshots name it, those that name no volume are not its own.
  const namesVolume = volumeId !== undefined && snapshots[lastGoodIndex]?.volumeId === volumeId;
  const mayBeOwn = (snapshot: Snapshot): boolean =>
    snapshot.volumeId === undefined ? !namesVolume : snapshot.volumeId === volumeId;
  const hasFailed = (snapshot: Snapshot, index: number): boolean =>
    index > lastGoodIndex && isInSpan(snapshot.atMs) && mayBeOwn(snapshot);
  return snapshots
    .filter((snapshot, index) => untaggedSnapshotIds.includes(snapshot.id) || hasFailed(snapshot, index))
    .map(({ id }) => id);
}

type Failure = Pick<NonNullable<VolumeBackupView["failures"]>[number], "kind" | "at" | "message" | "isOvertaken">;
type BackupResults = { readonly lastAt?: string; readonly verifiedAt?: string };

/**
 * Whether a failure still needs attention. A failed restore changes no data, so it is reported only until the next
 * backup. If it revealed a damaged repository, it is reported until a test restore succeeds. `lastAt` is the time of
 * the last backup, and `verifiedAt` is the time of the last successful test restore.
 */
export function isUnresolvedFailure(
  { kind, at, message, isOvertaken }: Failure,
  { lastAt = "", verifiedAt = "" }: BackupResults,
): boolean {
  if (kind !== "restore") return isOvertaken !== true;
  return (indicatesRepositoryDamage(message) ? verifiedAt : lastAt) <= at;
}

/**
 * Returns the record without its failed restore, if that failure is older than FAILED_RESTORE_RETENTION_MS and did not
 * reveal a damaged repository. Otherwise returns the record unchanged.
 */
export function withoutExpiredFailure(record: VolumeBackup, nowMs: number): VolumeBackup {
  const { lastFailures: { restore, ...others } = {}, ...rest } = record;
  if (restore === undefined || indicatesRepositoryDamage(restore.message)) return record;
  if (nowMs - restore.atMs < FAILED_RESTORE_RETENTION_MS) return record;
  return Object.keys(others).length === 0 ? rest : { ...rest, lastFailures: others };
}

/** Compares snapshot IDs, either of which may be abbreviated. */
export function isSameSnapshot(a: string, b: string): boolean {
  return a.startsWith(b) || b.startsWith(a);
}

export function emptyVolumeErrorMessage(volume: string): string {
  return `the volume is empty, but its last backup is not, and empty backups could push that backup out of the repository. To get the data back, first look in \`davit volume ls\`: a second copy is kept as ${volume}.replaced-ID, may be newer than the backup, and can be brought back with \`davit volume use\`. Otherwise: \`davit volume restore ${volume}\`. To back up the empty volume: \`davit volume backup ${volume} --force\``;
}

/** The backup with which a new one is compared. */
export type PreviousBackup = NonNullable<VolumeBackup["lastBackup"]>;

export function newerBackupWarning(volume: string, { repository }: BackupNote): string {
  return `its last backup is in ${repository}, but the coordinator was restored to a state without that repository. To go on with it, deploy the stack again or run \`davit volume backup ${volume} --to ${repository}\`. To read it, run \`davit volume restore ${volume} --from ${repository}\``;
}

/** Whether restic has refused the password. */
export function isWrongPassword(message: string): boolean {
  return message.includes("wrong password");
}

export const WRONG_PASSWORD_ADVICE =
  "Keep the repository: its backups need the password that it was made with, or the recovery key of the cluster that made them. Put that into a secret and name it in x-davit.backup.password or with --password-secret, or choose another repository. See `davit help volume-backups`";

/** Returns the backup record of a volume, or an empty one if none is stored. */
export function backupRecordOf(state: State, id: VolumeId): VolumeBackup {
  return state.volumeBackup.get(id) ?? { id };
}

/** Returns the volume's backup repository as the user wrote it. */
export function repositoryOf(
  { backup }: Pick<Volume, "backup">,
  record: Pick<VolumeBackup, "repository"> | undefined,
): string | undefined {
  return backup?.repository ?? record?.repository;
}

/**
 * Returns the repositories that a volume owns. The oldest records have no such list. In that case the volume owns
 * the repository of its last backup. `usedSettings` holds the settings of that backup.
 */
export function ownedRepositoriesOf({ ownedRepositories, usedSettings }: VolumeBackup): readonly string[] {
  return ownedRepositories ?? (usedSettings === undefined ? [] : [usedSettings.repository]);
}

export function ownsRepository(record: VolumeBackup, repository: string): boolean {
  return ownedRepositoriesOf(record).some((own) => isSameRepository(own, repository));
}

function isSameRepository(a: string, b: string): boolean {
  return a.replace(/\/+$/, "") === b.replace(/\/+$/, "");
}

/** Returns the backup from which the volume's data came, unless it has a later one or that data was given up. */
export function restoredBackupOf(record: VolumeBackup): BackupNote | undefined {
  const { lastBackup, newerBackup, restoredBackup } = record;
  if ((lastBackup ?? newerBackup) !== undefined || restoredBackup === undefined) return undefined;
  return ownsRepository(record, restoredBackup.repository) ? restoredBackup : undefined;
}

/** Returns the time of the newest backup that is known to exist, even if another cluster has made it. */
export function knownBackupTime(backup: VolumeBackupView | undefined): string | undefined {
  return backup?.lastAt ?? backup?.restoredFrom?.at;
}

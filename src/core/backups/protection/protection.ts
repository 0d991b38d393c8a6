// Answers for any piece of data what protects it, what its last good backup is, when the next one is due, and what has
// failed. A volume's own backups and those of the whole cluster both count, so that no screen knows only one kind. Pure.

import type { ProtectionView } from "#contract/volumes/backups.ts";
import type { NodeId } from "../../base/ids.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isGlobalService, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { localDataOf } from "../../facts/volumes/local-data.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { Volume } from "../../model/records.ts";
import type { BackupSoundness, VolumeBackup } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { type ClusterData, dataOfVolume, namesOf } from "../cluster/data.ts";
import { clusterBackupOf, knownDataOf, savedOf, selectionOf } from "../cluster/entries.ts";
import { LEFT_OUT } from "../cluster/left-out.ts";
import { preferCrashConsistent } from "../consistency.ts";
import { hasSameOriginAsLastBackup } from "../kept-backups.ts";
import { missingBackupCause } from "../presence.ts";
import { backupRecordOf, describeMissingBackup, repositoryOf, restoredBackupOf } from "../volume-backups.ts";
import { nodeWithRepository } from "./own-node.ts";

type Place = { readonly repository: string; readonly isOfCluster?: true };

export type KnownBackup = Place &
  BackupSoundness & {
    readonly snapshot: string;
    readonly atMs: number;
    /** Not known of a backup that davit has only heard of. */
    readonly bytes?: number;
    readonly pauseMs?: number;
    /** Set if the data has been replaced since. */
    readonly isOfEarlierData?: true;
  };

/** What one kind of backup does for the data. */
type Cover = {
  readonly plans: readonly (Place & { readonly cron?: string | undefined; readonly nextAtMs?: number | undefined })[];
  readonly backups: readonly KnownBackup[];
  /** `isOvertaken` is set if nothing repeats that backup, and a later one has succeeded elsewhere. */
  readonly failures: readonly (Place & {
    readonly message: string;
    readonly atMs?: number | undefined;
    readonly isOvertaken?: true;
  })[];
};

export type Protection = Omit<Cover, "backups"> & {
  readonly data: ClusterData;
  readonly state: ProtectionView["state"];
  /** The last good backup, which a restore takes. */
  readonly last: KnownBackup | undefined;
  /** Differs from `last` if it has read a running database live, and is absent if davit has made no backup. */
  readonly newest: KnownBackup | undefined;
};

const NO_COVER: Cover = { plans: [], backups: [], failures: [] };

export function protectionOf(state: State, data: ClusterData): Protection {
  const volume = data.kind === "volume" ? data.volume : undefined;
  const ofCluster = clusterCover(state, data);
  const own = volume === undefined ? NO_COVER : ownCover(state, volume, ofCluster.backups.at(-1));
  const backups = [...ofCluster.backups, ...own.backups].sort((a, b) => a.atMs - b.atMs);
  const restored = volume && restoredBackupOf(backupRecordOf(state, volume.id));
  const found = {
    data,
    plans: [...own.plans, ...ofCluster.plans],
    failures: [...own.failures, ...ofCluster.failures],
    last: preferCrashConsistent(backups).chosen ?? restored,
    newest: backups.at(-1),
  };
  return { ...found, state: judge(state, found, backups) };
}

export function volumeProtectionOf(
  state: State,
  volume: Volume,
  mounting = servicesMounting(state, volume),
): Protection {
  return protectionOf(state, dataOfVolume(state, volume, mounting, selectionOf(state)));
}

/** Lists the volumes that exist on a node, the folders of the hosts, and the volumes of images. */
export function allProtectionsOf(state: State): readonly Protection[] {
  return knownDataOf(state, selectionOf(state)).map((data) => protectionOf(state, data));
}

/** Returns the nodes whose disks have the last backups of these volumes, or get the next ones. */
export function nodesWithBackupsOf(state: State, volumes: readonly Volume[]): ReadonlySet<NodeId> {
  return new Set(
    volumes.flatMap((volume) => {
      const { plans, last } = volumeProtectionOf(state, volume);
      return [...plans, ...(last ? [last] : [])].flatMap((place) => nodeWithRepository(state, place, volume) ?? []);
    }),
  );
}

/** Whether the loss of its node would take the data, and that matters. */
export function lacksBackup(state: State, { last, data }: Protection): boolean {
  return !isBackupOf(data, last) && deservesBackup(state, data);
}

/** The cluster's backups know a volume by its name, so a new one finds those of a deleted one. It can restore them. */
function isBackupOf({ kind, volume }: ClusterData, backup: KnownBackup | undefined): backup is KnownBackup {
  if (kind !== "volume" || backup?.isOfCluster !== true) return backup !== undefined;
  return backup.atMs >= (volume?.createdAtMs ?? 0);
}

/** Whether a service writes lasting data there, and only its node has that. */
export function deservesBackup(state: State, data: ClusterData): boolean {
  const { kind, volume, services, node, leftOut, leftOutAnyway = leftOut } = data;
  if (node === "" || (leftOutAnyway !== undefined && !LEFT_OUT[leftOutAnyway].isAtRisk)) return false;
  if (kind !== "volume" || volume === undefined) {
    const saved = savedOf(state, data).at(-1);
    // Otherwise the last backup has found a socket there, or nothing.
    return services.length > 0 && (saved === undefined || saved.snapshot !== undefined);
  }
  const writes = services
    .filter((service) => !isGlobalService(service))
    .flatMap((service) => localDataOf(specOf(state, service).template.container));
  return writes.some(({ source }) => namesOf(data).includes(source)) && !isConfiguration(state, volume);
}

/** The first match wins. */
function judge(
  state: State,
  { data, plans, failures, last, newest }: Omit<Protection, "state">,
  backups: readonly KnownBackup[],
): Protection["state"] {
  if (failures.some(({ isOvertaken }) => isOvertaken !== true)) return "failed";
  if (plans.length === 0 && data.leftOut !== undefined) return "left_out";
  if (!isBackupOf(data, last)) return "none";
  if (newest?.liveDatabase !== undefined) return "live_database";
  const isOnOwnNode =
    data.nodeId !== undefined &&
    [last, ...backups].every((one) => nodeWithRepository(state, one, data.volume) === data.nodeId);
  return isOnOwnNode ? "on_own_node" : "backed_up";
}

function clusterCover(state: State, data: ClusterData): Cover {
  const backup = clusterBackupOf(state);
  if (backup === undefined) return NO_COVER;
  const { repository, schedule, nextRun, lastRun, stacks } = backup;
  const place = { repository, isOfCluster: true } as const;
  const { generation } = (data.volume && pinOf(state, data.volume.id).lineage) ?? {};
  const backups = savedOf(state, data).flatMap(({ snapshot, ...saved }) => {
    const isEarlier = generation !== undefined && generation !== (saved.generation ?? generation);
    return snapshot === undefined ? [] : withLastConsistent({ ...saved, ...place, snapshot }, isEarlier);
  });
  if (data.leftOut !== undefined || data.node === "") return { ...NO_COVER, backups };
  // A run without an index has saved no stack, whatever the stack's own result was.
  const message = lastRun?.failure ?? stacks.find(({ stack }) => stack === data.stack)?.failure;
  return {
    plans: [{ ...place, cron: schedule.cron, nextAtMs: nextRun?.atMs }],
    backups,
    failures: message === undefined ? [] : [{ ...place, message, atMs: lastRun?.atMs }],
  };
}

function ownCover(state: State, volume: Volume, ofCluster: KnownBackup | undefined): Cover {
  const record = backupRecordOf(state, volume.id);
  const repository = repositoryOf(volume, record);
  const last = lastOwnBackup(state, record, repository);
  const isEarlier =
    record.lastBackup !== undefined &&
    !nodesWith(pinOf(state, volume.id), "current").some((id) => hasSameOriginAsLastBackup(state, volume.id, id));
  const backups = last === undefined ? [] : withLastConsistent(last, isEarlier);
  if (repository === undefined) return { ...NO_COVER, backups };
  const [cron, failure] = [volume.backup?.schedule?.cron, record.lastFailures?.backup];
  const isOvertaken = (cron ?? failure?.cause) === undefined && (ofCluster?.atMs ?? 0) > (failure?.atMs ?? 0);
  const cause = missingBackupCause(state, record);
  const used = record.usedSettings?.repository ?? repository;
  return {
    plans: [{ repository, cron, nextAtMs: record.nextRuns?.backup?.atMs }],
    backups,
    failures: [
      failure && { repository, message: failure.message, atMs: failure.atMs, ...(isOvertaken && { isOvertaken }) },
      cause && { repository: used, message: describeMissingBackup({ cause, repository: used }) },
    ].filter((one) => one !== undefined),
  };
}

/** A backup counts only while there is reason to believe that it exists. */
function lastOwnBackup(state: State, record: VolumeBackup, present: string | undefined): KnownBackup | undefined {
  const { lastBackup, newerBackup, usedSettings } = record;
  const repository = usedSettings?.repository ?? present ?? "";
  const cause = missingBackupCause(state, record);
  if (cause === undefined)
    return newerBackup !== undefined && newerBackup.repository === present
      ? newerBackup
      : lastBackup && { ...lastBackup, repository };
  const { absence } = lastBackup ?? {};
  const left = cause === "snapshot_gone" && absence?.kind === cause ? absence.newestLeft : undefined;
  return left && { ...left, repository };
}

function withLastConsistent(backup: KnownBackup, isOfEarlierData: boolean): readonly KnownBackup[] {
  const { repository, isOfCluster, lastConsistent } = backup;
  const earlier = lastConsistent && ({ ...lastConsistent, repository, consistency: "moment" } as const);
  return [earlier ?? [], backup]
    .flat()
    .map((one) => ({ ...one, ...(isOfCluster && { isOfCluster }), ...(isOfEarlierData && { isOfEarlierData }) }));
}

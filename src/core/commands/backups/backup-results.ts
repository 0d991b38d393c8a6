// Defines the updates that record the result of a volume's backup, verification or restore. `VolumeBackupController`
// commits them. The commands that request these runs are in volume-backups.ts. Pure.

import type { ErrorKind } from "#contract/base/constants.ts";
import { liveDatabaseFields } from "../../backups/consistency.ts";
import { lastBackupWarnings } from "../../backups/holds.ts";
import { missingLoginAdvice } from "../../backups/login.ts";
import { putBackupRecord, releaseBackupRepositories, withOwnedRepository } from "../../backups/ownership.ts";
import {
  DAMAGE_ADVICE,
  failurePeriodOf,
  indicatesRepositoryDamage,
  PREVIOUS_DATA_WARNING,
  backupRecordOf,
  repositoryOf,
  ownsRepository,
} from "../../backups/volume-backups.ts";
import type { NodeId, VolumeId } from "../../base/ids.ts";
import { optionalField } from "../../base/optional-field.ts";
import { createdNodesOf, pinOf } from "../../facts/volumes/copies.ts";
import { transferOf } from "../../facts/volumes/volume-transfers.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Volume } from "../../model/records.ts";
import { minUnchangedFilesOf } from "../../model/volumes/data-history.ts";
import type {
  BackupConsistency,
  BackupRun,
  BackupStorage,
  BackupOperation,
  DataOrigin,
  FutilePauses,
  KeptBackups,
  RestoreRequest,
  RetentionPause,
  SnapshotSize,
  VolumeBackup,
} from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { observe } from "../../volumes/observe.ts";
import { ChangeSet } from "../base/change-set.ts";
import {
  type CommandContext,
  type CommandOutcome,
  eventOf,
  outcomeOf,
  unchanged,
  type Update,
} from "../base/command.ts";
import { importVolume } from "../volumes/volume-transfers.ts";
import { describeBackupFailure } from "./earlier-backups-advice.ts";
import { abandonDataOnOtherNodes, type RestoreInput } from "./volume-backups.ts";

/** A run is abandoned after this many failures. A user or the schedule must then request a new run. */
const MAX_FAILURES = 3;

export type FinishedRun = {
  readonly id: VolumeId;
  readonly runId: BackupRun["id"];
  readonly nowMs: number;
};

/**
 * Records that the volume owns the repository. Call it before the first backup, so that a retry does not mistake its
 * own snapshot for another volume's. `newestSnapshot` is the newest complete snapshot that the repository already has.
 */
export function claimRepository(id: VolumeId, repository: string, newestSnapshot: string | undefined): Update {
  return (state) => {
    const record = state.volumeBackup.get(id);
    if (record === undefined) return unchanged(undefined);
    const inherited = newestSnapshot === undefined ? {} : { inheritedSnapshot: newestSnapshot };
    return outcomeOf(undefined, [putBackupRecord({ ...withOwnedRepository(record, repository), ...inherited })]);
  };
}

export type CompletedBackup = FinishedRun & {
  readonly usedSettings: NonNullable<VolumeBackup["usedSettings"]>;
  readonly snapshot: string;
  readonly bytes: number;
  /** A summary for the event, like "2 MiB of 10 MiB were new". */
  readonly description: string;
  /** Warnings about settings that had no effect, such as a `before` command that did not run. */
  readonly warnings?: readonly string[];
  readonly retentionPauses?: readonly RetentionPause[];
  /** The IDs of incomplete snapshots that could not yet be tagged as incomplete in the repository. */
  readonly untaggedSnapshotIds?: readonly string[];
  readonly lastBackupBeforeDataLoss?: SnapshotSize | undefined;
  readonly keptBackups?: KeptBackups | undefined;
  readonly origin?: DataOrigin;
  readonly repositoryNodeId?: NodeId | undefined;
  readonly storage?: BackupStorage | undefined;
  /** Set if the repository had lost all backups before this one. */
  readonly startsAgain?: boolean;
  readonly hasRecoveryPassword?: true;
  readonly earlierSnapshots?: readonly string[];
  readonly consistency?: BackupConsistency | undefined;
  readonly liveDatabase?: string;
  readonly pauseMs?: number | undefined;
  readonly futilePauses?: FutilePauses | undefined;
  readonly seenSnapshots?: readonly string[];
  readonly files?: number;
  /** The number of files that have not changed since the previous backup. */
  readonly unchangedFiles?: number;
};

/** Records a completed backup, even if another run was requested meanwhile. */
export function recordBackup(backup: CompletedBackup): Update {
  const {
    id,
    runId,
    nowMs,
    usedSettings,
    description,
    untaggedSnapshotIds = [],
    lastBackupBeforeDataLoss,
    keptBackups,
  } = backup;
  return (state) => {
    const {
      failurePeriod: _span,
      untaggedSnapshotIds: _untagged,
      inheritedSnapshot: _inherited,
      lastBackupBeforeDataLoss: _beforeShrinking,
      keptBackups: _kept,
      newerBackup: _newer,
      repositoryCheck,
      isRetentionUnconfirmed,
      ...rest
    } = withoutRun(backupRecordOf(state, id), runId, "backup");
    const { run } = backupRecordOf(state, id);
    const isForced = run?.id === runId && run.isForced === true;
    const { lastVerification: _verified, lastFailures: _failures, ...withoutResults } = rest;
    const current = backup.startsAgain === true ? withoutResults : rest;
    const before: VolumeBackup =
      rest.usedSettings?.repository === usedSettings.repository ? current : withoutRepositoryDamageFailures(current);
    const record = {
      ...before,
      ...(repositoryCheck && { repositoryCheck: { settingsKey: repositoryCheck.settingsKey, atMs: nowMs } }),
      ...(lastBackupBeforeDataLoss && {
        lastBackupBeforeDataLoss: {
          snapshot: lastBackupBeforeDataLoss.snapshot,
          bytes: lastBackupBeforeDataLoss.bytes,
        },
      }),
      ...(isRetentionUnconfirmed && !isForced && { isRetentionUnconfirmed }),
      usedSettings,
      lastBackup: lastBackupOf(backup, before),
      ...(keptBackups && { keptBackups }),
      ...(untaggedSnapshotIds.length === 0 ? {} : { untaggedSnapshotIds }),
    };
    const isRepositoryDamaged = Object.values(before.lastFailures ?? {}).some(
      ({ atMs, message }) => indicatesRepositoryDamage(message) && atMs >= (before.lastVerification?.atMs ?? 0),
    );
    const damage = isRepositoryDamaged ? [`the repository is damaged, and ${DAMAGE_ADVICE}`] : [];
    return saveWithEvent(state, record, "volume.backed_up", (name) =>
      [`volume ${name} is backed up: ${description}`, ...lastBackupWarnings(name, record), ...damage].join(
        "; warning: ",
      ),
    );
  };
}

function lastBackupOf(
  {
    nowMs,
    snapshot,
    bytes,
    files,
    unchangedFiles = Infinity,
    origin,
    repositoryNodeId,
    storage,
    hasRecoveryPassword,
    earlierSnapshots,
    seenSnapshots,
    consistency,
    liveDatabase,
    usedSettings,
    startsAgain,
    pauseMs,
    futilePauses,
    warnings = [],
    retentionPauses = [],
  }: CompletedBackup,
  { lastBackup: previous, usedSettings: previousSettings }: VolumeBackup,
): NonNullable<VolumeBackup["lastBackup"]> {
  // The first backup counts as rewritten, because nothing shows yet that any file outlasts a backup.
  const isRewritten = unchangedFiles < minUnchangedFilesOf(previous?.files ?? files ?? 0);
  const hasPrevious = previousSettings?.repository === usedSettings.repository && startsAgain !== true;
  return {
    atMs: nowMs,
    snapshot,
    bytes,
    ...(files === undefined ? {} : { files }),
    ...(isRewritten && { isRewritten }),
    ...(consistency && { consistency }),
    ...liveDatabaseFields(liveDatabase, hasPrevious ? previous : undefined),
    ...optionalField("pauseMs", pauseMs),
    ...(futilePauses && { futilePauses }),
    ...(origin && { origin }),
    ...(repositoryNodeId && { repositoryNodeId }),
    ...(storage && { storage }),
    ...(earlierSnapshots && { isNotedOnNode: true }),
    ...(seenSnapshots && { seenSnapshots }),
    ...(hasRecoveryPassword && { hasRecoveryPassword }),
    ...(warnings.length === 0 ? {} : { warnings }),
    ...(retentionPauses.length === 0 ? {} : { retentionPauses }),
  };
}

/** Returns the record without the failures that a damaged repository caused. */
function withoutRepositoryDamageFailures({ lastFailures = {}, ...rest }: VolumeBackup): VolumeBackup {
  const others = Object.entries(lastFailures).filter(([, { message }]) => !indicatesRepositoryDamage(message));
  return others.length === 0 ? rest : { ...rest, lastFailures: Object.fromEntries(others) };
}

/**
 * Records that a restore has finished downloading into a temporary (staging) volume. The volume's services then stop
 * until that data is swapped in. `repository` is set if the backup came from this volume's own folder in that
 * repository.
 */
export function recordRestoreStaged(
  {
    id,
    runId,
    snapshot,
    atMs,
    repository,
  }: FinishedRun & { readonly snapshot?: string; readonly atMs?: number; readonly repository?: string | undefined },
  input: Pick<RestoreInput, "isConnected" | "worldOf">,
  context: CommandContext,
): Update {
  return (state) => {
    const before = backupRecordOf(state, id);
    const volume = state.volume.get(id);
    const { run } = before;
    if (run?.id !== runId || run.nodeId === undefined || volume === undefined) return unchanged(undefined);
    const { worldOf } = input;
    const abandonOutcome = abandonDataOnOtherNodes(state, volume, run.nodeId, input, context);
    const importOutcome = importVolume({ ref: id, node: run.nodeId, worldOf })(abandonOutcome.state, context);
    const staged = stateAfter(abandonOutcome.state, importOutcome.changes);
    const transferId = transferOf(staged, id)?.id;
    const backup = repository && snapshot && atMs !== undefined && { repository, snapshot, atMs };
    const record = {
      ...withoutRun(backupRecordOf(staged, id), runId, "restore"),
      ...(repository === undefined || transferId === undefined
        ? {}
        : { stagedRestore: { transferId, repository, ...(backup && { backup }) } }),
    };
    const finishOutcome = saveWithEvent(state, record, "volume.restoring", (name) => {
      return `backup ${snapshot ?? run.snapshot ?? ""} of volume ${name} has arrived on ${state.node.get(run.nodeId ?? "")?.name}`;
    });
    return {
      ...finishOutcome,
      changes: [...abandonOutcome.changes, ...importOutcome.changes, ...finishOutcome.changes],
      events: [...abandonOutcome.events, ...finishOutcome.events],
    };
  };
}

/**
 * Records that an import deleted the volume's data and then failed. Data that tasks write from now on is unrelated to
 * the existing backups. The volume therefore stops owning its backup repositories. A backup writes only to a repository
 * that the volume owns, so new backups cannot displace the existing ones.
 */
export function recordEmptiedVolume(volume: Volume): Update {
  return (state) => {
    const changeSet = new ChangeSet();
    changeSet.addChanges(releaseBackupRepositories(state, volume.id));
    // Mark the data as missing in the pin (the record of where the volume's data is). The node's next list of volumes
    // would show the deletion too, but the user's next command may come earlier.
    const pin = pinOf(state, volume.id);
    const nodeIds = createdNodesOf(pin);
    if (nodeIds.length === 1) changeSet.addChange(putPin(observe(pin, { kind: "missing", nodeIds })));
    const message = `volume ${volume.name} is empty: an import with --delete-previous deleted its data, and then failed`;
    changeSet.addEvent(eventOf("volume.emptied", volume, message));
    return changeSet.finish(undefined);
  };
}

/** Saves the reason why a run is waiting, so that users can see it. Undefined means that it no longer waits. */
export function recordWaitReason(id: VolumeId, runId: BackupRun["id"], message: string | undefined): Update {
  return (state) => {
    const record = state.volumeBackup.get(id);
    if (record?.run?.id !== runId || record.run.message === message) return unchanged(undefined);
    const { message: _earlier, ...rest } = record.run;
    const run = message === undefined ? rest : { ...rest, message };
    return outcomeOf(undefined, [putBackupRecord({ ...record, run })]);
  };
}

/**
 * Records a failed attempt. `isPermanent` means that a retry would fail in the same way. `failurePeriod` is the period in
 * which backups have failed, and is used to find their incomplete snapshots.
 */
export function recordRunFailure(
  { id, runId, nowMs }: FinishedRun,
  reason: string,
  isPermanent: boolean,
  errorKind?: ErrorKind,
): Update {
  return (state) => {
    const stored = backupRecordOf(state, id);
    const { run } = stored;
    if (run?.id !== runId) return unchanged(undefined);
    const volume = state.volume.get(id);
    const earlierFailurePeriod = failurePeriodOf(stored, volume?.createdAtMs ?? run.requestedAtMs);
    // A backup writes only to a repository that this volume owns. Snapshots in any other repository must not be
    // attributed to this failure.
    const madeNoSnapshot = run.kind === "backup" && !ownsRepository(stored, repositoryOf(volume ?? {}, stored) ?? "");
    const failurePeriod = madeNoSnapshot
      ? earlierFailurePeriod
      : { fromMs: earlierFailurePeriod?.fromMs ?? run.requestedAtMs, untilMs: nowMs };
    const before = run.kind === "backup" && failurePeriod !== undefined ? { ...stored, failurePeriod } : stored;
    const failures = (run.failures ?? 0) + 1;
    const advice = madeNoSnapshot && !isPermanent && volume ? missingLoginAdvice(volume, stored) : undefined;
    const message =
      advice === undefined ? reason : `davit has no login for this server. ${advice}. The error was: ${reason}`;
    if (!isPermanent && advice === undefined && failures < MAX_FAILURES)
      return outcomeOf(undefined, [putBackupRecord({ ...before, run: { ...run, failures, message } })]);
    const rest = withoutRun(before, runId, run.kind);
    // A restore that is refused at its first attempt has deleted nothing. The exception is a snapshot that davit did
    // not make, because that is detected only after the snapshot has been restored.
    const mayHaveDeletedData =
      run.mayDeletePrevious === true &&
      errorKind !== "data_changed" &&
      (failures > 1 || errorKind === "foreign_layout");
    const text = {
      message: mayHaveDeletedData ? `${message}. ${PREVIOUS_DATA_WARNING}` : message,
      ...(run.kind === "restore" && { restore: restoreRequestOf(run) }),
      ...(errorKind === "earlier_backups" && { hasEarlierBackups: true as const }),
    };
    const isRefused = errorKind === "backup_refused" || errorKind === "earlier_backups";
    const cause = mayHaveDeletedData ? "data_deleted" : isRefused && "refused";
    const record = {
      ...rest,
      ...(mayHaveDeletedData ? { ownedRepositories: [] } : {}),
      lastFailures: {
        ...rest.lastFailures,
        [run.kind]: { atMs: nowMs, ...text, ...(cause && { cause }), ...(madeNoSnapshot && { madeNoSnapshot }) },
      },
    };
    const operation = run.kind === "verify" ? "trial restore" : run.kind;
    return saveWithEvent(
      state,
      record,
      `volume.${run.kind}_failed`,
      (name) => `${operation} of volume ${name}: ${describeBackupFailure(state, volume, text)}`,
    );
  };
}

/** Omits the volume's own node, because the volume may move before the user repeats the restore. */
function restoreRequestOf(run: BackupRun): RestoreRequest {
  const { nodeId, replacedNodeId, source } = run;
  return {
    snapshot: run.latestAtRequest ?? run.snapshot ?? "latest",
    ...(nodeId !== undefined && nodeId !== replacedNodeId && { nodeId }),
    ...(source && { source }),
  };
}

/** Returns the record without the finished run, and without the stored failure for this `kind` of run. */
export function withoutRun(record: VolumeBackup, runId: BackupRun["id"], kind: BackupOperation): VolumeBackup {
  const { run, lastFailures: failuresByKind = {}, ...rest } = record;
  const { [kind]: _cleared, ...otherFailures } = failuresByKind;
  return {
    ...rest,
    ...(run === undefined || run.id === runId ? {} : { run }),
    ...(Object.keys(otherFailures).length === 0 ? {} : { lastFailures: otherFailures }),
  };
}

/** Saves the record and adds an event. Does nothing if the volume was removed meanwhile. */
export function saveWithEvent(
  state: State,
  record: VolumeBackup,
  type: string,
  messageOf: (name: string) => string,
): CommandOutcome<void> {
  const volume = state.volume.get(record.id);
  if (volume === undefined) return unchanged(undefined);
  const event = eventOf(type, volume, messageOf(volume.name));
  return outcomeOf(undefined, [putBackupRecord(record)], [event]);
}

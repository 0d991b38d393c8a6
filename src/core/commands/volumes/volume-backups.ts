// Defines the commands that request a volume backup, verification or restore, and the updates that record each run's
// result. A run is a stored record, so it survives a coordinator restart. `VolumeBackupController` executes runs. Pure.

import type { ErrorKind } from "../../../contract/constants.ts";
import { dataNodesOf } from "../../facts/tied-nodes.ts";
import {
  DAMAGE_ADVICE,
  failurePeriodOf,
  indicatesRepositoryDamage,
  lastBackupWarnings,
  PREVIOUS_DATA_WARNING,
} from "../../facts/volume-backups.ts";
import {
  checkDeletesOnlyCurrentData,
  checkNoOtherData,
  hasOnlyStaleOrReplicaData,
} from "../../facts/volume-replicas.ts";
import { checkNotPaused, restoreInProgressHint, transferOf } from "../../facts/volume-transfers.ts";
import { deepEqual } from "../../model/canonical.ts";
import { parseRepository, REPOSITORY_FORMS } from "../../model/backup-repository.ts";
import { minUnchangedFilesOf } from "../../model/data-history.ts";
import { DavitError } from "../../model/errors.ts";
import type { NodeId, VolumeId } from "../../model/ids.ts";
import type { EventDraft, Volume } from "../../model/records.ts";
import type {
  BackupRun,
  BackupOperation,
  BackupSource,
  DataOrigin,
  KeptBackups,
  RetentionPause,
  SnapshotSize,
  VolumeBackup,
} from "../../model/volume-backup.ts";
import { applyChanges, copyState, type State, type World } from "../../model/world.ts";
import { FOREIGN_SNAPSHOT_MESSAGE } from "../../protocol/backup-calls.ts";
import { type Command, type CommandContext, type CommandOutcome, unchanged } from "../command.ts";
import { ChangeSet } from "../change-set.ts";
import { findByNameOrId } from "../resolve.ts";
import { releaseBackupRepositories, ownsRepository } from "./backup-ownership.ts";
import { unclaimedVolume } from "./backup-sources.ts";
import { describeBackupFailure } from "./earlier-backups-advice.ts";
import { endRestore } from "./end-restores.ts";
import { putPin } from "./node-data.ts";
import { resolveDataSource, resolveImportTarget, importVolume } from "./volume-transfers.ts";
import { abandonVolumeData } from "./volumes.ts";

/** A run is abandoned after this many failures. A user or the schedule must then request a new run. */
const MAX_FAILURES = 3;

type BackupCommandInput = { readonly ref: string; readonly worldOf: (state: State) => World };

export type BackUpInput = BackupCommandInput & {
  /** The repository, if the Compose file sets none. Defaults to the one used last. */
  readonly repository?: string | undefined;
  readonly node?: string | undefined;
  /** Back up even if the volume is empty, or if the repository already has backups that this volume did not make. */
  readonly force?: boolean | undefined;
};

/**
 * Requests a backup. Throws `conflict` if the source node or the repository is ambiguous or unknown, and `unavailable`
 * if the node is disconnected.
 */
export function backUpVolume({ ref, repository, node: nodeRef, force, worldOf }: BackUpInput): Command<Volume> {
  return (state, context) => {
    const { volume, node } = resolveDataSource(state, { ref, node: nodeRef, worldOf }, "back up");
    const before = backupRecordOf(state, volume.id);
    const prefix = `cannot back up ${volume.name}`;
    if (hasOnlyStaleOrReplicaData(state, volume, node.id))
      throw new DavitError("conflict", `${prefix}: ${node.name} has only an old copy or the second copy`, {
        hint: `leave out --node. To save that copy: davit volume export ${volume.name} --node ${node.name}`,
      });
    if (repository !== undefined && parseRepository(repository) === undefined)
      throw new DavitError("invalid_input", `${prefix}: '${repository}' is not a valid backup repository`, {
        hint: `write one of ${REPOSITORY_FORMS}`,
      });
    if (repository !== undefined && volume.backup !== undefined && volume.backup.repository !== repository)
      throw new DavitError(
        "conflict",
        `${prefix}: its Compose file says that backups go to ${volume.backup.repository}`,
        {
          hint: "leave out --to, or change x-davit.backup and deploy",
        },
      );
    const next = repository === undefined || volume.backup !== undefined ? before : { ...before, repository };
    if (repositoryOf(volume, next) === undefined)
      throw new DavitError("conflict", `${prefix}: it has no backup repository`, {
        hint: `name a repository: davit volume backup ${volume.name} --to NODE:/PATH`,
      });
    return requestRun(
      next,
      volume,
      { kind: "backup", nodeId: node.id, ...(force === true ? { isForced: true } : {}) },
      context,
    );
  };
}

/** Requests a test restore of the newest backup. */
export function verifyBackup({ ref, worldOf }: BackupCommandInput): Command<Volume> {
  return (state, context) => {
    const { volume, node } = resolveDataSource(state, { ref, worldOf }, "try a restore of");
    const before = backupRecordOf(state, volume.id);
    if (before.lastBackup === undefined)
      throw new DavitError("conflict", `cannot try a restore of ${volume.name}: it has no backup yet`, {
        hint: `make one: davit volume backup ${volume.name}`,
      });
    return requestRun(before, volume, { kind: "verify", nodeId: node.id }, context);
  };
}

export type RestoreInput = BackupCommandInput & {
  /** A snapshot ID, or "latest". */
  readonly snapshot: string;
  /** Defaults to the node that has the volume. Naming another node moves the volume there. */
  readonly node?: string | undefined;
  /** The backups to read. Defaults to the volume's own. */
  readonly source?: BackupSource | undefined;
  readonly deletePrevious?: boolean | undefined;
  /** The fingerprint of the data that `deletePrevious` may delete. Without it nothing is deleted. */
  readonly deletableFingerprint?: string | undefined;
  readonly isConnected: (id: NodeId) => boolean;
};

/**
 * Creates a volume named `ref` and requests a restore into it. The first stack that later declares a volume with that
 * name becomes its owner.
 */
export function restoreNewVolume(input: RestoreInput & { readonly source: BackupSource }): Command<Volume> {
  return (state, context) => {
    if ([...state.volume.values()].some(({ name }) => name === input.ref)) return restoreVolume(input)(state, context);
    const [firstNode, ...otherNodes] = state.node.values();
    const node = input.node ?? (otherNodes.length === 0 ? firstNode?.id : undefined);
    if (node === undefined)
      throw new DavitError(
        "conflict",
        `cannot restore ${input.ref}: the volume does not exist yet, so it has no node`,
        {
          hint: "add --node NODE. The services that mount the volume will run there",
        },
      );
    const changeSet = new ChangeSet();
    changeSet.create("volume", unclaimedVolume(input.ref, context.newId(), context.nowMs));
    const { changes } = changeSet.finish(undefined);
    const next = copyState(state);
    applyChanges(next, changes);
    const outcome = restoreVolume({ ...input, node })(next, context);
    return { ...outcome, changes: [...changes, ...outcome.changes] };
  };
}

/**
 * Requests a restore. Throws `in_use` if the volume would move away from a node on which a task still uses it.
 * `deletePrevious` allows the restore to delete the volume's current data if the node has no space for both the current
 * and the restored data.
 */
export function restoreVolume(input: RestoreInput): Command<Volume> {
  return (state, context) => {
    const { ref, snapshot, source, node: nodeRef, worldOf, deletableFingerprint } = input;
    const volume = findByNameOrId("volume", state.volume.values(), ref);
    const prefix = `cannot restore ${volume.name}`;
    const before = backupRecordOf(state, volume.id);
    if (!/^(latest|[0-9a-f]{4,64})$/.test(snapshot))
      throw new DavitError("invalid_input", `${prefix}: '${snapshot.slice(0, 80)}' is not a backup ID`, {
        hint: `see them: davit volume snapshots ${volume.name}`,
      });
    if (source === undefined && repositoryOf(withLastUsedBackupSettings(volume, before), before) === undefined)
      throw new DavitError("conflict", `${prefix}: davit knows no backups of it`, {
        hint: `if a repository has some, name it: davit volume restore ${volume.name} --from PLACE`,
      });
    const node = nodeRef === undefined ? undefined : findByNameOrId("node", state.node.values(), nodeRef).id;
    const [primaryNodeId = "", ...otherNodeIds] = dataNodesOf(state.volumePin.get(volume.id));
    if (node === undefined && otherNodeIds.length === 0 && primaryNodeId !== "" && !input.isConnected(primaryNodeId))
      throw new DavitError(
        "unavailable",
        `${prefix}: ${state.node.get(primaryNodeId)?.name ?? "its node"} does not answer`,
        {
          hint: `restore it to another node: davit volume restore ${volume.name} --node NODE`,
        },
      );
    const importInput = { ref: volume.id, node, worldOf };
    const base = withoutBrokenMove(state, volume, input);
    const target = resolveImportTarget(
      node === undefined ? base : abandonDataOnOtherNodes(base, volume, node, input, context).state,
      importInput,
      "restore",
    );
    checkNotPaused(state, target, prefix);
    checkNoOtherData(state, target, prefix);
    if (input.deletePrevious === true) checkDeletesOnlyCurrentData(state, target, prefix);
    const replaced = primaryNodeId === "" ? {} : { replacedNodeId: primaryNodeId };
    const run = { kind: "restore", nodeId: target.node.id, snapshot, ...replaced, ...(source && { source }) } as const;
    // A restore that waits for a lost node would otherwise block the restore to another node.
    const { run: activeRun, ...recordWithoutRun } = before;
    const isRunOnDisconnectedNode = activeRun?.nodeId !== undefined && !input.isConnected(activeRun.nodeId);
    return requestRun(
      isRunOnDisconnectedNode && activeRun.kind === "restore" ? recordWithoutRun : before,
      volume,
      input.deletePrevious === true
        ? { ...run, mayDeletePrevious: true, ...(deletableFingerprint === undefined ? {} : { deletableFingerprint }) }
        : run,
      context,
    );
  };
}

/**
 * Ends a restore that waits or downloads. Throws `conflict` if there is none. Once the backup has arrived it is too late,
 * because the node may already have set the previous data aside.
 */
export function cancelRestore(ref: string): Command<Volume> {
  return (state) => {
    const volume = findByNameOrId("volume", state.volume.values(), ref);
    if (backupRecordOf(state, volume.id).run?.kind !== "restore") throw nothingToCancelError(state, volume);
    const changeSet = new ChangeSet();
    endRestore(state, changeSet, volume);
    return changeSet.finish(volume);
  };
}

function nothingToCancelError(state: State, { id, name }: Volume): DavitError {
  const transfer = transferOf(state, id);
  const reason =
    transfer === undefined || transfer.from !== undefined
      ? "none is under way"
      : "its new data has arrived, and is being put in place";
  return new DavitError("conflict", `cannot cancel a restore of ${name}: ${reason}`, {
    hint: `after a restore, davit volume ls lists the previous data as ${name}.replaced-ID, and davit volume use brings it back`,
  });
}

/** Returns the state without the volume's move if the source node does not answer. A restore first ends such a move. */
function withoutBrokenMove(state: State, { id }: Volume, { isConnected }: Pick<RestoreInput, "isConnected">): State {
  const transfer = transferOf(state, id);
  if (transfer?.from === undefined || isConnected(transfer.from)) return state;
  const next = copyState(state);
  next.volumeTransfer.delete(transfer.id);
  return next;
}

/** Marks the volume's data on all other nodes as stale. Returns the changes, the events and the resulting state. */
function abandonDataOnOtherNodes(
  state: State,
  { id }: Volume,
  node: NodeId,
  { isConnected }: Pick<RestoreInput, "isConnected">,
  context: CommandContext,
): Pick<CommandOutcome<unknown>, "changes" | "events"> & { readonly state: State } {
  if (dataNodesOf(state.volumePin.get(id)).every((nodeId) => nodeId === node))
    return { state, changes: [], events: [] };
  const { changes, events } = abandonVolumeData({ ref: id, node, isConnected, verb: "restore" })(state, context);
  const next = copyState(state);
  applyChanges(next, changes);
  return { state: next, changes, events };
}

/** A run with a higher priority replaces the current run. */
const RUN_PRIORITY: Readonly<Record<BackupOperation, number>> = { verify: 0, backup: 1, restore: 2 };

/**
 * Saves a request for a run, unless an identical run is already active. A backup always gets a new run, because the
 * active one may have read the files before the writes that the user wants to save. So does a restore that may delete
 * other data than the active one.
 */
function requestRun(
  before: VolumeBackup,
  volume: Volume,
  run: Omit<BackupRun, "id" | "requestedAtMs">,
  { nowMs, newId }: CommandContext,
): CommandOutcome<Volume> {
  const { run: activeRun } = before;
  if (activeRun !== undefined && RUN_PRIORITY[activeRun.kind] >= RUN_PRIORITY[run.kind]) {
    const fields = ["kind", "snapshot", "nodeId", "source", "isForced", "mayDeletePrevious"] as const;
    const isRepeated = run.kind !== "backup" && fields.every((field) => deepEqual(activeRun[field], run[field]));
    if (isRepeated && activeRun.deletableFingerprint === run.deletableFingerprint) return unchanged(volume);
    if (!isRepeated && (activeRun.kind !== "backup" || run.kind !== "backup"))
      throw new DavitError("conflict", `${volume.name}: a ${activeRun.kind} of it is under way`, {
        hint:
          activeRun.kind === "restore"
            ? restoreInProgressHint(volume.name)
            : `wait until it finishes: davit volume inspect ${volume.name}`,
      });
  }
  const changeSet = new ChangeSet();
  const overtakesBackup = activeRun?.kind === "backup" && run.snapshot === "latest" && run.source === undefined;
  const latest = overtakesBackup ? (before.newerBackup ?? before.lastBackup) : undefined;
  const request = {
    id: newId<"backupRun">(),
    requestedAtMs: nowMs,
    ...(latest && { latestAtRequest: latest.snapshot }),
  };
  const record: VolumeBackup = { ...before, run: { ...request, ...run } };
  changeSet.addChange({ op: "put", kind: "volumeBackup", record });
  return changeSet.finish(volume);
}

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
 * Returns the volume with the settings needed to read its backups. If the Compose file no longer has backup settings,
 * this falls back to the settings of the last backup.
 */
export function withLastUsedBackupSettings(volume: Volume, { usedSettings: lastUsedSettings }: VolumeBackup): Volume {
  return volume.backup !== undefined || lastUsedSettings === undefined
    ? volume
    : { ...volume, backup: lastUsedSettings };
}

type Update = (state: State) => CommandOutcome<void>;

type FinishedRun = {
  readonly id: VolumeId;
  readonly runId: BackupRun["id"];
  readonly nowMs: number;
};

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
  readonly hasSecondPassword?: true;
  readonly earlierSnapshots?: readonly string[];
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
    const before =
      rest.usedSettings?.repository === usedSettings.repository ? rest : withoutRepositoryDamageFailures(rest);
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
    hasSecondPassword,
    earlierSnapshots,
    seenSnapshots,
    warnings = [],
    retentionPauses = [],
  }: CompletedBackup,
  { lastBackup: previous }: VolumeBackup,
): NonNullable<VolumeBackup["lastBackup"]> {
  const isRewritten = unchangedFiles < minUnchangedFilesOf(previous?.files ?? 0);
  return {
    atMs: nowMs,
    snapshot,
    bytes,
    ...(files === undefined ? {} : { files }),
    ...(isRewritten && { isRewritten }),
    ...(origin && { origin }),
    ...(earlierSnapshots && { isNotedOnNode: true }),
    ...(seenSnapshots && { seenSnapshots }),
    ...(hasSecondPassword && { hasSecondPassword }),
    ...(warnings.length === 0 ? {} : { warnings }),
    ...(retentionPauses.length === 0 ? {} : { retentionPauses }),
  };
}

/** Returns the record without the failures that a damaged repository caused. */
function withoutRepositoryDamageFailures({ lastFailures = {}, ...rest }: VolumeBackup): VolumeBackup {
  const others = Object.entries(lastFailures).filter(([, { message }]) => !indicatesRepositoryDamage(message));
  return others.length === 0 ? rest : { ...rest, lastFailures: Object.fromEntries(others) };
}

export type CompletedVerification = FinishedRun & { readonly files: number; readonly bytes: number };

export function recordVerification({ id, runId, nowMs, files, bytes }: CompletedVerification): Update {
  return (state) => {
    const before = withoutRun(backupRecordOf(state, id), runId, "verify");
    const record = { ...before, lastVerification: { atMs: nowMs, files, bytes } };
    const message = (name: string): string => `the newest backup of volume ${name} can be restored: ${files} files`;
    return saveWithEvent(state, record, "volume.backup_verified", message);
  };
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
    repository,
  }: FinishedRun & { readonly snapshot?: string; readonly repository?: string | undefined },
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
    const staged = copyState(abandonOutcome.state);
    applyChanges(staged, importOutcome.changes);
    const transferId = transferOf(staged, id)?.id;
    const record = {
      ...withoutRun(backupRecordOf(staged, id), runId, "restore"),
      ...(repository === undefined || transferId === undefined ? {} : { stagedRestore: { transferId, repository } }),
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
    for (const change of releaseBackupRepositories(state, volume.id)) changeSet.addChange(change);
    // Mark the data as missing in the pin (the record of where the volume's data is). The node's next list of volumes
    // would show the deletion too, but the user's next command may come earlier.
    const pin = state.volumePin.get(volume.id);
    if (pin?.createdOnNodeIds?.length === 1) changeSet.addChange(putPin({ ...pin, isMissing: true }));
    const message = `volume ${volume.name} is empty: an import with --delete-previous deleted its data, and then failed`;
    changeSet.addEvent(volumeEvent(volume, "volume.emptied", message));
    return changeSet.finish(undefined);
  };
}

/** Saves the reason why a run is waiting, so that users can see it. Undefined means that it no longer waits. */
export function recordWaitReason(id: VolumeId, runId: BackupRun["id"], message: string | undefined): Update {
  return (state) => {
    const record = state.volumeBackup.get(id);
    if (record?.run?.id !== runId || record.run.message === message) return unchanged(undefined);
    const changeSet = new ChangeSet();
    const { message: _earlier, ...rest } = record.run;
    const run = message === undefined ? rest : { ...rest, message };
    changeSet.addChange({ op: "put", kind: "volumeBackup", record: { ...record, run } });
    return changeSet.finish(undefined);
  };
}

/**
 * Records a failed attempt. `isPermanent` means that a retry would fail in the same way. `failurePeriod` is the period in
 * which backups have failed, and is used to find their incomplete snapshots.
 */
export function recordRunFailure(
  { id, runId, nowMs }: FinishedRun,
  message: string,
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
    if (!isPermanent && failures < MAX_FAILURES) {
      const changeSet = new ChangeSet();
      changeSet.addChange({
        op: "put",
        kind: "volumeBackup",
        record: { ...before, run: { ...run, failures, message } },
      });
      return changeSet.finish(undefined);
    }
    const rest = withoutRun(before, runId, run.kind);
    // A restore that is refused at its first attempt has deleted nothing. The exception is a snapshot that davit did
    // not make, because that is detected only after the snapshot has been restored.
    const mayHaveDeletedData =
      run.mayDeletePrevious === true &&
      errorKind !== "data_changed" &&
      (failures > 1 || message.includes(FOREIGN_SNAPSHOT_MESSAGE));
    const finalMessage = mayHaveDeletedData ? `${message}. ${PREVIOUS_DATA_WARNING}` : message;
    const text = {
      message: finalMessage,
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

/** Returns the record without the finished run, and without the stored failure for this `kind` of run. */
function withoutRun(record: VolumeBackup, runId: BackupRun["id"], kind: BackupOperation): VolumeBackup {
  const { run, lastFailures: failuresByKind = {}, ...rest } = record;
  const { [kind]: _cleared, ...otherFailures } = failuresByKind;
  return {
    ...rest,
    ...(run === undefined || run.id === runId ? {} : { run }),
    ...(Object.keys(otherFailures).length === 0 ? {} : { lastFailures: otherFailures }),
  };
}

/** Saves the record and adds an event. Does nothing if the volume was removed meanwhile. */
function saveWithEvent(
  state: State,
  record: VolumeBackup,
  type: string,
  messageOf: (name: string) => string,
): CommandOutcome<void> {
  const volume = state.volume.get(record.id);
  if (volume === undefined) return unchanged(undefined);
  const changeSet = new ChangeSet();
  changeSet.addChange({ op: "put", kind: "volumeBackup", record });
  changeSet.addEvent(volumeEvent(volume, type, messageOf(volume.name)));
  return changeSet.finish(undefined);
}

export function volumeEvent({ id, name }: Volume, type: string, message: string): EventDraft {
  return { type, subject: { kind: "volume", id, name }, message };
}

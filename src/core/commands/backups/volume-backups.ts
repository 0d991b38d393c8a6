// Defines the commands that request a volume backup, verification or restore. A run is a stored record, so it survives
// a coordinator restart. `VolumeBackupController` executes runs. Pure.

import { checkSnapshotId } from "../../backups/choose-snapshot.ts";
import { checkLoginFits, loginOf, secretNamesOf } from "../../backups/login.ts";
import { putBackupRecord } from "../../backups/ownership.ts";
import { volumeProtectionOf } from "../../backups/protection/protection.ts";
import { backupRecordOf, repositoryOf, restoredBackupOf } from "../../backups/volume-backups.ts";
import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { dataNodesOf } from "../../facts/volumes/copies.ts";
import {
  checkDeletesOnlyCurrentData,
  checkNoOtherData,
  hasOnlyStaleOrReplicaData,
} from "../../facts/volumes/volume-replicas.ts";
import { checkNotPaused, restoreInProgressHint, transferOf } from "../../facts/volumes/volume-transfers.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Volume } from "../../model/records.ts";
import type { BackupSpec } from "../../model/services/service-spec.ts";
import { parseRepository, REPOSITORY_FORMS } from "../../model/volumes/backup-repository.ts";
import type {
  BackupLogin,
  BackupRun,
  BackupOperation,
  BackupSource,
  VolumeBackup,
} from "../../model/volumes/volume-backup.ts";
import { type State, volumeByName, type World } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandContext, type CommandOutcome, outcomeOf, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { endRestore } from "../volumes/end-restores.ts";
import { resolveDataSource, resolveImportTarget } from "../volumes/volume-transfers.ts";
import { abandonVolumeData } from "../volumes/volumes.ts";
import { invalidVariableOf, unclaimedVolume } from "./backup-sources.ts";

type BackupCommandInput = { readonly ref: string; readonly worldOf: (state: State) => World };

export type BackUpInput = BackupCommandInput &
  BackupLogin & {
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
export function backUpVolume(input: BackUpInput): Command<Volume> {
  const { ref, repository, node: nodeRef, force, worldOf } = input;
  return (state, context) => {
    const { volume, node } = resolveDataSource(state, { ref, node: nodeRef, worldOf }, "back up");
    const before = backupRecordOf(state, volume.id);
    const prefix = `cannot back up ${volume.name}`;
    if (hasOnlyStaleOrReplicaData(state, volume, node.id))
      throw new DavitError("conflict", `${prefix}: ${node.name} has only old data or the second copy`, {
        hint: `leave out --node. To save that copy: \`davit volume export ${volume.name} --node ${node.name}\``,
      });
    if (repository !== undefined && parseRepository(repository) === undefined)
      throw new DavitError("invalid_input", `${prefix}: '${repository}' is not a valid backup repository`, {
        hint: `write one of ${REPOSITORY_FORMS}`,
      });
    const named = parseRepository(repository ?? "");
    if (named?.kind === "node" && !state.node.values().some(({ name }) => name === named.node))
      throw new DavitError("not_found", `${prefix}: there is no node ${named.node}`, { hint: "see `davit node ls`" });
    if (repository !== undefined && volume.backup !== undefined && volume.backup.repository !== repository)
      throw new DavitError(
        "conflict",
        `${prefix}: its Compose file says that backups go to ${volume.backup.repository}`,
        {
          hint: "leave out --to, or change x-davit.backup and deploy",
        },
      );
    const place = repository ?? repositoryOf(volume, before);
    if (place === undefined)
      throw new DavitError("conflict", `${prefix}: it has no backup repository`, {
        hint:
          volumeProtectionOf(state, volume).plans.length === 0
            ? `name a repository: \`davit volume backup ${volume.name} --to NODE:/PATH\``
            : "to back it up with the whole cluster, run `davit backup`",
      });
    return requestRun(
      withRepository(volume, before, { ...input, repository: place }),
      volume,
      { kind: "backup", nodeId: node.id, ...(force === true ? { isForced: true } : {}) },
      context,
    );
  };
}

/** Records the repository and the login of a command. Without a new login, the same repository keeps its old one. */
function withRepository(volume: Volume, before: VolumeBackup, backup: BackupSpec): VolumeBackup {
  const prefix = `cannot back up ${volume.name}`;
  const [{ repository }, login] = [backup, loginOf(backup)];
  if (secretNamesOf(login).length === 0) {
    const { login: _ofOtherServer, ...rest } = before;
    return volume.backup !== undefined || repository === before.repository ? before : { ...rest, repository };
  }
  if (volume.backup !== undefined) {
    if (deepEqual(login, loginOf(volume.backup))) return before;
    throw new DavitError("conflict", `${prefix}: its Compose file sets the login for ${repository}`, {
      hint: "leave out --ssh-key and --secret-env, or change x-davit.backup and deploy",
    });
  }
  checkLoginFits(prefix, repository, login);
  const variable = invalidVariableOf(login);
  if (variable !== undefined)
    throw new DavitError("invalid_input", `${prefix}: '${variable}' is not a variable name`, {
      hint: "write VARIABLE=SECRET",
    });
  return { ...before, repository, login };
}

/** Requests a trial restore of the volume's own last backup, or of `chosen`. */
export function verifyBackup(
  { ref, worldOf }: BackupCommandInput,
  chosen?: Pick<BackupRun, "snapshot" | "source">,
): Command<Volume> {
  return (state, context) => {
    const { volume, node } = resolveDataSource(state, { ref, worldOf }, "try a restore of");
    const before = backupRecordOf(state, volume.id);
    if ((chosen ?? before.lastBackup) === undefined) checkHasOtherBackup(state, volume, before);
    return requestRun(before, volume, { kind: "verify", nodeId: node.id, ...chosen }, context);
  };
}

/** A backup that this coordinator has not made can be verified if it is in the volume's repository, whose login it has. */
function checkHasOtherBackup(state: State, volume: Volume, record: VolumeBackup): void {
  const backup = record.newerBackup ?? restoredBackupOf(record);
  const repository = repositoryOf(volume, record);
  if (backup !== undefined && backup.repository === repository) return;
  const reason =
    backup === undefined
      ? "it has no backup yet"
      : `its only backup is in ${backup.repository}, which is not set as its repository`;
  const to = repository === undefined ? ` --to ${backup?.repository ?? "NODE:/PATH"}` : "";
  const isOfCluster = (backup ?? repository) === undefined && volumeProtectionOf(state, volume).plans.length > 0;
  throw new DavitError("conflict", `cannot try a restore of ${volume.name}: ${reason}`, {
    hint: `make one: ${isOfCluster ? "`davit backup`" : `\`davit volume backup ${volume.name}${to}\``}`,
  });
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
    if (volumeByName(state, input.ref) !== undefined) return restoreVolume(input)(state, context);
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
    const outcome = restoreVolume({ ...input, node })(stateAfter(state, changes), context);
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
    checkSnapshotId(volume.name, snapshot);
    if (source === undefined && repositoryOf(withLastUsedBackupSettings(volume, before), before) === undefined)
      throw new DavitError("conflict", `${prefix}: davit knows no backups of it`, {
        hint: `if a repository has some, name it: \`davit volume restore ${volume.name} --from PLACE\``,
      });
    const node = nodeRef === undefined ? undefined : findByNameOrId("node", state.node.values(), nodeRef).id;
    const [primaryNodeId = "", ...otherNodeIds] = dataNodesOf(state.volumePin.get(volume.id));
    if (node === undefined && otherNodeIds.length === 0 && primaryNodeId !== "" && !input.isConnected(primaryNodeId))
      throw new DavitError(
        "unavailable",
        `${prefix}: ${state.node.get(primaryNodeId)?.name ?? "its node"} does not answer`,
        {
          hint: `restore it to another node: \`davit volume restore ${volume.name} --node NODE\``,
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
    hint: `after a restore, \`davit volume ls\` lists the old data as ${name}.replaced-ID, and \`davit volume use\` brings it back`,
  });
}

/** Returns the state without the volume's move if the source node does not answer. A restore first ends such a move. */
function withoutBrokenMove(state: State, { id }: Volume, { isConnected }: Pick<RestoreInput, "isConnected">): State {
  const transfer = transferOf(state, id);
  if (transfer?.from === undefined || isConnected(transfer.from)) return state;
  return stateAfter(state, [{ op: "delete", kind: "volumeTransfer", id: transfer.id }]);
}

/** Marks the volume's data on all other nodes as stale. Returns the changes, the events and the resulting state. */
export function abandonDataOnOtherNodes(
  state: State,
  { id }: Volume,
  node: NodeId,
  { isConnected }: Pick<RestoreInput, "isConnected">,
  context: CommandContext,
): Pick<CommandOutcome<unknown>, "changes" | "events"> & { readonly state: State } {
  if (dataNodesOf(state.volumePin.get(id)).every((nodeId) => nodeId === node))
    return { state, changes: [], events: [] };
  const { changes, events } = abandonVolumeData({ ref: id, node, isConnected, verb: "restore" })(state, context);
  return { state: stateAfter(state, changes), changes, events };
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
            : `wait until it finishes: \`davit volume inspect ${volume.name}\``,
      });
  }
  const overtakesBackup = activeRun?.kind === "backup" && run.snapshot === "latest" && run.source === undefined;
  const latest = overtakesBackup ? (before.newerBackup ?? before.lastBackup) : undefined;
  const request = {
    id: newId<"backupRun">(),
    requestedAtMs: nowMs,
    ...(latest && { latestAtRequest: latest.snapshot }),
  };
  const record: VolumeBackup = { ...before, run: { ...request, ...run } };
  return outcomeOf(volume, [putBackupRecord(record)]);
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

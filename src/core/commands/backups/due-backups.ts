// Starts scheduled volume backups when they are due, and decides whether a run (a backup, verification or restore) can
// proceed now. A run and the schedule's next time are saved in one transaction. If several scheduled times were missed,
// only one run is started. Pure.

import { withNamedRepository } from "../../backups/login.ts";
import { putBackupRecord } from "../../backups/ownership.ts";
import { withoutExpiredFailure, backupRecordOf, repositoryOf } from "../../backups/volume-backups.ts";
import type { IdSource, NodeId } from "../../base/ids.ts";
import { isRehearsal, rebuildOf, REHEARSAL_REASON } from "../../facts/cluster/rebuild.ts";
import { volumeBlockReason } from "../../facts/volumes/blocked-volumes.ts";
import { dataNodesOf, isDataMissing, nodesWith } from "../../facts/volumes/copies.ts";
import { hasOnlyStaleOrReplicaData } from "../../facts/volumes/volume-replicas.ts";
import { transferOf, uncopyableReason } from "../../facts/volumes/volume-transfers.ts";
import { isOutdated } from "../../model/features.ts";
import type { Node, Volume } from "../../model/records.ts";
import type { JobSchedule, NextRunTime } from "../../model/services/job.ts";
import { type BackupRepository, parseRepository } from "../../model/volumes/backup-repository.ts";
import type { BackupRun, NextScheduledRun, VolumeBackup } from "../../model/volumes/volume-backup.ts";
import type { State, World } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { eventOf, type Update } from "../base/command.ts";
import { mustWaitForTransfer } from "../volumes/transfer-stages.ts";
import { withLastUsedBackupSettings } from "./volume-backups.ts";

/** A scheduled run that has waited this long is reported as overdue. */
const OVERDUE_MS = 3_600_000;
/**
 * If a stored due time exceeds the schedule's next time by more than this, the clock must have been wrong when the
 * stored time was computed.
 */
const CLOCK_ERROR_THRESHOLD_MS = 86_400_000;

export type DueBackupsInput = {
  readonly worldOf: (state: State) => World;
  readonly nowMs: number;
  readonly nextRunTime: NextRunTime;
  readonly newId: IdSource;
};

/**
 * Returns the next due time, or 0 if a schedule has not been evaluated yet. Due times in the past are ignored, because
 * those runs cannot start until the volume's active run has finished. A volume with `perReplica` is skipped. It has no
 * data, and is only the template for the volumes of a service's replicas.
 */
export function nextDueMs({ volume, volumeBackup, cluster }: State, nowMs: number): number {
  let nextMs = Infinity;
  if (isRehearsal({ cluster })) return nextMs;
  for (const { id, backup, perReplica } of volume.values()) {
    if (backup?.schedule === undefined || perReplica === true) continue;
    const due = volumeBackup.get(id)?.nextRuns;
    if (due?.backup === undefined) return 0;
    for (const atMs of [due.backup.atMs, due.verify?.atMs])
      if (atMs !== undefined && atMs > nowMs) nextMs = Math.min(nextMs, atMs);
  }
  return nextMs;
}

/** Starts due runs, reports overdue ones, and deletes the backup records of removed volumes. */
export function startDueBackups(input: DueBackupsInput): Update {
  return (state) => {
    const changeSet = new ChangeSet();
    for (const id of state.volumeBackup.keys())
      if (!state.volume.has(id)) changeSet.addChange({ op: "delete", kind: "volumeBackup", id });
    for (const volume of state.volume.values()) {
      // Skip the template of per-replica volumes: the individual volumes hold the data.
      if (volume.perReplica === true || isHeldByRebuild(state, volume)) continue;
      const before = backupRecordOf(state, volume.id);
      const next = markIfOverdue(
        input,
        state,
        advanceSchedules(input, volume, withoutExpiredFailure(before, input.nowMs)),
      );
      if (next === before) continue;
      changeSet.addChange(putBackupRecord(next));
      if (next.run?.wasReportedOverdue === true && before.run?.wasReportedOverdue !== true)
        changeSet.addEvent(
          eventOf(
            "volume.backup_overdue",
            volume,
            `the backup of volume ${volume.name} has been waiting for more than an hour`,
          ),
        );
    }
    return changeSet.finish(undefined);
  };
}

function isHeldByRebuild(state: State, { name }: Volume): boolean {
  return (
    isRehearsal(state) ||
    rebuildOf(state)?.items.some((item) => item.source === name && item.state === "pending") === true
  );
}

/**
 * Advances the due times and starts a run if one is due. A verification needs an earlier backup. Returns the same
 * record if nothing has changed.
 */
function advanceSchedules(
  { nowMs, nextRunTime, newId }: DueBackupsInput,
  { backup }: Volume,
  before: VolumeBackup,
): VolumeBackup {
  const schedules = { backup: backup?.schedule, verify: backup?.verify };
  let record = before;
  for (const kind of ["backup", "verify"] as const) {
    const due = record.nextRuns?.[kind];
    const next = nextDue(schedules[kind], due, nowMs, nextRunTime);
    if (next === due) continue;
    // An active run continues, and a run that has become due meanwhile starts after it.
    const isDue = due !== undefined && due.schedule === next?.schedule && (due.atMs ?? Infinity) <= nowMs;
    if (isDue && record.run !== undefined) continue;
    const { [kind]: _before, ...otherDueTimes } = record.nextRuns ?? {};
    const { nextRuns: _nextRuns, ...rest } = record;
    const dueTimes = next === undefined ? otherDueTimes : { ...otherDueTimes, [kind]: next };
    record = { ...rest, ...(Object.keys(dueTimes).length === 0 ? {} : { nextRuns: dueTimes }) };
    if (isDue && (kind === "backup" || record.lastBackup !== undefined))
      record = { ...record, run: { id: newId(), kind, requestedAtMs: nowMs, isScheduled: true } };
  }
  return record;
}

/**
 * Returns a schedule's next run. The stored next run is returned unchanged while its time is still in
 * the future. If the schedule has changed, the next run is computed from the current time.
 */
export function nextDue(
  schedule: JobSchedule | undefined,
  storedNextRun: NextScheduledRun | undefined,
  nowMs: number,
  nextRunTime: NextRunTime,
): NextScheduledRun | undefined {
  if (schedule === undefined) return undefined;
  const key = `${schedule.cron} ${schedule.timezone}`;
  const atMs = nextRunTime(schedule, nowMs);
  if (storedNextRun?.schedule === key) {
    if (storedNextRun.atMs === undefined && atMs === undefined) return storedNextRun;
    const isInFuture = storedNextRun.atMs !== undefined && storedNextRun.atMs > nowMs;
    if (isInFuture && !(atMs !== undefined && storedNextRun.atMs - atMs > CLOCK_ERROR_THRESHOLD_MS))
      return storedNextRun;
  }
  return { schedule: key, ...(atMs === undefined ? {} : { atMs }) };
}

function markIfOverdue({ worldOf, nowMs }: DueBackupsInput, state: State, record: VolumeBackup): VolumeBackup {
  const { run } = record;
  if (run?.isScheduled !== true || run.wasReportedOverdue === true || nowMs - run.requestedAtMs < OVERDUE_MS)
    return record;
  if (backupReadiness(worldOf(state), record, run).kind !== "wait") return record;
  return { ...record, run: { ...run, wasReportedOverdue: true } };
}

/** Whether a backup run can proceed now, must wait, or must fail. */
export type BackupReadiness =
  | {
      readonly kind: "proceed";
      readonly volume: Volume;
      readonly node: Node;
      readonly repository: BackupRepository;
      /** Set if the repository is on a node. */
      readonly repositoryNode?: Node;
    }
  | { readonly kind: "wait"; readonly reason: string }
  /** The run is impossible, and waiting would not help. */
  | { readonly kind: "fail"; readonly reason: string };

export function backupReadiness(world: World, record: VolumeBackup, run: BackupRun): BackupReadiness {
  const { state } = world;
  const volume = state.volume.get(record.id);
  if (volume === undefined) return fail("the volume was removed");
  if (run.kind === "backup" && isRehearsal(state)) return fail(REHEARSAL_REASON);
  const uncopyable = uncopyableReason(volume);
  if (uncopyable !== undefined) return fail(`davit cannot copy the data: ${uncopyable}`);
  const pin = state.volumePin.get(record.id);
  const nodeIds = dataNodesOf(pin);
  if (run.replacedNodeId !== undefined && !nodeIds.some((id) => id === run.replacedNodeId || id === run.nodeId))
    return fail("the volume has changed to another node since the restore was requested");
  // A move or a promotion can supersede the data on the run's node while the run waits.
  const isSuperseded =
    run.kind !== "restore" && run.nodeId !== undefined && hasOnlyStaleOrReplicaData(state, volume, run.nodeId);
  const [nodeId, ...otherNodeIds] = run.nodeId === undefined || isSuperseded ? nodeIds : [run.nodeId];
  if (nodeId === undefined) return fail("no node has its data yet");
  if (otherNodeIds.length > 0) return fail(`it has separate data on each of ${nodeIds.length} nodes`);
  // A backup waits while it is unclear which node has the newest data, because
  // backups of outdated data could push good ones out of the repository.
  const blockReason = volumeBlockReason(state, volume);
  if (blockReason !== undefined && run.kind === "backup")
    return { kind: "wait", reason: `${blockReason.reason} (\`davit status\` says what to do)` };
  const transferReason = "a transfer of its data is in progress";
  if (mustWaitForTransfer(world, record.id, [nodeId])) return { kind: "wait", reason: transferReason };
  // A restore cannot run during a transfer. If it waited as long as the transfer, it would block the scheduled backups.
  if (run.kind === "restore" && transferOf(state, record.id) !== undefined) return fail(transferReason);
  if (run.kind === "backup" && isDataMissing(pin))
    return fail("its data is gone from its node: `davit status` shows how to get it back");
  const readiness =
    run.kind === "backup" || run.source === undefined
      ? repositoryReadiness(world, record, nodeId, run.kind === "backup" ? "write" : "read")
      : configuredRepositoryReadiness(world, record, nodeId, { ...volume, backup: run.source });
  // Fail instead of waiting for an agent upgrade, because a waiting run would block the scheduled backups.
  const outdatedNode = readiness.kind === "proceed" ? outdatedNodeOf(state, readiness) : undefined;
  return outdatedNode === undefined
    ? readiness
    : fail(`the agent of ${outdatedNode.name} is too old for this: run \`davit upgrade\``);
}

/** Returns the volume's node or the repository's node if its agent is too old to run backup operations. */
export function outdatedNodeOf(
  { nodeStatus }: State,
  { node, repositoryNode }: { readonly node: Node; readonly repositoryNode?: Node | undefined },
): Node | undefined {
  return [node, repositoryNode ?? node].find(({ id }) => isOutdated(nodeStatus.get(id)));
}

/** Decides whether a node can access a volume's backup repository now. */
export function repositoryReadiness(
  world: World,
  record: VolumeBackup,
  nodeId: NodeId,
  access: "read" | "write",
): BackupReadiness {
  const volume = world.state.volume.get(record.id);
  if (volume === undefined) return fail("the volume was removed");
  if (access === "write") return configuredRepositoryReadiness(world, record, nodeId, volume);
  const readinessResults = readableRepositoryCandidates(world, record, nodeId, volume).map(
    ({ readiness }) => readiness,
  );
  const firstOfKind = (kind: BackupReadiness["kind"]): BackupReadiness | undefined =>
    readinessResults.find((readiness) => readiness.kind === kind);
  return (
    firstOfKind("proceed") ??
    firstOfKind("wait") ??
    configuredRepositoryReadiness(world, record, nodeId, withLastUsedBackupSettings(volume, record))
  );
}

/**
 * Returns the repositories that may hold a volume's backups, each with whether it can be read now. If the Compose file
 * has changed the repository, there are two: first the one that received the last backup, then the new one, because the
 * user may have moved the backups there.
 */
export function readableRepositoryCandidates(
  world: World,
  record: VolumeBackup,
  nodeId: NodeId,
  volume: Volume,
): readonly { readonly name: string; readonly readiness: BackupReadiness }[] {
  const configured = withLastUsedBackupSettings(volume, record);
  const name = repositoryOf(configured, record) ?? "";
  const current = { name, readiness: configuredRepositoryReadiness(world, record, nodeId, configured) };
  const { usedSettings, newerBackup } = record;
  if (usedSettings === undefined || usedSettings.repository === name || newerBackup?.repository === name)
    return [current];
  const readiness = configuredRepositoryReadiness(world, record, nodeId, { ...volume, backup: usedSettings });
  return [{ name: `${usedSettings.repository} (has the last backup)`, readiness }, current];
}

function configuredRepositoryReadiness(
  world: World,
  record: VolumeBackup,
  nodeId: NodeId,
  volume: Volume,
): BackupReadiness {
  const reachability = checkRepositoryReachable(world, nodeId, repositoryOf(volume, record));
  return reachability.kind === "proceed"
    ? { ...reachability, volume: withNamedRepository(volume, record) }
    : reachability;
}

/** Decides whether a node can reach a repository now. */
export function checkRepositoryReachable(
  { state, presence }: World,
  nodeId: NodeId,
  repositoryText: string | undefined,
): Omit<Extract<BackupReadiness, { kind: "proceed" }>, "volume"> | Exclude<BackupReadiness, { kind: "proceed" }> {
  const node = state.node.get(nodeId);
  if (node === undefined) return fail("the node with its data was removed");
  const repository = repositoryText === undefined ? undefined : parseRepository(repositoryText);
  if (repository === undefined) return fail("it has no backup repository");
  const isDisconnected = (candidate: Node): boolean => presence.get(candidate.id) !== "ready";
  if (isDisconnected(node)) return { kind: "wait", reason: `${node.name} does not answer` };
  if (repository.kind !== "node") return { kind: "proceed", node, repository };
  const repositoryNode = [...state.node.values()].find(({ name }) => name === repository.node);
  if (repositoryNode === undefined) return fail(`there is no node ${repository.node}, where its backups are`);
  if (isDisconnected(repositoryNode))
    return { kind: "wait", reason: `${repositoryNode.name}, which has its backups, does not answer` };
  return { kind: "proceed", node, repository, repositoryNode };
}

/** Chooses a connected node for reading a volume's backups: the node with its data, or else one of the main site. */
export function chooseReaderNode({ state, presence }: World, id: VolumeBackup["id"] | undefined): Node | undefined {
  const nodeIds = nodesWith(state.volumePin.get(id ?? ""), "current");
  const readyNodes = [...state.node.values()].filter((node) => presence.get(node.id) === "ready");
  return readyNodes.find((node) => nodeIds.includes(node.id)) ?? readyNodes.find(({ edge }) => edge === undefined);
}

function fail(reason: string): Extract<BackupReadiness, { kind: "fail" }> {
  return { kind: "fail", reason };
}

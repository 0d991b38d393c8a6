// Promotes a volume replica (a standby copy on a second node) when the node with the primary data is lost, so that
// services start from the replica. This happens on request, or automatically if the replica is recent enough. The data
// on the lost node remains as stale data and is never reused automatically. Pure.

import { type KnownBackup, volumeProtectionOf } from "../../backups/protection/protection.ts";
import { type Danger, DavitError } from "../../base/errors.ts";
import type { NodeId, VolumeId } from "../../base/ids.ts";
import { confinedPatternsOf } from "../../facts/access/confined-stacks.ts";
import { isLost, nodeName } from "../../facts/nodes/nodes.ts";
import { formatRoundedDuration } from "../../facts/services/rollouts.ts";
import { hasReleasedResources, taskReplacementDelayMs } from "../../facts/services/tasks.ts";
import { checkNotBlocked, volumeBlockReason } from "../../facts/volumes/blocked-volumes.ts";
import { copiesWith, copyOn, isDataMissing, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import {
  hasEarlierData,
  volumeReplicaOf,
  primaryNodeOf,
  replicationLagMs,
  oldDataNodesOf,
} from "../../facts/volumes/volume-replicas.ts";
import { mountedTogether } from "../../facts/volumes/volume-users.ts";
import type { Volume } from "../../model/records.ts";
import { matchesStack } from "../../model/services/stack-name.ts";
import type { VolumePin } from "../../model/volumes/volume-pin.ts";
import { DEFAULT_REPLICA_SYNC_INTERVAL_MS, type VolumeReplica } from "../../model/volumes/volume-replica.ts";
import type { State, World } from "../../model/world.ts";
import { targetNodeProblem } from "../../place/volume-move.ts";
import { putPin, withFields } from "../../volumes/copy-list.ts";
import { unfinishedSyncAdvice } from "../../volumes/data-advice.ts";
import { makeCurrent } from "../../volumes/make-current.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, type CommandOutcome, eventOf, unchanged, type Update } from "../base/command.ts";
import { endRestore } from "./end-restores.ts";
import { resolveDataVolume } from "./per-replica-volumes.ts";
import { stopTasksOnOtherNodes } from "./volumes.ts";

/**
 * How long the primary node must be unresponsive before its replica is promoted automatically. A host that is only
 * rebooting returns within this time, with all of its data.
 */
const AUTO_PROMOTE_DELAY_MS = 300_000;
/** Without `auto_promote`, a copy is outdated if this many syncs are missing. One may be under way, and may take long. */
const MAX_MISSED_SYNCS = 3;

/**
 * Promotes the replica on request. Throws `conflict` if there is no complete replica, or if the primary data is still
 * available. Throws `unavailable` if the replica cannot be used now. `isDataReportedMissing` means that the primary node has
 * just reported that its data is missing.
 */
export function promoteVolumeReplica(
  ref: string,
  worldOf: (state: State) => World,
  isDataReportedMissing = false,
): Command<Volume> {
  return (state, { nowMs }) => {
    const volume = resolveDataVolume(state, ref, "promote the copy of");
    const prefix = `cannot promote the copy of ${volume.name}`;
    checkNotBlocked(state, volume, prefix);
    const replica = volumeReplicaOf(state, volume.id);
    const firstCopyNote =
      replica === undefined ? "" : `. ${unfinishedSyncAdvice(volume.name, nodeName(state, replica.nodeId))}`;
    const world = worldOf(state);
    const availableNodeId = isDataReportedMissing ? undefined : nodeWithAvailableData(world, volume);
    if (replica?.snapshotAtMs === undefined && availableNodeId !== undefined)
      throw new DavitError(
        "conflict",
        `${prefix}: there is no complete copy, and its data is on ${nodeName(state, availableNodeId)}, which answers`,
        { hint: "a promotion is only for lost data. `davit status` shows whether any is lost" },
      );
    if (replica?.snapshotAtMs === undefined)
      throw new DavitError("conflict", `${prefix}: there is no complete copy`, {
        hint: `wait for the volume's node, ${oldCopyHint(state, volume)}or restore a backup if there is one: \`davit volume restore ${volume.name} --node NODE\`. \`davit volume forget ${volume.name}\` starts its services with an empty volume${firstCopyNote}`,
      });
    const primaryNodeId = primaryNodeOf(state, replica);
    const isPrimaryDataMissing = isDataReportedMissing || isDataMissing(pinOf(state, volume.id));
    if (primaryNodeId !== undefined && world.presence.get(primaryNodeId) === "ready" && !isPrimaryDataMissing)
      throw new DavitError("conflict", `${prefix}: ${nodeName(state, primaryNodeId)} answers, and has newer data`, {
        hint:
          world.presence.get(replica.nodeId) === "ready"
            ? `to use the other node: \`davit volume move ${volume.name} ${nodeName(state, replica.nodeId)}\``
            : `nothing needs to be promoted: ${nodeName(state, replica.nodeId)}, which does not answer, has only the second copy`,
      });
    // The services may mount a second volume whose data is on another node. The promotion is allowed anyway, or the
    // user's only option would be an empty volume. The user can move both volumes to one node afterwards.
    const blocker = promotionBlocker(world, replica, nowMs, mountedTogether(state, volume));
    if (blocker !== undefined)
      throw new DavitError("unavailable", `${prefix}: ${blocker}`, {
        hint: "see `davit node ls`. If a constraint excludes that node, deploy the stack without it, and promote the copy then",
      });
    const dangers = [
      ...outdatedCopyDangers(state, volume, replica, nowMs),
      ...(isPrimaryDataMissing ? intactVolumeDangers(world, volume, replica) : []),
    ];
    return { ...promote(state, replica, nowMs), result: volume, dangers };
  };
}

function outdatedCopyDangers(state: State, volume: Volume, replica: VolumeReplica, nowMs: number): readonly Danger[] {
  const { everyMs = 0, promoteMs } = volume.copy ?? {};
  const maxLagMs = promoteMs ?? MAX_MISSED_SYNCS * Math.max(everyMs, DEFAULT_REPLICA_SYNC_INTERVAL_MS);
  // Without the time of the node's loss, a copy may be old only because nothing has been written since.
  const isLagKnown = state.nodeStatus.get(primaryNodeOf(state, replica) ?? "")?.lastSeenAtMs !== undefined;
  const isBehind = isLagKnown && (replicationLagMs(state, replica, nowMs) ?? 0) > maxLagMs;
  const flaw =
    findFlaw(state, replica) ?? (isBehind && `lacks the writes of more than ${formatRoundedDuration(maxLagMs)}`);
  if (flaw === false) return [];
  const message = `the copy of ${volume.name} on ${nodeName(state, replica.nodeId)} ${flaw}`;
  const hint = `wait for the volume's node, ${oldCopyHint(state, volume)}or look for a better backup: \`davit volume snapshots ${volume.name}\``;
  return [{ kind: "outdated_copy", subject: volume.name, message, hint }];
}

/** If only one volume was deleted from a node that answers, the others have newer data there. */
function intactVolumeDangers({ state, presence }: World, volume: Volume, replica: VolumeReplica): readonly Danger[] {
  const nodeId = primaryNodeOf(state, replica);
  if (nodeId === undefined || presence.get(nodeId) !== "ready") return [];
  return replica.volumeIds
    .filter((id) => id !== volume.id && !isDataMissing(pinOf(state, id)))
    .flatMap((id) => state.volume.get(id) ?? [])
    .map(({ name }) => ({
      kind: "other_volumes_go_back",
      subject: name,
      message: `${name} would go back to its second copy too, because a service mounts both`,
      hint: `its newer data stays as old data. To bring that back afterwards: \`davit volume export ${name} --node ${nodeName(state, nodeId)} > old.tar\`, then \`davit volume import ${name} < old.tar\``,
    }));
}

function oldCopyHint(state: State, volume: Volume): string {
  const nodes = oldDataNodesOf(state, volume).map((id) => nodeName(state, id));
  if (nodes.length === 0) return "";
  const node = nodes.length === 1 ? nodes.join() : "NODE (`davit volume ls` shows their ages and sizes)";
  return `use old data: \`davit volume use ${volume.name} --node ${node}\`, `;
}

/** Returns the node with the volume's data, unless that node does not answer, or the data is gone or was given up. */
function nodeWithAvailableData({ state, presence }: World, { id }: Volume): NodeId | undefined {
  const pin = pinOf(state, id);
  const nodeIds = nodesWith(pin, "current");
  const isAvailable =
    !isDataMissing(pin) && !pin.wasResetToEmpty && nodeIds.every((node) => presence.get(node) === "ready");
  return isAvailable ? nodeIds[0] : undefined;
}

/**
 * Returns why the replica cannot be promoted now, or undefined. `stagedAtMs` is set while newly synced data is being
 * swapped in. The volumes in `ignoredVolumeIds` do not have to be on the replica's node.
 */
function promotionBlocker(
  world: World,
  { nodeId, volumeIds, stagedAtMs }: VolumeReplica,
  nowMs: number,
  ignoredVolumeIds: readonly VolumeId[] = [],
): string | undefined {
  const name = nodeName(world.state, nodeId);
  if (world.presence.get(nodeId) !== "ready") return `${name} does not answer`;
  const volumeBlocker = volumeIds
    .flatMap((id) => world.state.volume.get(id) ?? [])
    .map((volume) => volumeBlockReason(world.state, volume))
    .find(Boolean);
  if (volumeBlocker !== undefined) return volumeBlocker.reason;
  if (stagedAtMs !== undefined) return `it is being replaced by a newer copy on ${name}: try again in a moment`;
  return targetNodeProblem(world, nowMs, [...new Set([...volumeIds, ...ignoredVolumeIds])], nodeId);
}

/**
 * Promotes the replica if automatic promotion is enabled, the primary node has been lost for long enough, and the
 * replica's lag is within the limit.
 */
export function autoPromote(id: VolumeReplica["id"], worldOf: (state: State) => World, nowMs: number): Update {
  return (state) => {
    const replica = state.volumeReplica.get(id);
    return replica !== undefined && shouldAutoPromote(worldOf(state), replica, nowMs)
      ? promote(state, replica, nowMs)
      : unchanged(undefined);
  };
}

/**
 * Whether the replica should be promoted automatically now. The volume setting `copy.promoteMs` is the largest
 * replication lag at which that is allowed.
 */
export function shouldAutoPromote(world: World, replica: VolumeReplica, nowMs: number): boolean {
  const { state, failoverSuspended } = world;
  const volumes = replica.volumeIds.flatMap((id) => state.volume.get(id) ?? []);
  const maxLagsMs = volumes.flatMap(({ copy, stack, configuredByStack }) =>
    copy?.promoteMs !== undefined && mayPromoteAll(state, stack ?? configuredByStack, volumes) ? copy.promoteMs : [],
  );
  const primaryNodeId = primaryNodeOf(state, replica);
  const node = state.node.get(primaryNodeId ?? "");
  const replicaLagMs = replicationLagMs(state, replica, nowMs);
  if (maxLagsMs.length === 0 || node === undefined || replicaLagMs === undefined || failoverSuspended) return false;
  if (!isLost(world, node.id) || replicaLagMs > Math.min(...maxLagsMs) || findFlaw(state, replica) !== undefined)
    return false;
  const isPresumedDead =
    node.confirmedDeadAtMs !== undefined ||
    world.unresponsiveMs(node.id) >= autoPromoteDelayMs(world, replica, node.id);
  return isPresumedDead && promotionBlocker(world, replica, nowMs) === undefined;
}

/** Says why the replica is a poor choice even if it is recent. */
function findFlaw(state: State, replica: VolumeReplica): string | undefined {
  const { volumeIds, nodeId, snapshotAtMs = 0 } = replica;
  const pins = volumeIds.flatMap((id) => state.volumePin.get(id) ?? []);
  const newerOldCopy = pins
    .flatMap((pin) => copiesWith(pin, "inactive"))
    .find((copy) => copy.nodeId !== nodeId && !copy.isEmpty && (copy.usedAtMs ?? 0) > snapshotAtMs);
  if (hasEarlierData(replica)) return "is from before the last import or restore, so it has none of that data";
  if (pins.every((pin) => copyOn(pin, nodeId, "inactive")?.isEmpty)) return "is EMPTY";
  return newerOldCopy && `is older than the old data on ${nodeName(state, newerOldCopy.nodeId)}`;
}

/**
 * Whether this stack's `auto_promote` setting may promote all of `volumes`. Volumes that are mounted together are
 * promoted together, and a promotion gives up their newest writes. If a confined token controls this stack, the setting
 * must not give up the writes of a stack outside the token's scope.
 */
function mayPromoteAll(state: State, stack: string | undefined, volumes: readonly Volume[]): boolean {
  return confinedPatternsOf(state, stack).every((pattern) =>
    volumes.every((volume) => volume.stack === undefined || matchesStack(pattern, volume.stack)),
  );
}

/** Returns the default delay, or a longer delay if a task's lease lets the task write to the primary data longer. */
function autoPromoteDelayMs(world: World, { volumeIds }: VolumeReplica, primaryNodeId: NodeId): number {
  const { state } = world;
  const names = new Set(volumeIds.map((id) => state.volume.get(id)?.name));
  const writers = [...state.task.values()].filter(
    (task) =>
      task.nodeId === primaryNodeId &&
      task.volumes.some((name) => names.has(name)) &&
      !hasReleasedResources(state, task),
  );
  return Math.max(AUTO_PROMOTE_DELAY_MS, ...writers.map((task) => taskReplacementDelayMs(world, task)));
}

/**
 * Reassigns the volumes to the replica's node, marks their data on the previous nodes as stale, and stops their tasks
 * there.
 */
function promote(state: State, replica: VolumeReplica, nowMs: number): CommandOutcome<void> {
  const { id, volumeIds, nodeId } = replica;
  const changeSet = new ChangeSet();
  changeSet.addChange({ op: "delete", kind: "volumeReplica", id });
  // The age counts until now, because the tasks of a node that is only cut off have kept writing.
  const ageMs = Math.max(0, nowMs - (replica.snapshotAtMs ?? nowMs));
  const ageText = formatRoundedDuration(Math.round(ageMs / 1_000) * 1_000);
  for (const volumeId of volumeIds) {
    const volume = state.volume.get(volumeId);
    const pin = state.volumePin.get(volumeId);
    if (volume === undefined || pin === undefined) continue;
    const lostNodeIds = nodesWith(pin, "current");
    const next = makeCurrent(pin, [nodeId], {
      kind: "promoted",
      generation: `${nodeId}-${nowMs}`,
      sinceMs: replica.snapshotAtMs,
    });
    // Keep the flag if the volume was reset to empty before this replica was made: the replica lacks the old data too.
    const wasResetToEmpty =
      pin.wasResetToEmpty === true && lostNodeIds.length > 0 && replica.isSourceAbandoned !== true;
    const skippedBackup = backupNewerThan(replica, volumeProtectionOf(state, volume).last, nowMs);
    changeSet.addChange(putPin(withFields(next, { skippedBackup, wasResetToEmpty })));
    endRestore(state, changeSet, volume);
    stopTasksOnOtherNodes(state, changeSet, volume, nodeId, nowMs);
    const { name } = volume;
    const lostNodeNames = lostNodeIds.map((lostNodeId) => nodeName(state, lostNodeId)).join(", ");
    const message = `volume ${name} continues from its copy on ${nodeName(state, nodeId)}, which is ${ageText} old: data written since is ${isDataMissing(pin) ? "lost" : `only on ${lostNodeNames}`}${skippedBackup ? ", unless it is in the last backup, which is newer than the copy" : ""}`;
    changeSet.addEvent(eventOf("volume.promoted", { id: volumeId, name }, message));
  }
  return changeSet.finish(undefined);
}

function backupNewerThan(
  { snapshotAtMs = 0 }: VolumeReplica,
  backup: KnownBackup | undefined,
  promotedAtMs: number,
): VolumePin["skippedBackup"] {
  if (backup === undefined || backup.atMs <= snapshotAtMs) return undefined;
  return { snapshot: backup.snapshot, newerByMs: backup.atMs - snapshotAtMs, promotedAtMs };
}

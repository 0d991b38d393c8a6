// Defines the commands that transfer volume data to a node: moves from another node, and imports from a user. A
// transfer is a stored record, so it survives a coordinator restart. A transfer without `from` is an import. The flag
// `isLocked` keeps the volumes' services stopped. `VolumeTransferController` copies the data. A volume's pin is the
// record of which nodes hold its data. Pure.

import { sidecarsByMainId } from "../../facts/sidecars.ts";
import { dataNodesOf, isGlobalService } from "../../facts/tied-nodes.ts";
import { checkNotBlocked } from "../../facts/blocked-volumes.ts";
import { movedFromNodesOf, OLD_COPY_REASON, staleDataNodesOf, volumeReplicaOf } from "../../facts/volume-replicas.ts";
import { canMountTogether } from "../../facts/per-replica-volumes.ts";
import {
  checkNoRestore,
  jobsDelayingTransfer,
  tasksUsingTransfer,
  transferInProgressError,
  transferOf,
  uncopyableReason,
  upgradeWaitReason,
} from "../../facts/volume-transfers.ts";
import { hasUnfinishedMove } from "../../facts/staging-volumes.ts";
import { DavitError } from "../../model/errors.ts";
import { nextLineage } from "../../model/data-history.ts";
import { idSourceFrom, type NodeId, type VolumeId } from "../../model/ids.ts";
import type { Change, EventDraft, Node, Service, Volume } from "../../model/records.ts";
import type { VolumePin } from "../../model/volume-pin.ts";
import type { UnfinishedMove, VolumeTransfer } from "../../model/volume-transfer.ts";
import type { State, World } from "../../model/world.ts";
import { FIRST_PROTOCOL_WITH_VOLUME_OPERATIONS } from "../../protocol/agent-features.ts";
import { bestNodeFor, targetNodeProblem } from "../../place/volume-move.ts";
import { type Command, type CommandOutcome, unchanged } from "../command.ts";
import { recordReplacedData } from "./replaced-data.ts";
import { addUnfinishedMove } from "./unfinished-moves.ts";
import {
  isMountedByGlobalService,
  isMountedOnlyGlobally,
  isSharedWithGlobalService,
  mountsVolume,
} from "./volume-users.ts";
import { ChangeSet } from "../change-set.ts";
import { backupChangesAfterTransfer } from "./backup-ownership.ts";
import { putPin, repin } from "./node-data.ts";
import { resolveDataVolume } from "./per-replica-volumes.ts";
import { findByNameOrId } from "../resolve.ts";
import { removeStaleData, switchData } from "./volumes.ts";
import {
  checkNoPendingDeletion,
  nodeName,
  volumeExists,
  FIRST_PROTOCOL_WITH_HOST_COMMANDS,
} from "./volume-deletions.ts";

type WorldOf = (state: State) => World;

export type MoveInput = {
  readonly ref: string;
  /** The target node. If absent, the best node is chosen. */
  readonly node?: string | undefined;
  /** Nodes that may not be chosen, each with the reason. */
  readonly unsuitableNodes?: ReadonlyMap<NodeId, string>;
  readonly worldOf: WorldOf;
};

/**
 * Starts moving a volume, together with the other volumes that its services mount. If a move is in progress and the
 * target is the node that currently has the data, that move is cancelled. Throws `conflict` if the volume cannot move,
 * and `unavailable` if a node is disconnected.
 */
export function moveVolume({ ref, node, unsuitableNodes, worldOf }: MoveInput): Command<Volume> {
  return (state, { nowMs, newId }) => {
    const volume = resolveDataVolume(state, ref, "move volume");
    const existing = transferOf(state, volume.id);
    if (node === undefined && existing?.from !== undefined) return unchanged(volume);
    const prefix = `cannot move volume ${volume.name}${node === undefined ? "" : ` to ${node}`}`;
    const sourceNode = dataNodeOf(state, volume, prefix);
    const world = worldOf(state);
    const volumes = volumeGroupOf(state, volume, sourceNode.id);
    if (existing === undefined) for (const item of volumes) checkOnOneNode(state, item, sourceNode, prefix);
    const targetNode =
      node === undefined
        ? chooseTargetNode(world, nowMs, volumes, sourceNode, prefix, unsuitableNodes)
        : findByNameOrId("node", state.node.values(), node);
    if (existing !== undefined && sourceNode.id === targetNode.id && existing.from !== undefined)
      return { ...cancelMove(world, existing, sourceNode), result: volume };
    if (existing?.to === targetNode.id || (existing === undefined && sourceNode.id === targetNode.id))
      return unchanged(volume);
    if (existing !== undefined)
      throw new DavitError("conflict", `${prefix}: a transfer of its data is in progress`, {
        hint: `see davit volume ls; to cancel a move, run davit volume move ${volume.name} ${sourceNode.name}`,
      });
    for (const item of volumes)
      checkCopyable(item, item === volume ? prefix : `${prefix}: ${item.name} must move with it`);
    for (const item of volumes) checkMovable(state, item, prefix);
    for (const item of volumes) checkNoRestore(state, item, targetNode.id, prefix);
    for (const item of [sourceNode, targetNode]) checkNodeCanCopy(world, item, prefix);
    const volumeIds = volumes.map(({ id }) => id);
    const reason = targetNodeProblem(world, nowMs, volumeIds, targetNode.id);
    if (reason !== undefined)
      throw new DavitError("conflict", `${prefix}: ${reason}`, {
        hint: "davit service explain SERVICE shows what its tasks need",
      });
    const record: VolumeTransfer = {
      id: newId(),
      volumeIds,
      from: sourceNode.id,
      to: targetNode.id,
      startedAtMs: nowMs,
    };
    const changeSet = new ChangeSet();
    changeSet.addChange({ op: "put", kind: "volumeTransfer", record });
    const names = volumes.map(({ name }) => name).join(", ");
    changeSet.addEvent(
      transferEvent(
        volume,
        "volume.moving",
        `${names}: the data is copied from ${sourceNode.name} to ${targetNode.name}`,
      ),
    );
    return changeSet.finish(volume);
  };
}

/**
 * Cancels a move at the user's request. If the data on the source node is unavailable, the data already copied to the
 * target node is kept, because it may be all that is left.
 */
function cancelMove(
  { state, presence }: World,
  { id, volumeIds, to }: VolumeTransfer,
  from: Node,
): CommandOutcome<void> {
  const reason = `stays on ${from.name}, as you asked`;
  const isMissing = volumeIds.some((volumeId) => state.volumePin.get(volumeId)?.isMissing === true);
  if (presence.get(from.id) === "ready" && !isMissing) return cancelTransfer(id, reason)(state);
  const note = `What has arrived on ${nodeName(state, to)} stays as replaced data until you run davit volume prune, because the data on ${from.name} is not available`;
  return endMoveAndKeepData({ id, volumeIds, to }, `${reason}. ${note}`)(state);
}

/** Wraps a move command, so that it first deletes the volumes' stale data ("old copies") on the target node. */
export function withOldCopiesDeleted(move: Command<Volume>): Command<Volume> {
  return (state, context) => {
    const outcome = move(state, context);
    const deletions = startedTransfers(outcome.changes).flatMap(({ volumeIds, to }) =>
      volumeIds.map((id) => removeStaleData(id, to)(state, context)),
    );
    return {
      ...outcome,
      changes: [...deletions.flatMap(({ changes }) => changes), ...outcome.changes],
      events: [...deletions.flatMap(({ events }) => events), ...outcome.events],
    };
  };
}

/** Returns the transfers that these changes save. */
export function startedTransfers(changes: readonly Change[]): readonly VolumeTransfer[] {
  return changes.flatMap((change) => (change.kind === "volumeTransfer" && change.op === "put" ? [change.record] : []));
}

function chooseTargetNode(
  world: World,
  nowMs: number,
  volumes: readonly Volume[],
  from: Node,
  prefix: string,
  unsuitableNodes: MoveInput["unsuitableNodes"],
): Node {
  const volumeIds = volumes.map(({ id }) => id);
  // Never choose a node with stale data automatically: that data may contain writes that exist nowhere else.
  const staleNodeIds = volumes.flatMap((volume) => staleDataNodesOf(world.state, volume));
  const exclusionOf = (id: NodeId): string | undefined =>
    staleNodeIds.includes(id) ? OLD_COPY_REASON : unsuitableNodes?.get(id);
  // The node with the volumes' backups is the last choice, because one disk failure would then destroy both.
  const hasBackups = (id: NodeId): boolean =>
    volumes.some(({ id: volumeId, backup }) =>
      (backup ?? world.state.volumeBackup.get(volumeId))?.repository?.startsWith(`${nodeName(world.state, id)}:`),
    );
  const preferred = bestNodeFor(world, nowMs, volumeIds, from.id, (id) =>
    hasBackups(id) ? "it has the backups" : exclusionOf(id),
  );
  const placement = "nodeId" in preferred ? preferred : bestNodeFor(world, nowMs, volumeIds, from.id, exclusionOf);
  const node = "nodeId" in placement ? world.state.node.get(placement.nodeId) : undefined;
  if (node !== undefined) return node;
  throw new DavitError(
    "conflict",
    `${prefix}: no other node is suitable: ${"reason" in placement ? placement.reason : ""}`,
    {
      hint:
        staleNodeIds.length === 0
          ? "davit service explain SERVICE shows what its tasks need"
          : `to move the data to a node that has an old copy, name that node: davit volume move ${volumes[0]?.name} NODE. davit keeps that copy until you run davit volume prune`,
    },
  );
}

/** Throws if several nodes have separate data, because a move would replace a global service's data on the target. */
function checkOnOneNode(state: State, volume: Volume, from: Node, prefix: string): void {
  const { name } = volume;
  const nodeCount = state.volumePin.get(volume.id)?.nodeIds.length ?? 0;
  if (nodeCount < 2) return;
  const command = `run davit volume use ${name} --node ${from.name}, which turns the data on the other nodes into old copies`;
  throw new DavitError("conflict", `${prefix}: ${name} has separate data on each of ${nodeCount} nodes`, {
    hint: `first ${isMountedByGlobalService(state, volume) ? "remove the global service's mount, and " : ""}${command}`,
  });
}

function checkMovable(state: State, volume: Volume, prefix: string): void {
  checkNotBlocked(state, volume, prefix);
  if (state.volumePin.get(volume.id)?.isMissing === true)
    throw new DavitError("conflict", `${prefix}: ${volume.name} is gone from its node`, {
      hint: "davit status shows how to get the data back",
    });
}

const NAME_A_NODE_HINT =
  "for an import, an export or a restore, name one node with --node. The volumes of a global service cannot move. If no global service mounts it any more, choose one node's data with davit volume use";

/** The backups of a volume form one history, so they cannot hold the data of several nodes. */
function exportInsteadHint({ name }: Volume): string {
  return `save each node's data with davit volume export ${name} --node NODE > NODE.tar; davit volume ls lists the nodes. For scheduled backups, give each node a service and a volume of its own`;
}

/** Returns the node that has the volume's data. Throws `conflict` unless there is exactly one. */
function dataNodeOf(state: State, volume: Volume, prefix: string, severalNodesHint = NAME_A_NODE_HINT): Node {
  const nodeIds = dataNodesOf(state.volumePin.get(volume.id));
  const [id, ...otherNodeIds] = nodeIds;
  if (otherNodeIds.length > 0)
    throw new DavitError("conflict", `${prefix}: it has separate data on each of ${nodeIds.length} nodes`, {
      hint: severalNodesHint,
    });
  const node = id === undefined ? undefined : state.node.get(id);
  if (node !== undefined) return node;
  throw new DavitError("conflict", `${prefix}: no node has its data yet`, {
    hint: "start a service that uses it. To import data before that, name a node with --node",
  });
}

/**
 * Returns the volume and all volumes that must move with it because a service mounts both, sorted by name. Considers
 * only volumes whose data is on `dataNodeId`, or that have a stale or conflicting copy on `staleCopyNodeId`. Volumes
 * whose data was abandoned (`volume forget`) count only with `includesForgotten`.
 */
export function volumeGroupOf(
  state: State,
  volume: Volume,
  dataNodeId: NodeId,
  staleCopyNodeId?: NodeId,
  includesForgotten = false,
): readonly Volume[] {
  const group = new Set([volume]);
  const volumesOnNode = [...state.volume.values()].filter(({ id }) => {
    const pin = state.volumePin.get(id);
    const { staleNodeIds = [], tiedNodeIds, conflict } = pin ?? {};
    const nodeIds = dataNodesOf(pin);
    const otherCopies = [...((conflict ?? tiedNodeIds) === undefined ? [] : (pin?.nodeIds ?? [])), ...staleNodeIds];
    const hasData = nodeIds.length === 1 || conflict !== undefined || (includesForgotten && nodeIds.length === 0);
    return nodeIds.includes(dataNodeId) || (hasData && otherCopies.some((nodeId) => nodeId === staleCopyNodeId));
  });
  const services = [...state.service.values()].filter(
    (service) => !isGlobalService(service) || isMountedOnlyGlobally(state, volume),
  );
  const sidecars = sidecarsByMainId(state);
  // A main service and its sidecars run on one node, so their volumes belong together too.
  const units = services.map((service) => [
    service,
    ...(sidecars.get(service.id) ?? []).map((sidecar) => sidecar.service),
  ]);
  const mounts = (unit: readonly Service[], candidate: Volume): boolean =>
    unit.some((service) => mountsVolume(state, service, candidate));
  // The loop also visits the volumes that it adds to the set.
  for (const member of group)
    for (const unit of units.filter((candidate) => mounts(candidate, member)))
      for (const other of volumesOnNode) if (mounts(unit, other) && canMountTogether(member, other)) group.add(other);
  return [...group].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Returns the volumes that must be reassigned to node `to`: this volume and those mounted together with it, except any
 * whose current data is already there. Restoring one volume may have left the group on different nodes. With
 * `includesForgotten`, it also returns those whose data was forgotten and that have an old copy on `to`.
 */
export function volumesToSwitch(
  state: State,
  volume: Volume,
  to: NodeId,
  includesForgotten = false,
): readonly Volume[] {
  if (isMountedOnlyGlobally(state, volume)) return [];
  const [from = to] = dataNodesOf(state.volumePin.get(volume.id)).filter((id) => id !== to);
  return volumeGroupOf(state, volume, from, to, includesForgotten).filter((member) => {
    const pin = state.volumePin.get(member.id);
    const nodeIds = (isSharedWithGlobalService(state, member) ? pin?.tiedNodeIds : undefined) ?? pin?.nodeIds ?? [];
    return pin?.conflict !== undefined || nodeIds.length !== 1 || nodeIds[0] !== to;
  });
}

function checkCopyable(volume: Volume, prefix: string): void {
  const reason = uncopyableReason(volume);
  if (reason === undefined) return;
  throw new DavitError("conflict", `${prefix}: davit cannot copy the data of ${volume.name}: ${reason}`, {
    hint: "copy the data yourself",
  });
}

function checkNodeCanCopy(
  { state, presence }: World,
  { id, name }: Node,
  prefix: string,
  minimumProtocol = FIRST_PROTOCOL_WITH_VOLUME_OPERATIONS,
): void {
  if (presence.get(id) !== "ready")
    throw new DavitError("unavailable", `${prefix}: ${name} does not answer`, { hint: "see davit node ls" });
  if ((state.nodeStatus.get(id)?.protocol ?? 1) >= minimumProtocol) return;
  throw new DavitError("not_supported", `${prefix}: the agent of ${name} is too old to copy data`, {
    hint: "run davit upgrade, then try again",
  });
}

export type ImportInput = { readonly ref: string; readonly node?: string | undefined; readonly worldOf: WorldOf };
export type ImportTarget = {
  readonly volume: Volume;
  readonly node: Node;
  /** True if the node already has data of the volume, which the import replaces. */
  readonly replacesData: boolean;
};

/**
 * Resolves a volume and the node to read its data from. Throws `conflict` if the node is ambiguous or the data cannot
 * be copied, and `unavailable` if the node is disconnected.
 */
export function resolveDataSource(
  state: State,
  { ref, node: nodeRef, worldOf }: ImportInput,
  verb = "export",
): Omit<ImportTarget, "replacesData"> {
  const volume = resolveDataVolume(state, ref, verb);
  const prefix = `cannot ${verb} ${volume.name}`;
  checkCopyable(volume, prefix);
  const hint = verb === "export" ? NAME_A_NODE_HINT : exportInsteadHint(volume);
  const node =
    nodeRef === undefined
      ? dataNodeOf(state, volume, prefix, hint)
      : findByNameOrId("node", state.node.values(), nodeRef);
  // Only an export needs an agent that supports volume operations. Backups also work with older agents.
  checkNodeCanCopy(worldOf(state), node, prefix, verb === "export" ? undefined : FIRST_PROTOCOL_WITH_HOST_COMMANDS);
  return { volume, node };
}

/** Resolves a volume and the node that receives its imported data. Throws like `moveVolume`. */
export function resolveImportTarget(
  state: State,
  { ref, node: nodeRef, worldOf }: ImportInput,
  verb?: "restore",
): ImportTarget {
  const volume = resolveDataVolume(state, ref, verb ?? "import into");
  const prefix = verb === undefined ? `cannot import ${volume.name}` : `cannot ${verb} ${volume.name}`;
  checkCopyable(volume, prefix);
  const node =
    nodeRef === undefined ? dataNodeOf(state, volume, prefix) : findByNameOrId("node", state.node.values(), nodeRef);
  checkNodeCanCopy(worldOf(state), node, prefix);
  checkNotBlocked(state, volume, prefix);
  checkNoPendingDeletion(state, volume.name, node.id, prefix);
  const transfer = transferOf(state, volume.id);
  if (transfer !== undefined) throw transferInProgressError(prefix, state, transfer);
  if (hasUnfinishedMove(state, volume.id, node.id))
    throw new DavitError(
      "unavailable",
      `${prefix}: davit is still saving the data of an unfinished move on ${node.name}`,
      {
        hint: "try again in a moment",
      },
    );
  const { nodeIds = [], createdOnNodeIds = [], staleNodeIds = [] } = state.volumePin.get(volume.id) ?? {};
  const isGlobal = [...state.service.values()].some(
    (service) => mountsVolume(state, service, volume) && service.mode.kind === "global",
  );
  if (nodeIds.length > 0 && !nodeIds.includes(node.id) && !isGlobal)
    throw new DavitError("conflict", `${prefix}: its data is on ${dataNodeOf(state, volume, prefix).name}`, {
      hint: `import it there, then run davit volume move ${volume.name} ${node.name}`,
    });
  return { volume, node, replacesData: [...nodeIds, ...createdOnNodeIds, ...staleNodeIds].includes(node.id) };
}

/** Records that the upload is complete. The volume's services then stop until the data is in place. */
export function importVolume(
  input: ImportInput,
  fields: Pick<VolumeTransfer, "replacesWithEmptyVolume"> = {},
): Command<Volume> {
  return (state, { nowMs, newId }) => {
    const { volume, node } = resolveImportTarget(state, input);
    const changeSet = new ChangeSet();
    const record: VolumeTransfer = {
      id: newId(),
      volumeIds: [volume.id],
      to: node.id,
      startedAtMs: nowMs,
      isLocked: true,
      ...fields,
    };
    changeSet.addChange({ op: "put", kind: "volumeTransfer", record });
    changeSet.addEvent(
      transferEvent(volume, "volume.importing", `new data of volume ${volume.name} has arrived on ${node.name}`),
    );
    return changeSet.finish(volume);
  };
}

/** The next action for a transfer. `activate` means to swap the copied data into place. */
export type TransferAction =
  | { readonly kind: "copy" | "activate" | "wait" }
  /** The transfer can no longer complete. */
  | { readonly kind: "cancel"; readonly reason: string }
  /** The stopped services must restart on their old node. */
  | { readonly kind: "unlock"; readonly reason: string };

export function nextTransferAction({ state, presence }: World, transfer: VolumeTransfer): TransferAction {
  const { volumeIds, from, to, isLocked } = transfer;
  const isStillOnSource = (id: VolumeId): boolean =>
    from === undefined || state.volumePin.get(id)?.nodeIds.includes(from) === true;
  if (volumeIds.some((id) => !state.volume.has(id))) return { kind: "cancel", reason: "ended: the volume was removed" };
  if (!state.node.has(to) || !state.node.has(from ?? to))
    return { kind: "cancel", reason: "ended: the node was removed" };
  if (!volumeIds.every(isStillOnSource)) return { kind: "cancel", reason: "ended: the data was given up" };
  if (from === undefined && volumeIds.some((id) => isPinnedToOtherNode(state, id, transfer)))
    return { kind: "cancel", reason: "ended: the volume has changed to another node" };
  const isRestored = volumeIds.some((id) => state.volumeBackup.get(id)?.run?.kind === "restore");
  if (from !== undefined && presence.get(from) !== "ready" && isRestored)
    return { kind: "cancel", reason: "ended: a backup is restored instead" };
  const isTargetDead = presence.get(to) !== "ready" && state.node.get(to)?.confirmedDeadAtMs !== undefined;
  if (from !== undefined && presence.get(from) === "ready" && isTargetDead)
    return { kind: "cancel", reason: `ended: ${nodeName(state, to)} is confirmed dead` };
  const disconnectedId = [to, ...(from === undefined ? [] : [from])].find((id) => presence.get(id) !== "ready");
  const reason =
    disconnectedId === undefined
      ? upgradeWaitReason(state, transfer)
      : `${state.node.get(disconnectedId)?.name ?? "a node"} does not answer`;
  if (reason !== undefined)
    return isLocked === true && from !== undefined ? { kind: "unlock", reason } : { kind: "wait" };
  const deletions = volumeIds.flatMap(
    (id) => state.volumeDeletion.get(state.volume.get(id)?.name ?? "")?.targets ?? [],
  );
  // Wait while an old copy on the target node is being deleted, because the new data may need its disk space.
  const isTargetBusy =
    deletions.some(({ nodeId }) => nodeId === to) || volumeIds.some((id) => hasUnfinishedMove(state, id, to));
  if (isLocked !== true)
    return { kind: isTargetBusy || jobsDelayingTransfer(state, transfer).length > 0 ? "wait" : "copy" };
  return { kind: tasksUsingTransfer(state, transfer).length > 0 ? "wait" : "activate" };
}

/**
 * Whether a backup or a replica sync that uses the volume on these nodes must wait for a transfer. A transfer that
 * itself waits for a node or a job does not delay them, because it may wait forever while the data keeps changing.
 */
export function mustWaitForTransfer(world: World, id: VolumeId, nodeIds: readonly NodeId[]): boolean {
  const transfer = transferOf(world.state, id);
  if (transfer === undefined) return false;
  if (nextTransferAction(world, transfer).kind !== "wait") return true;
  if (transfer.from === undefined) return nodeIds.includes(transfer.to);
  // A locked move that waits for no job waits only for its services to stop.
  return transfer.isLocked === true && jobsDelayingTransfer(world.state, transfer).length === 0;
}

/**
 * Whether the volume was pinned to another node while an import was waiting, for example by `volume promote`.
 * Completing the import would then leave two nodes with current data, or replace the writes made on the other node.
 */
function isPinnedToOtherNode(state: State, id: VolumeId, { to, replacedNodeId }: VolumeTransfer): boolean {
  const volume = state.volume.get(id);
  const { nodeIds = [] } = state.volumePin.get(id) ?? {};
  if (volume === undefined || nodeIds.length === 0 || isMountedByGlobalService(state, volume)) return false;
  return !nodeIds.some((nodeId) => nodeId === to || nodeId === replacedNodeId);
}

type TransferCommand = (state: State) => CommandOutcome<void>;

/**
 * Stops the volumes' services for the final copy pass, after most of the data has been copied. Throws `conflict` if the
 * services would not be able to start on the new node. Does nothing if the move cannot go on any more, for example
 * because a node was removed during the copy.
 */
export function beginCutover(id: VolumeTransfer["id"], worldOf: WorldOf, nowMs: number): TransferCommand {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined || nextTransferAction(worldOf(state), transfer).kind !== "copy")
      return unchanged(undefined);
    const reason = targetNodeProblem(worldOf(state), nowMs, transfer.volumeIds, transfer.to);
    if (reason !== undefined) throw new DavitError("conflict", reason);
    const { lastError: _failure, ...rest } = transfer;
    return saveTransfer({ ...rest, isLocked: true });
  };
}

/** The number of failed attempts, in any step, after which a transfer or a replica sync is abandoned. */
export const MAX_FAILED_TRIES = 3;

/** Returns why the transfer ends after one more failure, or undefined if it is tried again. */
export function giveUpReason({ failedAttempts = 0 }: VolumeTransfer, lastError: string): string | undefined {
  return failedAttempts + 1 >= MAX_FAILED_TRIES
    ? `given up after ${failedAttempts + 1} failures: ${lastError}`
    : undefined;
}

/**
 * Records a failed attempt. After a failed move, the services restart on the old node. After a failed import, they wait
 * for the next attempt.
 */
export function recordTransferFailure(id: VolumeTransfer["id"], lastError: string): TransferCommand {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined) return unchanged(undefined);
    const { isLocked, ...rest } = transfer;
    const failedAttempts = (transfer.failedAttempts ?? 0) + 1;
    const reason = giveUpReason(transfer, lastError);
    if (reason !== undefined) return cancelTransfer(id, reason)(state);
    const staysLocked = isLocked === true && transfer.from === undefined;
    const changeSet = new ChangeSet();
    const record = {
      ...rest,
      lastError,
      failedAttempts,
      ...(staysLocked ? { isLocked: true as const } : {}),
    };
    changeSet.addChange({ op: "put", kind: "volumeTransfer", record });
    if (transfer.lastError === undefined || isLocked === true)
      addEvents(
        changeSet,
        state,
        transfer,
        "volume.transfer_failed",
        `an attempt failed and will be retried: ${lastError}`,
      );
    return changeSet.finish(undefined);
  };
}

function saveTransfer(record: VolumeTransfer): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  changeSet.addChange({ op: "put", kind: "volumeTransfer", record });
  return changeSet.finish(undefined);
}

/**
 * Completes a transfer whose data is in place, so that services use the new data. After a move, the data on the source
 * node becomes stale data. If the target node already had data, it was saved as a separate volume.
 * `previousDataNames` maps each volume ID to the name of that volume. The moved volumes in `behindBackupIds` may lack
 * writes of their last backup.
 */
export function completeTransfer(
  id: VolumeTransfer["id"],
  previousDataNames: ReadonlyMap<string, string> = new Map(),
  behindBackupIds: readonly VolumeId[] = [],
): TransferCommand {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined) return unchanged(undefined);
    const { volumeIds, from, to, startedAtMs } = transfer;
    const changeSet = new ChangeSet();
    changeSet.addChange({ op: "delete", kind: "volumeTransfer", id });
    const replica = volumeIds.flatMap((memberId) => volumeReplicaOf(state, memberId) ?? [])[0];
    // If the volume moved to its replica's node, the two swap roles, because the source node has identical data.
    if (replica?.nodeId === to && from !== undefined)
      changeSet.addChange({
        op: "put",
        kind: "volumeReplica",
        record: {
          id: replica.id,
          volumeIds: replica.volumeIds,
          nodeId: from,
          // Mark the new replica as complete, so that it can be promoted even if no sync succeeds, as on a full disk.
          ...(replica.volumeIds.every((memberId) => volumeIds.includes(memberId)) && { snapshotAtMs: startedAtMs }),
        },
      });
    else if (replica !== undefined) {
      // Without `syncEndedAtMs`, the next sync starts at once.
      const { syncEndedAtMs: _syncEndedAtMs, ...record } = replica;
      const replaced = from === undefined && { sourceReplacedAtMs: startedAtMs };
      changeSet.addChange({ op: "put", kind: "volumeReplica", record: { ...record, ...replaced } });
    }
    for (const change of backupChangesAfterTransfer(state, transfer, behindBackupIds)) changeSet.addChange(change);
    const [toName, fromName] = [to, from].map((node) => state.node.get(node ?? "")?.name ?? "a removed node");
    const newId = idSourceFrom(id);
    for (const volume of volumeIds.flatMap((volumeId) => state.volume.get(volumeId) ?? [])) {
      const pin = state.volumePin.get(volume.id) ?? { id: volume.id, nodeIds: [] };
      changeSet.addChange(from === undefined ? putPinAfterImport(pin, transfer) : putPinAfterMove(pin, from, transfer));
      if (transfer.undoFromVolume !== undefined) finishUndoingReplacement(state, changeSet, volume, transfer);
      const name = previousDataNames.get(volume.id);
      if (name !== undefined && !volumeExists(state, name))
        recordReplacedData(changeSet, volume, { id: newId(), name, nodeId: to, atMs: startedAtMs });
      const previousDataLabel = from === undefined ? "its previous data" : `the old copy on ${toName}`;
      const note =
        name === undefined ? "" : `; ${previousDataLabel} stays as volume ${name} until you run davit volume prune`;
      changeSet.addEvent(
        from === undefined
          ? transferEvent(volume, "volume.imported", `volume ${volume.name} has its new data on ${toName}${note}`)
          : transferEvent(volume, "volume.moved", `volume ${volume.name} moved from ${fromName} to ${toName}${note}`),
      );
    }
    return changeSet.finish(undefined);
  };
}

/**
 * Completes a transfer that brought back previously replaced data. Deletes the record of the volume that had preserved
 * that data (`undoFromVolume`), and reassigns the volume to the target node if needed.
 */
function finishUndoingReplacement(state: State, changeSet: ChangeSet, volume: Volume, transfer: VolumeTransfer): void {
  const { id, to: targetNodeId, undoFromVolume, startedAtMs } = transfer;
  for (const source of state.volume.values()) {
    if (source.name !== undoFromVolume) continue;
    changeSet.remove("volume", source);
    changeSet.addChange({ op: "delete", kind: "volumePin", id: source.id });
  }
  for (const member of volumesToSwitch(state, volume, targetNodeId)) {
    switchData(state, changeSet, member, { targetNodeId, generation: id, nowMs: startedAtMs, isKnownToHaveData: true });
    if (member.id === volume.id) continue;
    const message = `volume ${member.name} uses its old copy on ${nodeName(state, targetNodeId)} from now on, because its services also mount ${volume.name}`;
    changeSet.addEvent({
      type: "volume.located",
      subject: { kind: "volume", id: member.id, name: member.name },
      message,
    });
  }
}

function putPinAfterImport(
  { nodeIds, createdOnNodeIds = [], staleNodeIds = [], isMissing: _isMissing, wasResetToEmpty, ...pin }: VolumePin,
  { id, to, replacesWithEmptyVolume }: VolumeTransfer,
): Change {
  return putPin({
    ...pin,
    ...(replacesWithEmptyVolume && wasResetToEmpty && { wasResetToEmpty }),
    nodeIds: [...new Set([...nodeIds, to])],
    createdOnNodeIds: [...new Set([...createdOnNodeIds, to])],
    historyNodeIds: [...new Set([...(pin.historyNodeIds ?? []), to])],
    staleNodeIds: staleNodeIds.filter((nodeId) => nodeId !== to),
    lineage: nextLineage(id, pin.lineage),
  });
}

/**
 * Assigns the volume to its new node. The transfer's ID becomes the generation ID that marks the data there as the
 * newest.
 */
function putPinAfterMove(pin: VolumePin, from: NodeId, { id, to }: VolumeTransfer): Change {
  const { wasResetToEmpty } = pin;
  return putPin({
    ...repin({ ...pin, createdOnNodeIds: [from] }, to, id),
    createdOnNodeIds: [to],
    // The activation has written a history, so a task must refuse a volume without one even before the next inventory.
    historyNodeIds: [to],
    movedFrom: { generation: id, nodeIds: [...movedFromNodesOf(pin).filter((nodeId) => nodeId !== to), from] },
    ...(wasResetToEmpty && { wasResetToEmpty }),
  });
}

/** Cancels a transfer. `reason` is a phrase like "stays on n1, as you asked". */
export function cancelTransfer<Result = void>(
  id: VolumeTransfer["id"],
  reason: string,
  result?: Result,
): (state: State) => CommandOutcome<Result> {
  return (state) => {
    const changeSet = new ChangeSet();
    const transfer = state.volumeTransfer.get(id);
    if (transfer !== undefined) {
      changeSet.addChange({ op: "delete", kind: "volumeTransfer", id });
      addEvents(changeSet, state, transfer, "volume.transfer_ended", reason);
    }
    return changeSet.finish(result as Result);
  };
}

/** Ends the move, and protects its staging volumes (which have the data copied so far) from deletion. */
export function endMoveAndKeepData(move: UnfinishedMove, reason: string): (state: State) => CommandOutcome<void> {
  return (state) => {
    if (!state.volumeTransfer.has(move.id)) return unchanged(undefined);
    const outcome = cancelTransfer(move.id, reason)(state);
    return { ...outcome, changes: [...outcome.changes, addUnfinishedMove(state, move)] };
  };
}

/** Adds one event for each volume of the transfer. */
function addEvents(
  changeSet: ChangeSet,
  state: State,
  { volumeIds, from }: VolumeTransfer,
  type: string,
  text: string,
): void {
  const operation = from === undefined ? "import of" : "move of";
  for (const volume of volumeIds.flatMap((id) => state.volume.get(id) ?? []))
    changeSet.addEvent(transferEvent(volume, type, `${operation} volume ${volume.name}: ${text}`));
}

function transferEvent({ id, name }: Volume, type: string, message: string): EventDraft {
  return { type, subject: { kind: "volume", id, name }, message };
}

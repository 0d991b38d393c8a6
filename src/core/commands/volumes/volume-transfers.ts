// Defines the commands that request a transfer of volume data to a node: moves from another node, and imports from a
// user. A transfer is a stored record, so it survives a coordinator restart. A transfer without `from` is an import.
// transfer-stages.ts has the steps that follow. Pure.

import { nodesWithBackupsOf } from "../../backups/protection/protection.ts";
import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { checkNoDataRollback } from "../../facts/cluster/data-rollbacks.ts";
import { nodeName } from "../../facts/nodes/nodes.ts";
import { checkNotBlocked } from "../../facts/volumes/blocked-volumes.ts";
import { dataNodesOf, isDataMissing, nodesWith, pinOf } from "../../facts/volumes/copies.ts";
import { hasUnfinishedMove } from "../../facts/volumes/staging-volumes.ts";
import { OLD_COPY_REASON, oldDataNodesOf } from "../../facts/volumes/volume-replicas.ts";
import {
  checkNoRestore,
  jobsDelayingTransfer,
  transferInProgressError,
  transferOf,
  uncopyableReason,
} from "../../facts/volumes/volume-transfers.ts";
import { isMountedByGlobalService, servicesMounting } from "../../facts/volumes/volume-users.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { Change, Node, Volume } from "../../model/records.ts";
import type { VolumeTransfer } from "../../model/volumes/volume-transfer.ts";
import type { State, World } from "../../model/world.ts";
import { bestNodeFor, partnerProblem, targetNodeProblem } from "../../place/volume-move.ts";
import { volumeGroupOf } from "../../volumes/volume-groups.ts";
import { type Command, type CommandOutcome, eventOf, outcomeOf, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { checkNoPendingDeletion } from "./delayed-deletions.ts";
import { resolveDataVolume } from "./per-replica-volumes.ts";
import { cancelTransfer, endMoveAndKeepData, type WorldOf } from "./transfer-stages.ts";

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
  return (state, { nowMs, newId, isConfined }) => {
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
    if (existing !== undefined) throw transferInProgressError(prefix, state, existing);
    for (const item of volumes)
      checkCopyable(item, item === volume ? prefix : `${prefix}: ${item.name} must move with it`);
    for (const item of volumes) checkMovable(state, item, prefix);
    for (const item of volumes) checkNoDataRollback(state, item, sourceNode.id, prefix);
    for (const item of volumes) checkNoRestore(state, item, prefix);
    for (const item of [sourceNode, targetNode]) checkNodeCanCopy(world, item, prefix);
    const volumeIds = volumes.map(({ id }) => id);
    const reason =
      targetNodeProblem(world, nowMs, volumeIds, targetNode.id, isConfined !== true) ??
      partnerProblem(world, volumes, targetNode.id);
    if (reason !== undefined)
      throw new DavitError("conflict", `${prefix}: ${reason}`, {
        hint: "`davit service explain SERVICE` shows what its tasks need",
      });
    const record: VolumeTransfer = {
      id: newId(),
      volumeIds,
      from: sourceNode.id,
      to: targetNode.id,
      startedAtMs: nowMs,
    };
    const names = volumes.map(({ name }) => name).join(", ");
    const message = `${names}: the data is copied from ${sourceNode.name} to ${targetNode.name}`;
    const event = eventOf("volume.moving", volume, message);
    return outcomeOf(volume, [{ op: "put", kind: "volumeTransfer", record }], [event]);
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
  const isMissing = volumeIds.some((volumeId) => isDataMissing(pinOf(state, volumeId)));
  if (presence.get(from.id) === "ready" && !isMissing) return cancelTransfer(id, reason)(state);
  const note = `What has arrived on ${nodeName(state, to)} stays as old data until you run \`davit volume prune\`, because the data on ${from.name} is not available`;
  return endMoveAndKeepData({ id, volumeIds, to }, `${reason}. ${note}`)(state);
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
  const oldNodeIds = volumes.flatMap((volume) => oldDataNodesOf(world.state, volume));
  const exclusionOf = (id: NodeId): string | undefined =>
    oldNodeIds.includes(id) ? OLD_COPY_REASON : (unsuitableNodes?.get(id) ?? partnerProblem(world, volumes, id));
  // The node with the volumes' backups is the last choice, because one disk failure would then destroy both.
  const holders = nodesWithBackupsOf(world.state, volumes);
  const preferred = bestNodeFor(world, nowMs, volumeIds, from.id, (id) =>
    holders.has(id) ? "it has the backups" : exclusionOf(id),
  );
  const placement = "nodeId" in preferred ? preferred : bestNodeFor(world, nowMs, volumeIds, from.id, exclusionOf);
  const node = "nodeId" in placement ? world.state.node.get(placement.nodeId) : undefined;
  if (node !== undefined) return node;
  throw new DavitError(
    "conflict",
    `${prefix}: no other node is suitable: ${"reason" in placement ? placement.reason : ""}`,
    {
      kind: "no_suitable_node",
      hint:
        oldNodeIds.length === 0
          ? "`davit service explain SERVICE` shows what its tasks need"
          : `to move the data to a node that has old data, name that node: \`davit volume move ${volumes[0]?.name} NODE\`. davit keeps that data until you run \`davit volume prune\``,
    },
  );
}

/** Throws if several nodes have separate data, because a move would replace a global service's data on the target. */
function checkOnOneNode(state: State, volume: Volume, from: Node, prefix: string): void {
  const { name } = volume;
  const nodeCount = nodesWith(pinOf(state, volume.id), "current").length;
  if (nodeCount < 2) return;
  const command = `run \`davit volume use ${name} --node ${from.name}\`, which turns the data on the other nodes into old data`;
  throw new DavitError("conflict", `${prefix}: ${name} has separate data on each of ${nodeCount} nodes`, {
    hint: `first ${isMountedByGlobalService(state, volume) ? "remove the global service's mount, and " : ""}${command}`,
  });
}

function checkMovable(state: State, volume: Volume, prefix: string): void {
  checkNotBlocked(state, volume, prefix);
  const transfer = transferOf(state, volume.id);
  if (transfer !== undefined) throw transferInProgressError(`${prefix} together with ${volume.name}`, state, transfer);
  if (isDataMissing(pinOf(state, volume.id)))
    throw new DavitError("conflict", `${prefix}: ${volume.name} is gone from its node`, {
      hint: "`davit status` shows how to get the data back",
    });
}

const NAME_A_NODE_HINT =
  "for an import, an export or a restore, name one node with --node. The volumes of a global service cannot move. If no global service mounts it any more, choose one node's data with `davit volume use`";

/** The backups of a volume form one history, so they cannot hold the data of several nodes. */
function exportInsteadHint({ name }: Volume): string {
  return `save each node's data with \`davit volume export ${name} --node NODE > NODE.tar\`; \`davit volume ls\` lists the nodes. For scheduled backups, give each node a service and a volume of its own`;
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

function checkCopyable(volume: Volume, prefix: string): void {
  const reason = uncopyableReason(volume);
  if (reason === undefined) return;
  throw new DavitError("conflict", `${prefix}: davit cannot copy the data of ${volume.name}: ${reason}`, {
    hint: "copy the data yourself",
  });
}

export function checkNodeCanCopy({ state, presence }: World, { id, name }: Node, prefix: string): void {
  if (presence.get(id) !== "ready")
    throw new DavitError("unavailable", `${prefix}: ${name} does not answer`, { hint: "see `davit node ls`" });
  if (!hasOutdatedAgent(state, id)) return;
  throw new DavitError("not_supported", `${prefix}: the agent of ${name} is too old to copy data`, {
    hint: "run `davit upgrade`, then try again",
  });
}

export type ImportInput = { readonly ref: string; readonly node?: string | undefined; readonly worldOf: WorldOf };
type VolumeOnNode = { readonly volume: Volume; readonly node: Node };

/**
 * Resolves a volume and the node to read its data from. Throws `conflict` if the node is ambiguous or the data cannot
 * be copied, and `unavailable` if the node is disconnected.
 */
export function resolveDataSource(
  state: State,
  { ref, node: nodeRef, worldOf }: ImportInput,
  verb = "export",
): VolumeOnNode {
  const volume = resolveDataVolume(state, ref, verb);
  const prefix = `cannot ${verb} ${volume.name}`;
  checkCopyable(volume, prefix);
  const hint = verb === "export" ? NAME_A_NODE_HINT : exportInsteadHint(volume);
  const node =
    nodeRef === undefined
      ? dataNodeOf(state, volume, prefix, hint)
      : findByNameOrId("node", state.node.values(), nodeRef);
  checkNodeCanCopy(worldOf(state), node, prefix);
  return { volume, node };
}

/** Resolves a volume and the node that receives its imported data. Throws like `moveVolume`. */
export function resolveImportTarget(
  state: State,
  { ref, node: nodeRef, worldOf }: ImportInput,
  verb?: "restore",
): VolumeOnNode {
  const volume = resolveDataVolume(state, ref, verb ?? "import into");
  const prefix = verb === undefined ? `cannot import ${volume.name}` : `cannot ${verb} ${volume.name}`;
  checkCopyable(volume, prefix);
  const node =
    nodeRef === undefined ? dataNodeOf(state, volume, prefix) : findByNameOrId("node", state.node.values(), nodeRef);
  checkNodeCanCopy(worldOf(state), node, prefix);
  checkNotBlocked(state, volume, prefix);
  checkNoPendingDeletion(state, volume.name, node.id, prefix);
  checkNoDataRollback(state, volume, node.id, prefix);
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
  const nodeIds = nodesWith(pinOf(state, volume.id), "current");
  const isGlobal = servicesMounting(state, volume).some(({ mode }) => mode.kind === "global");
  if (nodeIds.length > 0 && !nodeIds.includes(node.id) && !isGlobal)
    throw new DavitError("conflict", `${prefix}: its data is on ${dataNodeOf(state, volume, prefix).name}`, {
      hint: `import it there, then run \`davit volume move ${volume.name} ${node.name}\``,
    });
  return { volume, node };
}

/** Records that the upload is complete. The volume's services then stop until the data is in place. */
export function importVolume(
  input: ImportInput,
  fields: Pick<VolumeTransfer, "replacesWithEmptyVolume"> = {},
): Command<Volume> {
  return (state, { nowMs, newId }) => {
    const { volume, node } = resolveImportTarget(state, input);
    const record: VolumeTransfer = {
      id: newId(),
      volumeIds: [volume.id],
      to: node.id,
      startedAtMs: nowMs,
      ...fields,
    };
    const message = `new data of volume ${volume.name} has arrived on ${node.name}`;
    const event = eventOf("volume.importing", volume, message);
    return outcomeOf(volume, [putNewImport(state, record)], [event]);
  };
}

/** Stops the services at once, unless the import must first wait for a container of `davit run`. */
export function putNewImport(state: State, transfer: VolumeTransfer): Change {
  const mustWait = jobsDelayingTransfer(state, transfer).length > 0;
  return { op: "put", kind: "volumeTransfer", record: mustWait ? transfer : { ...transfer, isLocked: true } };
}

// Tracks volume data when a node is removed and when its host rejoins. Data belongs to the host, not to the node ID, so
// the record of a removed node is kept while a volume has data there, and the host is recognised when it rejoins. Pure.

import { releaseBackupRepositories } from "../../backups/ownership.ts";
import { byName, compareText } from "../../base/compare.ts";
import type { NodeId } from "../../base/ids.ts";
import { copyOn, createdNodesOf, dataNodesOf, holdersOf, pinOf } from "../../facts/volumes/copies.ts";
import { mayHaveDataOf } from "../../facts/volumes/volume-users.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { listOf, putEntry, replaceList, restoreWaitOf } from "../../model/lists.ts";
import { CLEANUP_TIMEOUT_MS, type RemovedNode } from "../../model/nodes/host-leftovers.ts";
import type { Change, Node, SshAddress, Volume } from "../../model/records.ts";
import type { UnreportedHost, VolumePin } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { putPin } from "../../volumes/copy-list.ts";
import { discard, renameNode } from "../../volumes/discard.ts";
import { removeNodeFromDeletion, putDeletion } from "../volumes/volume-deletions.ts";

/** The result of cleaning a node's host during its removal. */
export type NodeRemoval = {
  /** False if the host was unreachable, so the agent and its containers may still run. */
  readonly isHostCleaned: boolean;
  /** The names of the volumes whose data was deleted from the host. */
  readonly deletedVolumeNames: ReadonlySet<string>;
};

/** Returns the volumes whose data is only on this node, sorted by name. Their services cannot run without it. */
export function volumesOnlyOn(state: State, id: NodeId): readonly Volume[] {
  return [...state.volume.values()]
    .filter((volume) => isDataOnlyOnNode(state, volume, pinOf(state, volume.id), id))
    .sort(byName);
}

/**
 * Whether only this node has the volume's data. Being pinned to the node is not enough: the volume must have been
 * created there. That is not required of external volumes, or of volumes that were moved or reassigned to the node
 * (`hasReplacedData`), because their data may already have been there.
 */
function isDataOnlyOnNode(state: State, volume: Volume, pin: VolumePin, id: NodeId): boolean {
  const nodeIds = dataNodesOf(pin);
  if (!nodeIds.includes(id) || !(createdNodesOf(pin).includes(id) || volume.external || pin.hasReplacedData === true))
    return false;
  return !nodeIds.some((other) => other !== id && state.node.has(other));
}

/**
 * Returns the changes to volume pins and pending deletions for a node's removal, plus a record of the removed node if
 * one is still needed.
 */
export function nodeRemovalChanges(state: State, node: Node, removal: NodeRemoval, nowMs: number): readonly Change[] {
  const pins = [...state.volumePin.values()].flatMap((pin) =>
    removeNodeFromPin(state, pin, node.id, removal.deletedVolumeNames),
  );
  // Drop pending deletions on this node, unless the data is known to exist there (`isKnownToHaveData`).
  const deletions = [...state.volumeDeletion.values()].flatMap((deletion) =>
    removeNodeFromDeletion(
      deletion,
      node.id,
      ({ isKnownToHaveData }) => isKnownToHaveData === true && !removal.deletedVolumeNames.has(deletion.id),
    ),
  );
  // A volume whose data was deleted starts empty, so its new backups must not displace the existing ones.
  const backups = volumesOnlyOn(state, node.id)
    .filter(({ name, external }) => removal.deletedVolumeNames.has(name) && !external)
    .flatMap((volume) => releaseBackupRepositories(state, volume.id));
  const changes = [...pins, ...deletions, ...backups];
  const { id, name, address, hostKey, jump } = node;
  const site = node.edge === undefined ? {} : { site: node.edge.site };
  // The gateways drop a removed edge node, so its host cannot be reached any more.
  const needsCleanup = !removal.isHostCleaned && node.edge === undefined;
  const cleanup = needsCleanup ? { cleanup: { untilMs: nowMs + CLEANUP_TIMEOUT_MS } } : {};
  const order = removal.isHostCleaned && { wasRemovedInOrder: true as const };
  const record: RemovedNode = { id, name, address, hostKey, jump, removedAtMs: nowMs, ...site, ...cleanup, ...order };
  if (!isRemovedNodeNeeded(stateAfter(state, changes), record)) return changes;
  return [...changes, { op: "put", kind: "removedNode", record }];
}

function removeNodeFromPin(
  state: State,
  pin: VolumePin,
  id: NodeId,
  deletedNames: ReadonlySet<string>,
): readonly Change[] {
  const volume = state.volume.get(pin.id);
  const isDeleted = volume === undefined || (deletedNames.has(volume.name) && !volume.external);
  const isOnlyCopy = volume !== undefined && isDataOnlyOnNode(state, volume, pin, id);
  if (!holdersOf(pin).includes(id) || (!isDeleted && isOnlyCopy)) return [];
  const next = discard(discard(pin, "current", [id]), "inactive", isDeleted ? [id] : []);
  return [putPin(isOnlyCopy ? { ...next, wasResetToEmpty: true } : next)];
}

/** True if a removed node's record must be kept: its host still needs cleaning, or has data that a volume refers to. */
export function isRemovedNodeNeeded(state: State, { id, cleanup }: RemovedNode): boolean {
  if (cleanup !== undefined) return true;
  if ([...state.volumePin.values()].some((pin) => holdersOf(pin).includes(id))) return true;
  return [...state.volumeDeletion.values()].some(({ targets }) => targets.some(({ nodeId }) => nodeId === id));
}

/** The properties by which a joining host is recognised. */
export type HostIdentity = {
  readonly hostKey: string;
  readonly address: SshAddress;
  /** The previous node ID, according to davit's own files on the host. */
  readonly formerId?: string | undefined;
  /** Set if the host joins as an edge node. */
  readonly edge?: { readonly site: string };
};

/**
 * Finds the removed node that a joining host used to be. If davit's files on the host contain a former node ID, that ID
 * is used. Otherwise the SSH host key is compared. Machines cloned from one image may share a key. In that case the
 * address is compared instead. A known address with a different key means that the host was reinstalled. It still
 * counts as that node, and a later check of its volumes shows whether it still has the data.
 */
export function findFormerNode(
  state: State,
  { hostKey, address, formerId, edge }: HostIdentity,
): RemovedNode | undefined {
  // An invited device names its keys without proof, so it cannot take the place of a node of the main site.
  const removedNodes = [...state.removedNode.values()]
    .filter(({ site }) => edge === undefined || site !== undefined)
    .sort((a, b) => b.removedAtMs - a.removedAtMs || compareText(a.id, b.id));
  const byFormerId = removedNodes.find(({ id }) => id === formerId);
  if (byFormerId !== undefined) return byFormerId;
  const nodeAtAddress = removedNodes.find(
    (candidate) =>
      candidate.site === edge?.site &&
      candidate.address.host === address.host &&
      candidate.address.port === address.port,
  );
  const nodesWithSameKey = removedNodes.filter((candidate) => candidate.hostKey === hostKey);
  const isKeyShared = nodesWithSameKey.length > 1 || [...state.node.values()].some((node) => node.hostKey === hostKey);
  return isKeyShared ? nodeAtAddress : (nodesWithSameKey[0] ?? nodeAtAddress);
}

/** Returns the names of the volumes whose data a joining host may have. The join removes the node `replacedId`. */
export function volumesOnRemovedNodes(state: State, replacedId?: NodeId): readonly string[] {
  const isRemoved = (id: NodeId): boolean => state.removedNode.has(id) || id === replacedId;
  const pinnedVolumes = [...state.volume.values()].filter(({ id }) => holdersOf(pinOf(state, id)).some(isRemoved));
  const pendingDeletions = [...state.volumeDeletion.values()].filter(({ targets }) =>
    targets.some(({ nodeId }) => isRemoved(nodeId)),
  );
  return [...new Set([...pinnedVolumes.map(({ name }) => name), ...pendingDeletions.map(({ id }) => id)])].sort();
}

/**
 * Returns the change that makes davit record the volumes of a joining host. davit then uses the volumes' history files
 * to find the newest data of each volume.
 */
export function awaitVolumesOf(state: State, node: Node): readonly Change[] {
  const others = listOf(state, "unreportedHost").filter(
    (other) => other.name !== node.name || (other.hasJoinedAfterBackup ?? other.wasRemoved) === true,
  );
  return replaceList(state, "unreportedHost", [...others, unreportedHostOf(node)]);
}

export function unreportedHostOf({ name, address, edge }: Node): UnreportedHost {
  return { name, host: address.host, ...(edge && { site: edge.site }) };
}

export type ReassignedVolumeData = {
  readonly changes: readonly Change[];
  /** The names of the volumes whose data is on the host. */
  readonly found: readonly string[];
  /** The names of the volumes that are pinned to the host, although it no longer has their data. */
  readonly missing: readonly string[];
  /** The names of the volumes on the host whose deletion has waited for it. */
  readonly awaitingDeletion: readonly string[];
};

/**
 * Reassigns a removed node's volume data to the new node of the same host. `existsByVolumeName` tells for each
 * queried volume whether the host still has it.
 */
export function reassignVolumeData(
  state: State,
  removedNode: RemovedNode,
  newNodeId: NodeId,
  existsByVolumeName: ReadonlyMap<string, boolean>,
): ReassignedVolumeData {
  const changes: Change[] = [];
  const found: string[] = [];
  const missing: string[] = [];
  const awaitingDeletion: string[] = [];
  for (const volume of state.volume.values()) {
    const pin = pinOf(state, volume.id);
    if (!holdersOf(pin).includes(removedNode.id)) continue;
    const isOnHost = existsByVolumeName.get(volume.name);
    const isCurrent = copyOn(pin, removedNode.id, "current") !== undefined;
    if (isOnHost === true) changes.push(putPin(renameNode(pin, removedNode.id, newNodeId)));
    if (isOnHost === false && !isCurrent) changes.push(putPin(discard(pin, "inactive", [removedNode.id])));
    if (isOnHost !== undefined && isCurrent) (isOnHost ? found : missing).push(volume.name);
  }
  for (const deletion of state.volumeDeletion.values()) {
    const targets = deletion.targets.flatMap((target) => {
      if (target.nodeId !== removedNode.id) return [target];
      return existsByVolumeName.get(deletion.id) === false
        ? []
        : [{ ...target, nodeId: newNodeId, wasHostAway: true as const }];
    });
    if (targets.some(({ nodeId }) => nodeId === newNodeId)) awaitingDeletion.push(deletion.id);
    if (deletion.targets.some(({ nodeId }) => nodeId === removedNode.id))
      changes.push(...putDeletion({ ...deletion, targets }));
  }
  // The host was cleaned when it rejoined, so no cleanup is pending any more.
  const { cleanup: _cleanup, ...rest } = removedNode;
  const record: RemovedNode = { ...rest, ...(missing.length === 0 ? {} : { hasRejoinedWithoutData: true }) };
  changes.push(
    isRemovedNodeNeeded(stateAfter(state, changes), record)
      ? { op: "put", kind: "removedNode", record }
      : { op: "delete", kind: "removedNode", id: removedNode.id },
  );
  return { changes, found: found.sort(), missing: missing.sort(), awaitingDeletion: awaitingDeletion.sort() };
}

/**
 * Keeps volumes on hold when a node is removed before davit has found their newest data. A removal does not say that
 * the host is dead: users also remove a node to add its host again. This also applies to a node that has answered,
 * because the copies are compared only when all have.
 */
export function awaitRemovedHost(state: State, node: Node): readonly Change[] {
  const wait = restoreWaitOf(state);
  if (node.confirmedDeadAtMs !== undefined && wait?.deadNodeIds.includes(node.id) !== true) return [];
  const isAfterRestore = wait !== undefined;
  const volumeIds = [...state.volume.values()]
    .filter(({ id }) => isAfterRestore || state.volumePin.get(id)?.conflict?.kind === "missing")
    .filter((volume) => mayHaveDataOf(state, volume, node))
    .map(({ id }) => id);
  const mayHaveAnyVolume = isAfterRestore && node.edge === undefined;
  if (!mayHaveAnyVolume && volumeIds.length === 0) return [];
  const host: UnreportedHost = {
    ...unreportedHostOf(node),
    port: node.address.port,
    wasRemoved: true,
    ...(!mayHaveAnyVolume && { volumeIds }),
  };
  return [putEntry("unreportedHost", host)];
}

/** Ends the wait for a host. It stays in the list, so that its data is compared if it joins after all. */
export function confirmHostDead(state: State, name: string): readonly Change[] {
  const hosts = listOf(state, "unreportedHost").map((host) =>
    host.name === name ? { name, host: host.host, ...(host.site && { site: host.site }) } : host,
  );
  return replaceList(state, "unreportedHost", hosts);
}

// Builds the API views of volumes.

import type { VolumeDeletionView, VolumeSizeView, VolumeView } from "#contract/volumes/volumes.ts";
import { lacksBackup, volumeProtectionOf } from "#core/backups/protection/protection.ts";
import { byName, compareBy, compareText } from "#core/base/compare.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { withSetFields } from "#core/base/set-fields.ts";
import { deletionBlocker, pinOfCurrentData } from "#core/commands/volumes/delayed-deletions.ts";
import { clusterOf, isNodeAway, nodeName } from "#core/facts/nodes/nodes.ts";
import { volumeBlockReason } from "#core/facts/volumes/blocked-volumes.ts";
import {
  copiesWith,
  holdersOf,
  isDataMissing,
  nodesUsingVolume,
  nodesWith,
  pinOf,
  tiedNodesOf,
} from "#core/facts/volumes/copies.ts";
import { nonTemplateVolumes, perReplicaVolumesOf } from "#core/facts/volumes/per-replica-volumes.ts";
import { expiresWithPreview } from "#core/facts/volumes/preview-volumes.ts";
import { volumeExists } from "#core/facts/volumes/removed-volumes.ts";
import {
  hasEarlierData,
  oldCopiesOf,
  oldDataNodesOf,
  volumeReplicaOf,
  writesInOldCopiesOf,
} from "#core/facts/volumes/volume-replicas.ts";
import { jobsDelayingTransfer, transferOf } from "#core/facts/volumes/volume-transfers.ts";
import {
  formerServicesOf,
  indexMounts,
  runningTasksByVolume,
  servicesMounting,
  servicesWithOldTasksUsing,
} from "#core/facts/volumes/volume-users.ts";
import { listOf } from "#core/model/lists.ts";
import type { PendingDataDeletion } from "#core/model/nodes/host-leftovers.ts";
import type { Node, Service, Volume } from "#core/model/records.ts";
import { findCluster, type State, type World } from "#core/model/world.ts";
import { upgradeWaitReason } from "#core/protocol/volume-operations.ts";
import { configurationGroupOf } from "#core/volumes/configuration-groups.ts";
import { otherVolumesToSwitch, sameMomentOf } from "#core/volumes/volume-groups.ts";
import { answerWithin } from "../../backend/answer-within.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../base/view-helpers.ts";
import { protectionView, volumeBackupView } from "./backup-views.ts";

const NODE_DOWN_REASON = "the node is down: the data is deleted when the node is back";

/**
 * Returns the volumes, sorted by name. Leaves out a volume that is only a template, from which each replica of a
 * service has received its own volume.
 */
export function volumeViews(state: State): readonly VolumeView[] {
  const [tasks, servicesOf] = [runningTasksByVolume(state), indexMounts(state)];
  return nonTemplateVolumes(state)
    .map((volume) => volumeView(state, volume, tasks, servicesOf(volume)))
    .sort(byName);
}

/** Names the removed volumes whose data was left on the node. */
export function keptVolumesOn({ state }: World, { id }: Node): readonly string[] | undefined {
  const volumes = listOf(state, "removedVolume").filter(({ nodeIds }) => nodeIds.includes(id));
  return volumes.length === 0 ? undefined : volumes.map(({ name }) => name);
}

function oldCopiesOnRemovedNodes(
  state: State,
  ids: readonly NodeId[],
): Pick<VolumeView, "oldOnRemoved" | "oldOnReplaced"> {
  const removed = ids.filter((id) => !state.node.has(id));
  const replaced = removed.filter((id) => state.removedNode.get(id)?.hasRejoinedWithoutData === true);
  return {
    ...(removed.length > 0 && { oldOnRemoved: removed.map((id) => nodeName(state, id)) }),
    ...(replaced.length > 0 && { oldOnReplaced: replaced.map((id) => nodeName(state, id)) }),
  };
}

/**
 * Builds the view of a volume. A service can have a separate volume for each of its replicas. `replicas` lists the
 * names of those volumes, and `replica` is the number of the replica that such a volume belongs to. `copy` is the
 * standby copy of the data on another node. `oldOn` lists the nodes with outdated data. `replaced` is set if this
 * volume preserves data that an import or restore overwrote, and names the original volume. `tiedTo` lists the nodes
 * whose data the non-global services use, if a global service also mounts the volume.
 */
export function volumeView(
  state: State,
  volume: Volume,
  tasks = runningTasksByVolume(state),
  services = servicesMounting(state, volume),
): VolumeView {
  const { id, name, stack, driver, external, index, replica, originalName } = volume;
  const pin = pinOf(state, id);
  const [ids, tied, foreign] = [nodesWith(pin, "current"), tiedNodesOf(pin), nodesWith(pin, "foreign")];
  const oldNodeIds = oldDataNodesOf(state, volume);
  const removedNodes = ids.filter((nodeId) => !state.node.has(nodeId)).map((nodeId) => nodeName(state, nodeId));
  const formerServices = services.length === 0 && ids.length > 0 ? formerServicesOf(state, volume) : [];
  const oldCopyWrites = writesInOldCopiesOf(state, volume).map(({ nodeId, sinceMs, untilMs }) => ({
    node: nodeName(state, nodeId),
    ...(sinceMs !== undefined && { since: toIsoTime(sinceMs) }),
    ...(untilMs !== undefined && { until: toIsoTime(untilMs) }),
  }));
  const replicas = perReplicaVolumesOf(state, volume).map((replicaVolume) => replicaVolume.name);
  return {
    id,
    name,
    ...optionalField("stack", stack),
    driver,
    external,
    ...optionalField("isDeclaredExternal", volume.isDeclaredExternal),
    ...(replicas.length === 0 ? {} : { replicas }),
    ...optionalField("replica", replica?.slot),
    ...optionalField("folder", volume.folder?.path),
    ...(configurationGroupOf(state, volume) && { isConfiguration: true as const }),
    nodes: ids.flatMap((nodeId) => state.node.get(nodeId)?.name ?? []),
    ...(ids.length > 1 && tied.length > 0 && { tiedTo: tied.map((nodeId) => nodeName(state, nodeId)) }),
    ...(removedNodes.length === 0 ? {} : { removedNodes }),
    ...(oldNodeIds.length === 0 ? {} : { oldOn: oldNodeIds.map((nodeId) => nodeName(state, nodeId)) }),
    ...oldCopiesOnRemovedNodes(state, oldNodeIds),
    ...(foreign.length > 0 && { otherDataOn: foreign.map((nodeId) => nodeName(state, nodeId)) }),
    ...(originalName === undefined
      ? {}
      : {
          replaced: {
            volume: originalName,
            at: toIsoTime(volume.createdAtMs),
            ...(pin.wasBroughtBack !== true && optionalField("isKeptCopy", volume.isKeptAfterDataLoss)),
          },
        }),
    ...(expiresWithPreview(volume) && { expiresAt: toIsoTime(volume.expiresAtMs) }),
    ...(mayHaveUnknownServices(state, volume) && { mayHaveUnknownServices: true as const }),
    ...dataStateFields(state, volume),
    ...optionalField("replacedData", replacedDataView(state, volume)),
    ...switchesWithField(state, volume, originalName === undefined ? oldNodeIds : []),
    ...(oldCopyWrites.length > 0 && { oldCopyWrites }),
    ...optionalField("skippedBackup", skippedBackupView(state, volume)),
    ...optionalField("outsidePaths", pin.outsidePaths),
    ...optionalField("copy", standbyCopyView(state, volume)),
    ...optionalField("transfer", transferView(state, volume)),
    ...backupFields(state, volume, services),
    services: [...services, ...servicesWithOldTasksUsing(state, volume, tasks)].map((service) => service.name).sort(),
    ...(formerServices.length > 0 && { formerServices: formerServices.map((service) => service.name).sort() }),
    index,
  };
}

function backupFields(
  state: State,
  volume: Volume,
  services: readonly Service[],
): Pick<VolumeView, "backup" | "protection" | "lacksBackup" | "isBackupHidden"> {
  const protection = volumeProtectionOf(state, volume, services);
  const hasNone = protection.data.kind === "volume" && lacksBackup(state, protection);
  const isHidden = findCluster(state)?.isBackupHidden === true;
  const isKnown = !isHidden || protection.plans.length > 0 || protection.last !== undefined;
  const isData = (volume.originalName ?? volume.perReplica) === undefined;
  return {
    ...optionalField("backup", volumeBackupView(state, volume, protection)),
    ...(isData && isKnown && { protection: protectionView(protection) }),
    ...(hasNone && (isHidden ? { isBackupHidden: true } : { lacksBackup: true })),
  };
}

export function switchesWithField(
  state: State,
  volume: Volume,
  nodeIds: readonly NodeId[],
): Pick<VolumeView, "switchesWith"> {
  const switchesWith = nodeIds
    .map((id) => ({ node: nodeName(state, id), volumes: otherVolumesToSwitch(state, volume, id) }))
    .filter(({ volumes }) => volumes.length > 0);
  return switchesWith.length === 0 ? {} : { switchesWith };
}

function skippedBackupView(state: State, { id }: Volume): VolumeView["skippedBackup"] {
  const backup = state.volumePin.get(id)?.skippedBackup;
  return (
    backup && { snapshot: backup.snapshot, newerByMs: backup.newerByMs, promotedAt: toIsoTime(backup.promotedAtMs) }
  );
}

type DataStateFields = Pick<
  VolumeView,
  "lastUsed" | "hold" | "isMissing" | "missingOn" | "isForgotten" | "noCopyReason" | "emptyOn"
>;

/**
 * Returns the fields about the state of the volume's data. `lastUsed` says when each node's outdated or conflicting
 * data was last used. `hold` explains why tasks may not use the volume yet. `isMissing` means that the data was deleted
 * outside davit. `noCopyReason` explains why the volume has no standby copy.
 */
function dataStateFields(state: State, volume: Volume): DataStateFields {
  const pin = pinOf(state, volume.id);
  const [current, inactive] = [copiesWith(pin, "current"), copiesWith(pin, "inactive")];
  const nodeIdsInUse = pin.conflict === undefined ? [] : nodesUsingVolume(state, volume);
  const lastUsed = [...(pin.conflict === undefined ? [] : current), ...inactive].flatMap(({ nodeId, usedAtMs }) => {
    if (usedAtMs === undefined) return [];
    const isInUse = nodeIdsInUse.includes(nodeId);
    return [{ node: nodeName(state, nodeId), at: toIsoTime(usedAtMs), ...(isInUse && { isInUse }) }];
  });
  const emptyOn = inactive.flatMap(({ nodeId, isEmpty }) => (isEmpty ? nodeName(state, nodeId) : []));
  const missingOn = current.flatMap(({ nodeId, presence }) => (presence === "missing" ? nodeName(state, nodeId) : []));
  return withSetFields<DataStateFields>({
    lastUsed: lastUsed.length > 0 && lastUsed,
    emptyOn: emptyOn.length > 0 && emptyOn,
    hold: volumeBlockReason(state, volume),
    isMissing: isDataMissing(pin),
    missingOn: missingOn.length > 0 && pin.isShared && missingOn,
    isForgotten: pin.wasResetToEmpty,
    noCopyReason: pin.noReplicaReason,
  });
}

/** Lists the volume's replaced data on nodes that answer, the most recently replaced first. */
function replacedDataView(state: State, volume: Volume): VolumeView["replacedData"] {
  const entries = [...state.volume.values()]
    .filter(({ originalName, stack }) => originalName === volume.name && (stack ?? volume.stack) === volume.stack)
    .sort((a, b) => b.createdAtMs - a.createdAtMs || a.name.localeCompare(b.name))
    .flatMap((replaced) => {
      const { id, name, createdAtMs } = replaced;
      const [nodeId] = nodesWith(pinOf(state, id), "current");
      if (nodeId === undefined || isNodeAway(state, nodeId)) return [];
      const sameMoment = optionalField("sameMoment", sameMomentOf(state, replaced));
      return [{ name, node: nodeName(state, nodeId), at: toIsoTime(createdAtMs), ...sameMoment }];
    });
  return entries.length === 0 ? undefined : entries;
}

/** Builds the view of the standby copy. The stored records call it a "volume replica"; it is not a service replica. */
function standbyCopyView(state: State, { id }: Volume): VolumeView["copy"] {
  const replica = volumeReplicaOf(state, id);
  if (replica === undefined) return undefined;
  const { nodeId, snapshotAtMs, lastError, volumeIds } = replica;
  const goneIds = volumeIds.filter((other) => isDataMissing(pinOf(state, other)));
  return {
    node: nodeName(state, nodeId),
    ...(snapshotAtMs === undefined ? {} : { at: toIsoTime(snapshotAtMs) }),
    ...(hasEarlierData(replica) && { isOfEarlierData: true as const }),
    ...(goneIds.includes(id) && goneIds.length < volumeIds.length && { includesIntactVolumes: true as const }),
    ...(volumeIds.length > 1 && { includesOtherVolumes: true as const }),
    ...optionalField("message", lastError),
  };
}

/** Builds the view of a transfer in progress. `isHeld` means that the volume is locked until its data is in place. */
function transferView(state: State, { id }: Volume): VolumeView["transfer"] {
  const transfer = transferOf(state, id);
  if (transfer === undefined) return undefined;
  const { from, to, isLocked = false, lastError, failedAttempts } = transfer;
  const lostNodeId = [from, to].find((nodeId) => state.nodeStatus.get(nodeId ?? "")?.lastSeenAtMs !== undefined);
  const lostNodeReason = lostNodeId && `${nodeName(state, lostNodeId)} does not answer`;
  const waitsFor = jobsDelayingTransfer(state, transfer);
  return {
    ...(from === undefined ? {} : { from: nodeName(state, from) }),
    to: nodeName(state, to),
    isHeld: isLocked,
    ...(waitsFor.length === 0 ? {} : { waitsFor }),
    ...optionalField("message", lostNodeReason ?? upgradeWaitReason(state, transfer) ?? lastError),
    ...optionalField("failedTries", failedAttempts),
  };
}

/** A node measures for up to 8 s, and the command line waits 10 s for the coordinator. */
export const SIZES_TIMEOUT_MS = 9_500;

/**
 * Returns the sizes of volumes, querying all nodes in parallel. Data on removed nodes is omitted.
 */
export async function volumeSizes(
  { backend, nodeStreamLimits, options }: ApiDependencies,
  actor: Actor,
  volumes: readonly Volume[],
): Promise<readonly VolumeSizeView[]> {
  const { state } = backend.world();
  const volumeNamesByNode = new Map<NodeId, string[]>();
  for (const { id, name } of volumes) {
    const pin = pinOf(state, id);
    for (const nodeId of isDataMissing(pin) ? nodesWith(pin, "inactive") : holdersOf(pin))
      if (state.node.has(nodeId)) volumeNamesByNode.set(nodeId, [...(volumeNamesByNode.get(nodeId) ?? []), name]);
  }
  const unreachable = (nodeId: NodeId, names: readonly string[], message: string): readonly VolumeSizeView[] =>
    names.map((volume) => ({ volume, node: nodeName(state, nodeId), isUnreachable: true, message }));
  const measure = async (nodeId: NodeId, names: readonly string[]): Promise<readonly VolumeSizeView[]> => {
    const node = nodeName(state, nodeId);
    const ask = <Result>(call: () => Promise<Result>): Promise<Result> =>
      nodeStreamLimits.during(actor, { id: nodeId, name: node }, call);
    try {
      const sizes = await ask(() => backend.volumeSizes(nodeId, names));
      const isComplete = names.every((name) => sizes.has(name));
      const missing = isComplete ? [] : await ask(() => backend.missingVolumes(nodeId, names));
      const continued = await ask(() => findContinuedCopies(backend, volumes, nodeId));
      return names.map((volume) => {
        if (missing.includes(volume)) return { volume, node, isMissing: true, message: "the node does not have it" };
        const size = sizes.get(volume);
        return {
          volume,
          node,
          ...(size === undefined ? { message: "measuring its size timed out" } : { bytes: size }),
          ...(continued.includes(volume) && { isCoveredByCurrentData: true }),
        };
      });
    } catch (error) {
      return unreachable(nodeId, names, reasonOf(error));
    }
  };
  const queries = [...volumeNamesByNode].map(([id, names]) =>
    answerWithin(
      options.clock,
      SIZES_TIMEOUT_MS,
      measure(id, names),
      unreachable(id, names, "it did not answer in time"),
    ),
  );
  const compare = (a: VolumeSizeView, b: VolumeSizeView): number =>
    compareText(`${a.volume} ${a.node}`, `${b.volume} ${b.node}`);
  return (await Promise.all(queries)).flat().sort(compare);
}

/** Returns the old copies that moves have left on the node, and that the current data still continues. */
async function findContinuedCopies(
  backend: ApiDependencies["backend"],
  volumes: readonly Volume[],
  nodeId: NodeId,
): Promise<readonly string[]> {
  const { state } = backend.world();
  const moved = volumes.filter((volume) =>
    oldCopiesOf(state, volume).some((copy) => copy.nodeId === nodeId && copy.cause === "moved"),
  );
  const byCurrentNode = Map.groupBy(moved, ({ id }) => nodesWith(pinOf(state, id), "current")[0]);
  const queries = [...byCurrentNode].map(async ([currentNodeId, group]) => {
    if (currentNodeId === undefined || !backend.world().state.node.has(currentNodeId)) return [];
    const names = group.map(({ name }) => name);
    // A failure of the other node must not hide this node's sizes. The copies then count as having their own writes.
    return await backend.continuedOldCopies(nodeId, currentNodeId, names).catch(() => []);
  });
  return (await Promise.all(queries)).flat();
}

/**
 * Lists the pending deletions of volume data. A node is listed only if it is known to have data (`isKnownToHaveData`)
 * or the deletion failed although the node answers. `isKept` means that the volume itself still exists.
 */
export function volumeDeletionViews(world: World): readonly VolumeDeletionView[] {
  const deletions = [...world.state.volumeDeletion.values()].flatMap(
    ({ id: volume, stack, requestedAtMs, targets }) => {
      const relevantTargets = targets.filter(
        ({ nodeId, isKnownToHaveData, failure }) =>
          isKnownToHaveData === true || (failure !== undefined && world.presence.get(nodeId) === "ready"),
      );
      const nodes = relevantTargets.map((target) => ({
        node: nodeName(world.state, target.nodeId),
        message: deletionDelayReason(world, volume, target),
        ...optionalField("failure", target.failure),
      }));
      if (nodes.length === 0) return [];
      const keptField = volumeExists(world.state, volume) ? ({ isKept: true } as const) : {};
      return [{ volume, ...optionalField("stack", stack), ...keptField, askedAt: toIsoTime(requestedAtMs), nodes }];
    },
  );
  return [...deletions, ...leftoverStagingVolumeViews(world)].sort(compareBy((one) => one.volume));
}

/**
 * Lists the staging volumes (temporary volumes for incoming data) that remain after an operation has ended. Such a
 * volume is listed only if its node is down or its deletion failed; the others are being deleted right now. `isPartial`
 * means that the data is incomplete.
 */
function leftoverStagingVolumeViews({ state, presence }: World): readonly VolumeDeletionView[] {
  return listOf(state, "stagingLeftover").flatMap(({ nodeId, name, sinceMs, failure }) => {
    const isDown = presence.get(nodeId) !== "ready";
    const message = isDown ? NODE_DOWN_REASON : failure;
    if (message === undefined || !state.node.has(nodeId)) return [];
    const node = { node: nodeName(state, nodeId), message, ...optionalField("failure", isDown ? undefined : failure) };
    return [{ volume: name, isPartial: true, askedAt: toIsoTime(sinceMs), nodes: [node] }];
  });
}

function deletionDelayReason(world: World, volume: string, target: PendingDataDeletion): string {
  switch (deletionBlocker(world, volume, target)) {
    case "removed":
      return "the node was removed: the data is deleted when the host joins again";
    case "down":
      return `${NODE_DOWN_REASON}${cancelDeletionHint(world.state, volume, target.nodeId)}`;
    case "last copy":
      return "the node with the current data does not answer, so this copy may be all that is left";
    case "used":
      return "";
    case undefined:
      return target.failure ?? "";
  }
}

function cancelDeletionHint(state: State, data: string, nodeId: NodeId): string {
  const volume = state.volume.get(pinOfCurrentData(state, data, nodeId)?.id ?? "");
  return volume === undefined
    ? ""
    : `. To keep it, run \`davit volume use ${volume.name} --node ${nodeName(state, nodeId)}\` first`;
}

function mayHaveUnknownServices(state: State, { id, isUnclaimed }: Volume): boolean {
  return isUnclaimed === true || clusterOf(state).restore !== undefined || state.possiblyUsedVolume.has(id);
}

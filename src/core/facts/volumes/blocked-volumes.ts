// Tells whether a volume is blocked because davit does not know which copy of its data is the newest. No new task may
// mount such a volume, and its data is not copied or pruned. Running tasks continue. Pure.

import { DavitError } from "../../base/errors.ts";
import type { NodeId, VolumeId } from "../../base/ids.ts";
import { listOf, restoreWaitOf } from "../../model/lists.ts";
import type { Task, Volume } from "../../model/records.ts";
import type { UnreportedHost, VolumePin } from "../../model/volumes/volume-pin.ts";
import { findCluster, type State } from "../../model/world.ts";
import { isStoredAsLost } from "../nodes/nodes.ts";
import { addAgainCommand } from "./add-again.ts";
import { copyOn, holdersOf, isMountedByTyingService, nodesUsingVolume, pinOf } from "./copies.ts";
import { volumeReplicaOf } from "./volume-replicas.ts";
import { uncopyableReason } from "./volume-transfers.ts";

export type VolumeBlockReason = { readonly reason: string; readonly hint: string };

/**
 * Whether nodes record the history of this volume's data. The coordinator compares these histories to find the newest
 * copy. There is no history for a volume that davit cannot copy, for the template of per-replica volumes
 * (`perReplica`), or for a volume that keeps another volume's replaced data (`originalName`).
 */
export function tracksDataHistory(volume: Volume): boolean {
  return uncopyableReason(volume) === undefined && volume.perReplica !== true && volume.originalName === undefined;
}

/** Whether the volume's current data is known to have a history on this node. */
export function hadHistoryOn(state: State, { id }: Volume, nodeId: NodeId): boolean {
  return copyOn(pinOf(state, id), nodeId, "current")?.hasHistory === true;
}

/** Whether the node has reported that its data has the volume's current generation. */
export function hadGenerationOn(pin: VolumePin | undefined, nodeId: NodeId): boolean {
  return copyOn(pin, nodeId, "current")?.dataId !== undefined;
}

/**
 * Returns the names of the hosts that may hold the only copy of a volume's data. This applies only if the volume has no
 * recorded data on any node. These hosts joined after the backup from which the coordinator was
 * restored, or were removed since. The volume may have existed on them without the coordinator knowing.
 */
export function unknownHostsThatMayHaveData(state: State, { id }: Volume): readonly string[] {
  if (state.unreportedHost.size === 0 || hasRecordedData(state, id)) return [];
  return awaitedHostNames(listOf(state, "unreportedHost"), id);
}

/** Returns the names of the hosts that are not nodes of the cluster, and may have data of the volume. */
export function awaitedHostNames(hosts: readonly UnreportedHost[], id: VolumeId): readonly string[] {
  return hosts
    .filter((host) => (host.hasJoinedAfterBackup ?? host.wasRemoved) === true && (host.volumeIds?.includes(id) ?? true))
    .map(({ name }) => name);
}

export function removedHostNames(hosts: readonly UnreportedHost[], id: VolumeId): readonly string[] {
  const removed = hosts.filter(({ wasRemoved }) => wasRemoved === true);
  return [...new Set(awaitedHostNames(removed, id))];
}

/** Returns the command for the first of these hosts that is no node, as the end of a sentence. */
function addCommandNote(state: State, names: readonly string[]): string {
  const host = listOf(state, "unreportedHost").find(
    ({ name, hasJoinedAfterBackup, wasRemoved }) => names.includes(name) && (hasJoinedAfterBackup ?? wasRemoved),
  );
  return host === undefined ? "" : `: ${addAgainCommand(host)}`;
}

/** Returns the hosts that must list their volumes, or be confirmed dead, before davit can tell where the newest data is. */
function awaitedHostsOf(
  state: State,
  volume: Volume,
): { cause: keyof typeof AWAITED_TEXTS; names: readonly string[] } | undefined {
  const [wait, unreportedHosts] = [restoreWaitOf(state), listOf(state, "unreportedHost")];
  if (wait !== undefined) return { cause: "restore", names: wait.nodeNames };
  if (unreportedHosts.length === 0) return undefined;
  const { conflict } = pinOf(state, volume.id);
  const isNew = conflict === undefined && !hasRecordedData(state, volume.id);
  // Such a node has just joined with the volumes of another cluster, or has not answered since a restore.
  const unlisted = [...state.node.values()].filter(
    ({ name, confirmedDeadAtMs }) =>
      confirmedDeadAtMs === undefined && unreportedHosts.some((host) => host.name === name),
  );
  const lists = [
    {
      cause: "removed",
      names: isNew || conflict?.kind === "missing" ? removedHostNames(unreportedHosts, volume.id) : [],
    },
    { cause: "unknown", names: unknownHostsThatMayHaveData(state, volume) },
    { cause: "unlisted", names: isNew ? unlisted.map(({ name }) => name) : [] },
  ] as const;
  return lists.find(({ names }) => names.length > 0);
}

/** `add` ends a sentence with the command that adds the host, and `dead` is the command that ends the wait. */
type Words = Readonly<Record<"hosts" | "add" | "dead" | "ifNew", string>>;

const AWAITED_TEXTS = {
  restore: ({ hosts, dead }) => ({
    reason: `the coordinator was restored, and ${hosts} may have newer data`,
    hint: `wait until every node has answered. If one is gone for good, run ${dead}`,
  }),
  removed: ({ hosts, add, dead }) => ({
    reason: `newer data may be on ${hosts}, which was removed before davit could compare the copies`,
    hint: `add that host again${add}. If it is gone for good, run ${dead}`,
  }),
  unknown: ({ hosts, add, dead, ifNew }) => ({
    reason: `its data may be on ${hosts}, which joined after the backup that the coordinator was restored from`,
    hint: `add that host again${add}. If it is gone for good, run ${dead}. ${ifNew}`,
  }),
  unlisted: ({ hosts, dead, ifNew }) => ({
    reason: `its data may be on ${hosts}, whose volumes davit has not listed yet`,
    hint: `wait until that node answers. If it is gone for good, run ${dead}. ${ifNew}`,
  }),
} satisfies Record<string, (words: Words) => VolumeBlockReason>;

export function hasRecordedData(state: State, id: Volume["id"]): boolean {
  return holdersOf(pinOf(state, id)).length > 0;
}

/** Returns why the volume is blocked, or undefined if it is not. */
export function volumeBlockReason(state: State, volume: Volume): VolumeBlockReason | undefined {
  if (!tracksDataHistory(volume)) return undefined;
  const awaited = awaitedHostsOf(state, volume);
  if (awaited !== undefined)
    return AWAITED_TEXTS[awaited.cause]({
      hosts: awaited.names.join(", "),
      add: addCommandNote(state, awaited.names),
      dead: `\`davit node confirm-dead ${awaited.names.length === 1 ? awaited.names.join() : "NODE"}\``,
      ifNew: `If the volume is new, run \`davit volume adopt ${volume.name} --node NODE\``,
    });
  const conflict = state.volumePin.get(volume.id)?.conflict;
  if (conflict === undefined) return changedMountReason(state, volume);
  const noCopyAdvice = `If no copy is left, run \`davit volume adopt ${volume.name} --node NODE\`, and then restore a backup if there is one`;
  if (conflict.kind === "missing")
    return {
      reason: `newer data may be on ${conflict.nodes.join(", ") || "a node that has not answered"}`,
      hint: `bring that node back, or add it again${addCommandNote(state, conflict.nodes)}. If the node or its data is gone for good, ${chooseCopyAdvice(state, volume)}. ${noCopyAdvice}`,
    };
  if (conflict.kind === "untied")
    return isMountedByTyingService(state, volume)
      ? {
          reason:
            "a global service has given it separate data on each node, and davit cannot tell which node has the data of the other services",
          hint: `compare the nodes' data in \`davit volume ls\`, and choose one: \`davit volume use ${volume.name} --node NODE\``,
        }
      : undefined;
  const { nodes, successorNode } = conflict;
  if (nodes.length === 1 && conflict.lineages.length === 0)
    return {
      reason: `${nodes.join()} has data under this name that has no history, so davit cannot tell whether it is the newest`,
      hint: `to use it, run \`davit volume use ${volume.name} --node ${nodes.join()}\`. ${noCopyAdvice}`,
    };
  const successorNote =
    successorNode === undefined
      ? ""
      : `. The volume last changed to the data on ${successorNode}, for example by a promotion`;
  return {
    reason:
      nodes.length > 1
        ? `the copies on ${nodes.join(" and ")} may each have writes that the other lacks${successorNote}`
        : `the data history recorded on ${nodes.join()} says that the data there is not the current data. That may be on a disk that is not mounted, hidden below a mount, or in a newer backup (\`davit volume snapshots ${volume.name}\`)`,
    hint: `${chooseCopyAdvice(state, volume)}. ${noCopyAdvice}`,
  };
}

/** The command names the newest copy, or the only one that can be used. Otherwise the user must choose. */
function chooseCopyAdvice(state: State, volume: Volume): string {
  const pin = pinOf(state, volume.id);
  const copyNodeIds = new Set([...holdersOf(pin), volumeReplicaOf(state, volume.id)?.nodeId]);
  const usable = [...state.node.values()]
    .filter(({ id }) => copyNodeIds.has(id) && !copyOn(pin, id, "inactive")?.isEmpty && !isStoredAsLost(state, id))
    .map(({ name }) => name);
  const newest = nodeWithNewestCopy(state, volume);
  const node = usable.find((name) => name === newest || usable.length === 1) ?? "NODE";
  const note = newest === undefined ? "" : `. Of the known copies, the one on ${newest} was used or renewed last`;
  return `compare the copies in \`davit volume ls\`, and choose one: \`davit volume use ${volume.name} --node ${node}\`. The others are kept${note}`;
}

/** Returns the name of the node with the newest copy that has files, if there are several times to compare. */
function nodeWithNewestCopy(state: State, volume: Volume): string | undefined {
  const { id } = volume;
  // The recorded time of a copy in use can be older than the last renewal of its second copy.
  const inUse = nodesUsingVolume(state, volume).filter(
    (nodeId) => state.nodeStatus.get(nodeId)?.lastSeenAtMs === undefined,
  );
  const pin = pinOf(state, id);
  const replica = volumeReplicaOf(state, id);
  const [newest, next] = [...state.node.values()]
    .flatMap(({ id: nodeId, name }) => {
      const recordedMs =
        nodeId === replica?.nodeId ? replica.snapshotAtMs : copyOn(pin, nodeId, "current", "inactive")?.usedAtMs;
      const atMs = inUse.includes(nodeId) ? Number.MAX_SAFE_INTEGER : recordedMs;
      return atMs === undefined || copyOn(pin, nodeId, "inactive")?.isEmpty ? [] : [{ name, atMs }];
    })
    .sort((a, b) => b.atMs - a.atMs);
  if (newest === undefined || next === undefined || newest.atMs === next.atMs) return undefined;
  return newest.name;
}

function changedMountReason(state: State, { name }: Volume): VolumeBlockReason | undefined {
  for (const item of findCluster(state)?.restore?.missing ?? [])
    if (item.kind === "service" && item.heldVolumes?.includes(name) === true && state.service.has(item.serviceId ?? ""))
      return {
        reason: `the coordinator was restored, and ${item.description}`,
        hint: `deploy ${item.stack === undefined ? item.name : `the stack ${item.stack}`} again. If ${item.name} still uses ${name}, \`davit restore --dismiss\` also ends the wait`,
      };
  return undefined;
}

/**
 * Whether a task that is already placed must not start with the volume, because its node may not have the newest data.
 * The tasks of a global service (`boundNodeId`) never wait, because each node has its own data. The removal of a service
 * can end a hold before the planner has stopped its tasks, so those go on waiting.
 */
export function isOnHoldFor(state: State, volume: Volume, { serviceId, nodeId, boundNodeId }: Task): boolean {
  if (boundNodeId !== undefined) return false;
  if (!state.service.has(serviceId)) return true;
  return (copyOn(pinOf(state, volume.id), nodeId, "inactive") ?? volumeBlockReason(state, volume)) !== undefined;
}

/** Throws an error with the code `conflict` if the volume is blocked. */
export function checkNotBlocked(state: State, volume: Volume, errorPrefix: string): void {
  const blockReason = volumeBlockReason(state, volume);
  if (blockReason !== undefined)
    throw new DavitError("conflict", `${errorPrefix}: ${blockReason.reason}`, { hint: blockReason.hint });
}

// Chooses the node for a task: filters find the eligible nodes, and scores rank them. The ranking is cached for the
// next task of the same service, because a placement changes only one node. Placing a thousand tasks therefore costs
// little more than a thousand single-node checks. Pure.

import { compareText } from "../base/compare.ts";
import type { NodeId } from "../base/ids.ts";
import { rebuildWaitReason } from "../facts/cluster/rebuild.ts";
import type { NodeLabel } from "../facts/nodes/constraint.ts";
import { engineDownCondition } from "../facts/nodes/nodes.ts";
import { volumeBlockReason } from "../facts/volumes/blocked-volumes.ts";
import { type FolderTie, folderTiesOf, nodeOfPin } from "../facts/volumes/host-folders.ts";
import { inheritedVolumesField } from "../facts/volumes/image-volumes.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { isOnlyReplicaLeft } from "../facts/volumes/volume-replicas.ts";
import { type LockedVolume, lockedVolumes } from "../facts/volumes/volume-transfers.ts";
import { LEASE_MS } from "../model/nodes/lease.ts";
import type { GenericResourceIds, HostPort, Node } from "../model/records.ts";
import type { ImageVolumes } from "../model/services/mounts.ts";
import type { FolderPin } from "../model/volumes/volume-pin.ts";
import type { World } from "../model/world.ts";
import type { ClusterUsage, RankedNodes } from "./cluster-usage.ts";
import { isEligibleOnceConnected, type FilterFailure, filterFailure } from "./filters.ts";
import { hostPortsFor, pickGenericIds, type NodeUsage } from "./node-usage.ts";
import type { PlacementRequest } from "./placement-request.ts";
import { findPreemption, type Preemption } from "./preempt.ts";
import { constrainedServices, nodeComparator, scoresOf, sortedByScores } from "./ranking.ts";
import { type SchedulingContext, schedulingContext, colocatedTask } from "./scheduling-context.ts";
import { type StackPlace, stackPlaceOf } from "./stack-node.ts";

export type Allocation = {
  readonly nodeId: NodeId;
  readonly address: string;
  readonly hostPorts: readonly HostPort[];
  readonly generic?: GenericResourceIds;
  readonly imageVolumes?: ImageVolumes;
};
export type Placement =
  | { readonly placed: Allocation }
  /**
   * The reason why the task is not placed. `isWaitingForNodes` is set if possibly eligible nodes are about to connect.
   */
  | { readonly reason: string; readonly isWaitingForNodes?: true; readonly waitsFor?: "transfer" };

/** Returns the node for a task, or the reason why there is none. */
export function place(world: World, cluster: ClusterUsage, nowMs: number, request: PlacementRequest): Placement {
  const rebuildReason = rebuildWaitReason(world.state, request.serviceId);
  if (rebuildReason !== undefined) return { reason: rebuildReason };
  const context = schedulingContext(world, cluster, nowMs, request);
  if (shouldWaitForNodes(context)) return { reason: CONNECTING_REASON, isWaitingForNodes: true };
  const bestNode = canReuseRanking(context) ? bestFromRanking(context) : undefined;
  const placed = bestNode === undefined ? undefined : allocationOn(bestNode, context);
  return placed === undefined ? scanAllNodes(context) : { placed };
}

/**
 * The wait reason while nodes are still connecting. It names no nodes, so that the task's record does not change with
 * each node that connects.
 */
const CONNECTING_REASON = `more nodes may connect within ${LEASE_MS / 1_000} s, and otherwise the first node would get all tasks`;

/**
 * Whether possibly eligible nodes are about to connect. Placement waits for those nodes. Otherwise the first node to
 * connect would get all waiting tasks.
 */
function shouldWaitForNodes(context: SchedulingContext): boolean {
  if ((context.world.connecting?.size ?? 0) === 0) return false;
  const fixedNode = fixedNodeOrReason(context);
  if (typeof fixedNode === "string") return false;
  return [...(fixedNode?.usages ?? context.cluster.nodes)].some((usage) => isEligibleOnceConnected(context, usage));
}

/** Finds the best node by checking every node, without the cached ranking. */
function scanAllNodes(context: SchedulingContext): Placement {
  const { world, cluster, request } = context;
  const fixedNode = fixedNodeOrReason(context);
  if (typeof fixedNode === "string") return { reason: fixedNode };
  const failures: FilterFailure[] = [];
  const isBetter = nodeComparator(scoresOf(context));
  let bestNode: NodeUsage | undefined;
  for (const usage of fixedNode === undefined ? cluster.nodes : fixedNode.usages) {
    const failure = filterFailure(context, usage);
    if (failure !== undefined) failures.push(failure);
    else if (bestNode === undefined || isBetter(usage, bestNode)) bestNode = usage;
  }
  const placed = bestNode === undefined ? undefined : allocationOn(bestNode, context);
  if (placed !== undefined) return { placed };
  const reason = unavailableVolumeReason(world, cluster, request) ?? summariseFailures(failures, fixedNode);
  return lockOf(world, request) === undefined ? { reason } : { reason, waitsFor: "transfer" };
}

function allocationOn(usage: NodeUsage, { world, request }: SchedulingContext): Allocation | undefined {
  const address = usage.addresses.next(world);
  const hostPorts = hostPortsFor(world.state, usage, request.template.ports, request.serviceId);
  const ids = pickGenericIds(usage, request.template.resources.reservations);
  if (address === undefined || ids === undefined || "takenPort" in hostPorts) return undefined;
  return {
    nodeId: usage.node.id,
    address,
    hostPorts,
    ...(Object.keys(ids).length === 0 ? {} : { generic: ids }),
    ...inheritedVolumesField(world.state, request, usage.node.id),
  };
}

/**
 * Finds a node where stopping lower-priority tasks makes room for this task, and reserves the resources there. Returns
 * undefined if there is no such node or preemption is not allowed.
 */
export function planPreemption(
  world: World,
  cluster: ClusterUsage,
  nowMs: number,
  request: PlacementRequest,
): Preemption | undefined {
  const { priority = 0, preempt = false } = request.template.placement;
  // A task that has just failed on some nodes may not preempt: it would probably
  // fail again, and the other tasks would have been stopped in vain.
  if (!preempt || priority === 0 || request.nodesToAvoid.size > 0) return undefined;
  const context = schedulingContext(world, cluster, nowMs, request);
  const fixedNode = fixedNodeOrReason(context);
  if (typeof fixedNode === "string") return undefined;
  const preemption = findPreemption(context, fixedNode === undefined ? cluster.nodes : fixedNode.usages);
  const usage = preemption === undefined ? undefined : cluster.usageOf(preemption.nodeId);
  if (usage !== undefined) cluster.reserve(usage, request.template.resources.reservations);
  return preemption;
}

/**
 * Returns a better node for a running task, or undefined if there is none. `reason` describes the score that decided.
 * The caller must exclude the task from the cluster usage. A task is never moved to a node with equal scores.
 */
export function findBetterNode(
  world: World,
  cluster: ClusterUsage,
  nowMs: number,
  request: PlacementRequest,
  currentNodeId: NodeId | undefined,
): { readonly allocation: Allocation; readonly reason: string } | undefined {
  const placement = place(world, cluster, nowMs, request);
  const currentNode = currentNodeId === undefined ? undefined : cluster.usageOf(currentNodeId);
  if (!("placed" in placement) || currentNode === undefined || placement.placed.nodeId === currentNodeId)
    return undefined;
  const candidateNode = cluster.usageOf(placement.placed.nodeId);
  if (candidateNode === undefined) return undefined;
  for (const { name, scoreOf } of scoresOf(schedulingContext(world, cluster, nowMs, request))) {
    const [currentScore, candidateScore] = [scoreOf(currentNode), scoreOf(candidateNode)];
    if (currentScore === candidateScore) continue;
    const reason = `${name}: ${currentScore} on ${currentNode.node.name} (not counting this task), ${candidateScore} on ${candidateNode.node.name}`;
    return candidateScore < currentScore ? { allocation: placement.placed, reason } : undefined;
  }
  return undefined;
}

/**
 * Returns the node for a task that replaces a task on `currentNodeId`. The caller must exclude the old task from the
 * cluster usage. The new task stays on that node unless another is clearly better. If both tasks are on one node, its
 * agent can stop the old task and start the new task without waiting for the coordinator.
 */
export function placeReplacement(
  world: World,
  cluster: ClusterUsage,
  nowMs: number,
  request: PlacementRequest,
  currentNodeId: NodeId,
): Placement {
  const placement = place(world, cluster, nowMs, request);
  const hasFixedNode = request.boundNodeId !== undefined || request.template.placement.with !== undefined;
  if (!("placed" in placement) || placement.placed.nodeId === currentNodeId || hasFixedNode) return placement;
  const sameNodePlacement = place(world, cluster, nowMs, { ...request, boundNodeId: currentNodeId });
  const [currentNode, candidateNode] = [cluster.usageOf(currentNodeId), cluster.usageOf(placement.placed.nodeId)];
  if (!("placed" in sameNodePlacement) || currentNode === undefined || candidateNode === undefined) return placement;
  const scores = scoresOf(schedulingContext(world, cluster, nowMs, request));
  // A difference in a score that changes often (`isVolatile`) does not make a node clearly better.
  return scores.some(
    ({ scoreOf, isVolatile }) => isVolatile !== true && scoreOf(currentNode) !== scoreOf(candidateNode),
  )
    ? placement
    : sameNodePlacement;
}

/**
 * Returns the only node on which a task may run, with its name for messages. Returns a reason if that node does not
 * exist or a rebuild holds the task back, or undefined if the task can run on any node.
 */
function fixedNodeOrReason({ world, cluster, request }: SchedulingContext): FixedNode | string | undefined {
  const rebuildReason = rebuildWaitReason(world.state, request.serviceId);
  if (rebuildReason !== undefined) return rebuildReason;
  const usagesOf = (id: NodeId): readonly NodeUsage[] => [cluster.usageOf(id)].filter((usage) => usage !== undefined);
  const nameOf = (id: NodeId): string => world.state.node.get(id)?.name ?? "a removed node";
  if (request.boundNodeId !== undefined)
    return { usages: usagesOf(request.boundNodeId), name: nameOf(request.boundNodeId) };
  const { with: colocatedService } = request.template.placement;
  if (colocatedService === undefined || request.slot === undefined) return undefined;
  const task = colocatedTask(world, cluster, colocatedService, request.slot);
  if (typeof task === "string") return task;
  if (task.nodeId === undefined) return undefined;
  return {
    usages: usagesOf(task.nodeId),
    name: nameOf(task.nodeId),
    remark: `where ${colocatedService}.${request.slot} is`,
  };
}

type FixedNode = { readonly usages: readonly NodeUsage[]; readonly name: string; readonly remark?: string };

export type NodeExplanation = {
  readonly node: Node;
  /** Whether the node can take the task. If not, `reason` explains why. */
  readonly isEligible: boolean;
  readonly reason: string;
  readonly missingLabel?: NodeLabel;
  /** The rank of an eligible node, starting at 1. */
  readonly rank?: number;
  /** The scores of an eligible node, the most important first. Lower is better. */
  readonly scores: readonly { readonly name: string; readonly value: number }[];
};

/** Explains for each node whether it is eligible. Eligible nodes come first, by rank, then the others by name. */
export function explainPlacement(
  world: World,
  cluster: ClusterUsage,
  nowMs: number,
  request: PlacementRequest,
): readonly NodeExplanation[] {
  const context = schedulingContext(world, cluster, nowMs, request);
  const fixedNode = fixedNodeOrReason(context);
  const scores = scoresOf(context);
  const isBetter = nodeComparator(scores);
  const reasonFor = (usage: NodeUsage): Pick<NodeExplanation, "reason" | "missingLabel"> => {
    if (typeof fixedNode === "string") return { reason: fixedNode };
    if (fixedNode !== undefined && !fixedNode.usages.includes(usage))
      return { reason: `is not ${fixedNode.name}${fixedNode.remark === undefined ? "" : `, ${fixedNode.remark}`}` };
    const { singular: reason = "", missingLabel } = filterFailure(context, usage) ?? {};
    return { reason, ...(missingLabel && { missingLabel }) };
  };
  const results = [...cluster.nodes].map((usage) => ({ usage, ...reasonFor(usage) }));
  const eligible = results.filter(({ reason }) => reason === "").sort((a, b) => (isBetter(a.usage, b.usage) ? -1 : 1));
  const ineligible = results
    .filter(({ reason }) => reason !== "")
    .sort((a, b) => compareText(a.usage.node.name, b.usage.node.name));
  return [...eligible, ...ineligible].map(({ usage, reason, missingLabel }, index) => ({
    node: usage.node,
    isEligible: reason === "",
    reason,
    ...(missingLabel && { missingLabel }),
    ...(reason === "" ? { rank: index + 1 } : {}),
    scores: reason === "" ? scores.map(({ name, scoreOf }) => ({ name, value: scoreOf(usage) })) : [],
  }));
}

/**
 * Summarises filter failures, most frequent first: "2 nodes lack label disk=ssd; 1 node is draining". The second
 * argument names the only possible node, if there is one.
 */
function summariseFailures(failures: readonly FilterFailure[], fixedNode: FixedNode | undefined): string {
  const [first] = failures;
  if (fixedNode !== undefined)
    return `${fixedNode.name}${fixedNode.remark === undefined ? "" : `, ${fixedNode.remark},`} ${first?.singular ?? "is gone"}`;
  if (first === undefined) return "there are no nodes; add one with `davit node add user@host`";
  const counts = new Map<string, { readonly failure: FilterFailure; count: number }>();
  for (const nodeFailure of failures) {
    const entry = counts.get(nodeFailure.singular) ?? { failure: nodeFailure, count: 0 };
    entry.count += 1;
    counts.set(nodeFailure.singular, entry);
  }
  return [...counts.values()]
    .sort((a, b) => b.count - a.count || compareText(a.failure.singular, b.failure.singular))
    .map(({ failure, count }) => (count === 1 ? `1 node ${failure.singular}` : `${count} nodes ${failure.plural}`))
    .join("; ");
}

/**
 * Returns the reason why a task's volume or host folder is unavailable: a transfer has locked it, or all nodes with its
 * data are unavailable. Example: "volume shop_data: its data is on n2, which is down".
 */
export function unavailableVolumeReason(
  world: World,
  cluster: ClusterUsage,
  request: Pick<PlacementRequest, "serviceId" | "template" | "mode" | "slot">,
): string | undefined {
  const { template, mode, slot } = request;
  if (mode.kind === "global" || mode.kind === "global-job") return undefined;
  const names = volumeNames(template, slot);
  const lockedVolume = lockOf(world, request);
  if (lockedVolume !== undefined) return lockedVolume.reason;
  for (const pin of cluster.pinnedVolumesOf(names)) {
    const { volume } = pin;
    const nodeIds = cluster.dataNodesFor(pin, request);
    const blockReason = volumeBlockReason(world.state, volume);
    if (blockReason !== undefined) return `volume ${volume.name}: ${blockReason.reason}`;
    if (isOnlyReplicaLeft(world.state, volume.id))
      return `volume ${volume.name}: its data was deleted with its node, and only its second copy is left`;
    if (nodeIds.length === 0) continue;
    const nodes = nodeIds.flatMap((id) => world.state.node.get(id) ?? []);
    if (nodes.length === 0) return `volume ${volume.name}: ${describeDataOnRemovedNodes(world, nodeIds)}`;
    const nodeProblems = nodes.map((node) => unavailabilityOf(world, node));
    if (nodeProblems.every((text) => text !== undefined)) {
      const descriptions = nodes.map((node, index) => `${node.name}, which is ${nodeProblems[index]}`);
      return `volume ${volume.name}: its data is on ${descriptions.join("; ")}`;
    }
  }
  const [tie] = unavailableFolders(world, folderTiesOf(world.state, request, cluster.sidecarsOf(request.serviceId)));
  const places = tie?.pins.map((pin) => `${pin.nodeName}, which ${unavailabilityOfPin(world, pin)}`);
  if (tie !== undefined) return `folder ${tie.path}: its data is on ${[...new Set(places)].join("; ")}`;
  return unavailableStackReason(world, stackPlaceOf(world, cluster, request));
}

/** All tasks of a stack that sleeps wait for the node with its data, also those without data of their own. */
function unavailableStackReason(world: World, stackPlace: StackPlace | undefined): string | undefined {
  const node = stackPlace?.isTiedByData ? world.state.node.get(stackPlace.nodeId ?? "") : undefined;
  const unavailability = node && unavailabilityOf(world, node);
  if (stackPlace === undefined || node === undefined || unavailability === undefined) return undefined;
  return `stack ${stackPlace.stack} runs on one node (x-davit.idle): its data is on ${node.name}, which is ${unavailability}`;
}

/** Returns the ties whose nodes are all unavailable. */
export function unavailableFolders(world: World, ties: readonly FolderTie[]): readonly FolderTie[] {
  return ties.filter(({ pins }) => pins.every((pin) => unavailabilityOfPin(world, pin) !== undefined));
}

function unavailabilityOfPin(world: World, pin: FolderPin): string | undefined {
  const node = nodeOfPin(world.state, pin);
  if (node === undefined) return "was removed";
  const unavailability = unavailabilityOf(world, node);
  return unavailability && `is ${unavailability}`;
}

function lockOf(
  { state }: World,
  { template, slot }: Pick<PlacementRequest, "template" | "slot">,
): LockedVolume | undefined {
  return lockedVolumes(state).find(({ volume }) => volumeNames(template, slot).includes(volume));
}

/** Describes volume data on removed nodes. The task waits until the host rejoins or a user gives up the data. */
function describeDataOnRemovedNodes({ state }: World, ids: readonly NodeId[]): string {
  const removedNodes = ids.map((id) => state.removedNode.get(id));
  const names = removedNodes.map((node, index) => node?.name ?? ids[index]).join(", ");
  const command = "`davit status` shows the ways to go on without it";
  return removedNodes.every((node) => node?.hasRejoinedWithoutData === true)
    ? `its data was on ${names}, which was removed, and the host joined again without it; ${command}`
    : `its data is on ${names}, which was removed; \`davit node add\` brings the host back, ${command}`;
}

/**
 * Describes why a node is unavailable, or returns undefined. "silent" means that the node misses heartbeats but does
 * not count as down yet.
 */
export function unavailabilityOf(world: World, node: Node): string | undefined {
  if (node.confirmedDeadAtMs !== undefined) return "confirmed dead";
  const presence = world.presence.get(node.id);
  if (presence === "lost" || (presence !== "ready" && isRecordedAsLost(world, node))) return "down";
  if (presence !== "ready") return "silent";
  if (engineDownCondition(world.state, node.id) !== undefined) return "waiting for Docker to answer";
  if (node.availability === "drain") return "draining";
  return node.availability === "pause" ? "paused" : undefined;
}

function isRecordedAsLost(world: World, node: Node): boolean {
  return world.state.nodeStatus.get(node.id)?.lastSeenAtMs !== undefined;
}

/**
 * Returns the best node from the cached ranking, or undefined if none is eligible. A ranking for another template is
 * rebuilt first.
 */
function bestFromRanking(context: SchedulingContext): NodeUsage | undefined {
  const { cluster, request } = context;
  if (cluster.cachedRanking === undefined || !isSameRequest(cluster.cachedRanking.request, request)) {
    cluster.cachedRanking = rankNodes(context);
    cluster.changedNodes.clear();
  }
  updateRanking(cluster.cachedRanking, context, cluster.changedNodes);
  cluster.changedNodes.clear();
  return cluster.cachedRanking.nodes[0];
}

/** Whether both requests have the same eligible nodes in the same order. */
function isSameRequest(first: PlacementRequest, second: PlacementRequest): boolean {
  return (
    first.serviceId === second.serviceId &&
    first.version === second.version &&
    first.templateKey === second.templateKey &&
    first.template === second.template &&
    first.mode === second.mode
  );
}

function rankNodes(context: SchedulingContext): RankedNodes {
  const scores = scoresOf(context);
  const nodes = [...context.cluster.nodes].filter((usage) => filterFailure(context, usage) === undefined);
  return { request: context.request, isBetter: nodeComparator(scores), nodes: sortedByScores(nodes, scores) };
}

/** Moves changed nodes to their new rank, and removes those that are no longer eligible. */
function updateRanking(ranking: RankedNodes, context: SchedulingContext, changedNodes: Iterable<NodeUsage>): void {
  const { nodes } = ranking;
  for (const usage of changedNodes) {
    const index = nodes.indexOf(usage);
    if (index >= 0) nodes.splice(index, 1);
    if (filterFailure(context, usage) === undefined) nodes.splice(insertionIndex(ranking, usage), 0, usage);
  }
}

function insertionIndex({ nodes, isBetter }: RankedNodes, usage: NodeUsage): number {
  let from = 0;
  let to = nodes.length;
  while (from < to) {
    const middle = (from + to) >> 1;
    const other = nodes[middle];
    if (other !== undefined && isBetter(other, usage)) from = middle + 1;
    else to = middle;
  }
  return from;
}

/**
 * Whether a placement on one node leaves the ranks of the other nodes unchanged. This holds without spread preferences,
 * affinity rules, pinned volumes (whose data is on one node) and fixed nodes.
 */
function canReuseRanking(context: SchedulingContext): boolean {
  const { request, pins, affinityRules } = context;
  const { spreadOver, with: colocatedService } = request.template.placement;
  return (
    request.nodesToAvoid.size === 0 &&
    request.boundNodeId === undefined &&
    colocatedService === undefined &&
    spreadOver.length === 0 &&
    pins.length === 0 &&
    context.folderTies.length === 0 &&
    context.stackPlace === undefined &&
    context.cluster.sidecarsOf(request.serviceId).length === 0 &&
    affinityRules.affinity.length === 0 &&
    affinityRules.antiAffinity.length === 0 &&
    constrainedServices(context).length === 0
  );
}

// Decides which nodes are eligible for a task, using an ordered list of filters. The first filter that fails gives the
// reason, so the list starts with the causes that an operator would fix first and ends with missing resources. Filters
// exclude nodes that cannot or must not run the task. A node that is merely a worse choice gets a lower rank instead
// (ranking.ts). Pure.

import type { NodeId } from "../base/ids.ts";
import { confinedPatternsOf } from "../facts/access/confined-stacks.ts";
import {
  describeUnmetConstraint,
  renderConstraint,
  type NodeLabel,
  requiredLabel,
  supportsAnyPlatform,
} from "../facts/nodes/constraint.ts";
import { findUnmetConstraint, NOT_ON_EDGE_NODES } from "../facts/nodes/node-constraints.ts";
import { engineDownCondition, nodeName } from "../facts/nodes/nodes.ts";
import { leaseMsOf } from "../facts/nodes/sites.ts";
import { taskLeaseMs } from "../facts/services/tasks.ts";
import { unmetStackNeed } from "../facts/stacks/sleeping-stacks.ts";
import { volumeBlockReason } from "../facts/volumes/blocked-volumes.ts";
import { copyOn, dataNodesOf } from "../facts/volumes/copies.ts";
import { nodeOfPin, unpinnedLine } from "../facts/volumes/host-folders.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { hasOtherDataOn, isOnlyReplicaLeft } from "../facts/volumes/volume-replicas.ts";
import { grantsOf } from "../grants/stack-scope.ts";
import { isOutdated, PREVIOUS_RELEASE } from "../model/features.ts";
import type { ServiceVersion, Task } from "../model/records.ts";
import { matchesStack } from "../model/services/stack-name.ts";
import type { World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import { hostPortsFor, describeMissingResources, type NodeUsage } from "./node-usage.ts";
import type { PlacementRequest } from "./placement-request.ts";
import { type SchedulingContext, unmetAffinity, violatedAntiAffinity } from "./scheduling-context.ts";

/** The reason why a node is not eligible, phrased for one node and for several. */
export type FilterFailure = { readonly singular: string; readonly plural: string; readonly missingLabel?: NodeLabel };
type Filter = (context: SchedulingContext, usage: NodeUsage) => FilterFailure | undefined;

/**
 * How many of a node's addresses the stacks of one confined token may have. An update can prepare a replacement for each
 * task, and even then other stacks can still start tasks.
 */
export const MAX_CONFINED_ADDRESSES = 100;

const FILTERS: readonly Filter[] = [
  checkAvailability,
  checkConnection,
  checkEngine,
  checkVolumes,
  checkHostFolders,
  checkConstraints,
  checkPlatform,
  checkAgentVersion,
  checkSleepingStack,
  checkSidecars,
  checkWatchdog,
  checkLease,
  checkAffinity,
  checkAntiAffinity,
  checkMaxPerNode,
  checkResources,
  checkHostPorts,
  checkFreeAddress,
  checkConfinedShare,
];

/** Filters for resources that become free when tasks stop. */
const CAPACITY_FILTERS: readonly Filter[] = [checkResources, checkHostPorts, checkFreeAddress, checkConfinedShare];
const FILTERS_IGNORING_CONNECTION: readonly Filter[] = FILTERS.filter((filter) => filter !== checkConnection);
const FILTERS_IGNORING_CAPACITY: readonly Filter[] = FILTERS.filter((filter) => !CAPACITY_FILTERS.includes(filter));

/** Returns the reason why a node is not eligible for a task, or undefined if it is eligible. */
export function filterFailure(context: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  return firstFailure(FILTERS, context, usage);
}

/**
 * Whether a node that is still connecting will be eligible once it has connected. Returns false for a node that is
 * recorded as lost. `lastSeenAtMs` is set only on such nodes.
 */
export function isEligibleOnceConnected(context: SchedulingContext, usage: NodeUsage): boolean {
  const { world } = context;
  if (world.connecting?.has(usage.node.id) !== true || usage.status?.lastSeenAtMs !== undefined) return false;
  return firstFailure(FILTERS_IGNORING_CONNECTION, context, usage) === undefined;
}

/** Whether the node would be eligible if it had no other tasks. */
export function isEligibleIfEmpty(context: SchedulingContext, usage: NodeUsage): boolean {
  return firstFailure(FILTERS_IGNORING_CAPACITY, context, usage) === undefined;
}

function firstFailure(
  filters: readonly Filter[],
  context: SchedulingContext,
  usage: NodeUsage,
): FilterFailure | undefined {
  for (const filter of filters) {
    const result = filter(context, usage);
    if (result !== undefined) return result;
  }
  return undefined;
}

function failure(singular: string, plural: string): FilterFailure {
  return { singular, plural };
}

function checkAvailability(_context: SchedulingContext, { node }: NodeUsage): FilterFailure | undefined {
  if (node.confirmedDeadAtMs !== undefined) return failure("is confirmed dead", "are confirmed dead");
  if (node.availability === "drain") return failure("is draining", "are draining");
  if (node.availability === "pause") return failure("is paused", "are paused");
  return undefined;
}

function checkConnection({ world }: SchedulingContext, { node, status }: NodeUsage): FilterFailure | undefined {
  const presence = world.presence.get(node.id);
  if (presence === "ready")
    return world.shuttingDown?.has(node.id) === true ? failure("is shutting down", "are shutting down") : undefined;
  if (presence === "lost" || status?.lastSeenAtMs !== undefined) return failure("is down", "are down");
  return failure("does not answer", "do not answer");
}

function checkEngine({ world }: SchedulingContext, { node }: NodeUsage): FilterFailure | undefined {
  if (engineDownCondition(world.state, node.id) === undefined) return undefined;
  return failure("gets no answer from Docker", "get no answer from Docker");
}

/**
 * A task with a local volume can run only on a node that has the volume's data. The volume's pin records those nodes.
 * A global service has a separate volume on each node.
 */
function checkVolumes(
  { world, cluster, request, pins, relatedPin, deletions, volumeLocks }: SchedulingContext,
  { node }: NodeUsage,
): FilterFailure | undefined {
  const lockedVolume = volumeLocks.find(({ nodeIds }) => nodeIds.includes(node.id));
  if (lockedVolume !== undefined)
    return failure(`waits for data of volume ${lockedVolume.volume}`, `wait for data of volume ${lockedVolume.volume}`);
  const deletion = deletions.find(({ targets: pendingTargets }) =>
    pendingTargets.some(({ nodeId }) => nodeId === node.id),
  );
  if (deletion !== undefined)
    return failure(
      `has old data of volume ${deletion.id} to delete`,
      `have old data of volume ${deletion.id} to delete`,
    );
  if (request.mode.kind === "global" || request.mode.kind === "global-job") return undefined;
  for (const pin of pins) {
    const { volume } = pin;
    const nodeIds = cluster.dataNodesFor(pin, request);
    if (volumeBlockReason(world.state, volume) !== undefined || isOnlyReplicaLeft(world.state, volume.id))
      return failure(`waits for data of volume ${volume.name}`, `wait for data of volume ${volume.name}`);
    if (nodeIds.length === 0 && copyOn(pin, node.id, "inactive"))
      return failure(`has old data of volume ${volume.name}`, `have old data of volume ${volume.name}`);
    if (nodeIds.length === 0 && hasOtherDataOn(world.state, [volume], node.id))
      return failure(
        `has a Docker volume ${volume.name} that davit did not make`,
        `have a Docker volume ${volume.name} that davit did not make`,
      );
    if (nodeIds.length === 0 || nodeIds.includes(node.id)) continue;
    return failure(`does not have volume ${volume.name}`, `do not have volume ${volume.name}`);
  }
  if (relatedPin === undefined || dataNodesOf(relatedPin).includes(node.id)) return undefined;
  const related = `volume ${relatedPin.volume.name}, which another service needs on the same node`;
  return failure(`does not have ${related}`, `do not have ${related}`);
}

function checkHostFolders({ world, folderTies }: SchedulingContext, { node }: NodeUsage): FilterFailure | undefined {
  const tie = folderTies.find(({ pins }) => !pins.some((pin) => nodeOfPin(world.state, pin)?.id === node.id));
  if (tie === undefined) return undefined;
  const data = `the data in ${tie.path} (${unpinnedLine([tie])} frees ${tie.service})`;
  return failure(`does not have ${data}`, `do not have ${data}`);
}

function checkConstraints({ request }: SchedulingContext, { node, status }: NodeUsage): FilterFailure | undefined {
  const unmetConstraint = findUnmetConstraint(request.template.placement, node, status);
  if (unmetConstraint === undefined) return undefined;
  if (unmetConstraint === NOT_ON_EDGE_NODES) {
    const detail = "the service does not ask for with node.site or node.edge";
    return failure(`is an edge node, which ${detail}`, `are edge nodes, which ${detail}`);
  }
  const missingLabel = requiredLabel(unmetConstraint);
  return { ...describeUnmetConstraint(unmetConstraint), ...(missingLabel && { missingLabel }) };
}

function checkPlatform({ request }: SchedulingContext, { status }: NodeUsage): FilterFailure | undefined {
  const { platforms } = request.template.placement;
  if (supportsAnyPlatform(platforms, status)) return undefined;
  return failure(`cannot run ${platforms.join(" or ")}`, `cannot run ${platforms.join(" or ")}`);
}

function checkAgentVersion(_context: SchedulingContext, { status }: NodeUsage): FilterFailure | undefined {
  if (!isOutdated(status)) return undefined;
  const detail = `older than ${PREVIOUS_RELEASE.version}: run \`davit upgrade\``;
  return failure(`has an agent ${detail}`, `have an agent ${detail}`);
}

/** If data ties the stack to the node, a service that cannot run there does not stop the others. */
function checkSleepingStack({ world, stackPlace }: SchedulingContext, { node }: NodeUsage): FilterFailure | undefined {
  if (stackPlace === undefined) return undefined;
  const { stack, members, nodeId, isTiedByData } = stackPlace;
  if (nodeId !== undefined && nodeId !== node.id) {
    const place = `${nodeName(world.state, nodeId)}, where all of stack ${stack} runs (x-davit.idle)`;
    return failure(`is not ${place}`, `are not ${place}`);
  }
  const need = unmetStackNeed(world.state, isTiedByData ? [] : members, node);
  if (need === undefined) return undefined;
  const text = `cannot run all of stack ${stack} (x-davit.idle), which needs ${need}`;
  return failure(text, text);
}

function checkSidecars({ cluster, request }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  return sidecarFailure(cluster, request, usage);
}

/**
 * Returns the reason why a node cannot run the service's sidecars (services that share its network). A sidecar can run
 * only on the node of its main task, so the sidecar's volumes and constraints also apply to the main task.
 */
export function sidecarFailure(
  cluster: ClusterUsage,
  { serviceId, slot }: Pick<PlacementRequest, "serviceId" | "slot">,
  { node, status }: Pick<NodeUsage, "node" | "status">,
): FilterFailure | undefined {
  for (const { service, template } of cluster.sidecarsOf(serviceId)) {
    const { platforms } = template.placement;
    const pinOnOtherNodes = cluster.pinnedVolumesOf(volumeNames(template, slot)).find((pin) => {
      const nodeIds = cluster.dataNodesFor(pin, { serviceId: service.id, ...(slot === undefined ? {} : { slot }) });
      return nodeIds.length > 0 && !nodeIds.includes(node.id);
    });
    const unmetConstraint = findUnmetConstraint(template.placement, node, status);
    const need =
      (pinOnOtherNodes && `volume ${pinOnOtherNodes.volume.name}`) ??
      (unmetConstraint && renderConstraint(unmetConstraint)) ??
      (supportsAnyPlatform(platforms, status) ? undefined : platforms.join(" or "));
    if (need !== undefined) {
      const text = `cannot run the sidecar ${service.name}, which needs ${need}`;
      return failure(text, text);
    }
  }
  return undefined;
}

function checkWatchdog({ request }: SchedulingContext, { status }: NodeUsage): FilterFailure | undefined {
  if (request.template.onLeaseLost !== "stop") return undefined;
  const { problem } = status?.watchdog ?? { problem: "its agent has none: run `davit upgrade`" };
  if (problem === undefined) return undefined;
  const detail = `no working watchdog for on_lease_lost: stop (${problem})`;
  return failure(`has ${detail}`, `have ${detail}`);
}

/** An outage that is shorter than the node's lease must not stop any of its tasks. */
function checkLease({ request }: SchedulingContext, { node }: NodeUsage): FilterFailure | undefined {
  const leaseMs = taskLeaseMs(request.template);
  if (leaseMs === undefined || leaseMs >= leaseMsOf(node)) return undefined;
  const detail = `a lease of ${leaseMsOf(node) / 1_000} s, which is longer than the task's (x-davit.lease: ${leaseMs / 1_000}s)`;
  return failure(`has ${detail}`, `have ${detail}`);
}

function checkAffinity(
  { world, cluster, affinityRules }: SchedulingContext,
  usage: NodeUsage,
): FilterFailure | undefined {
  if (affinityRules.affinity.length === 0) return undefined;
  const unmetTerm = unmetAffinity(affinityRules, world, cluster, usage);
  return unmetTerm === undefined
    ? undefined
    : failure(`has no task of ${unmetTerm.name}`, `have no task of ${unmetTerm.name}`);
}

function checkAntiAffinity({ affinityRules }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  if (affinityRules.antiAffinity.length === 0 && usage.antiAffinityByTarget.size === 0) return undefined;
  const conflictingService = violatedAntiAffinity(affinityRules, usage);
  if (conflictingService === undefined) return undefined;
  return failure(
    `runs ${conflictingService}, which anti-affinity excludes`,
    `run ${conflictingService}, which anti-affinity excludes`,
  );
}

function checkMaxPerNode({ request }: SchedulingContext, { countsOf }: NodeUsage): FilterFailure | undefined {
  const { maxPerNode } = request.template.placement;
  const { total, completed } = countsOf(request.serviceId);
  if (maxPerNode === 0 || total - completed < maxPerNode) return undefined;
  return failure(
    `has its maximum of ${maxPerNode} of the service`,
    `have their maximum of ${maxPerNode} of the service`,
  );
}

function checkResources({ request }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  const missingResources = describeMissingResources(usage, request.template.resources.reservations);
  return missingResources === "" ? undefined : failure(`lacks ${missingResources}`, `lack ${missingResources}`);
}

function checkHostPorts({ world, request }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  const specs = request.template.ports.filter(({ mode }) => mode === "host");
  if (specs.length === 0) return undefined;
  const ports = hostPortsFor(world.state, usage, specs, request.serviceId);
  if (!("takenPort" in ports)) return undefined;
  const { from, to } = ports.takenPort.published;
  const { protocol } = ports.takenPort;
  const description = from === to ? `port ${from}/${protocol} taken` : `all ports ${from}–${to}/${protocol} taken`;
  return failure(`has ${description} by ${ports.owner}`, `have ${description} by ${ports.owner}`);
}

function checkFreeAddress({ world }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  if (usage.addresses.hasFree(world)) return undefined;
  const detail =
    usage.addresses.quarantinedCount === 0
      ? ""
      : `: ${usage.addresses.quarantinedCount} addresses stay reserved until all nodes have stopped routing to them`;
  return failure(`has no address left${detail}`, `have no address left${detail}`);
}

function checkConfinedShare(
  { world, cluster, request }: SchedulingContext,
  usage: NodeUsage,
): FilterFailure | undefined {
  if (usage.addresses.maxReservedCount < MAX_CONFINED_ADDRESSES) return undefined;
  const { stack = "" } = world.state.service.get(request.serviceId) ?? {};
  const isUsedUp = (pattern: string): boolean =>
    usage.addresses.count((task) => matchesStack(pattern, cluster.chargedStackOf(task))) >= MAX_CONFINED_ADDRESSES;
  const pattern = confinedPatternsOf(world.state, stack).find(isUsedUp);
  if (pattern === undefined || grantsOf(world.state, stack).includes("priority")) return undefined;
  const tasks = `${MAX_CONFINED_ADDRESSES} tasks of the confined stack ${pattern}, the limit without the grant priority`;
  return failure(`has ${tasks}`, `have ${tasks}`);
}

/**
 * Returns the nodes for a global service, sorted by ID: those that meet its placement rules and accept tasks. A paused
 * node is included only if it already has a task of the service.
 */
export function nodesForGlobalService(
  world: World,
  version: ServiceVersion,
  tasks: readonly Task[],
): readonly NodeId[] {
  const { placement } = version.spec.template;
  const { state, presence } = world;
  const nodesWithTask = new Set(
    tasks.filter((task) => task.desired === "running").map((task) => task.boundNodeId ?? task.nodeId),
  );
  return [...state.node.values()]
    .filter((node) => {
      if (node.confirmedDeadAtMs !== undefined || node.availability === "drain") return false;
      const status = state.nodeStatus.get(node.id);
      if (status === undefined && !nodesWithTask.has(node.id)) return false;
      if (
        findUnmetConstraint(placement, node, status) !== undefined ||
        !supportsAnyPlatform(placement.platforms, status)
      )
        return false;
      const acceptsTasks =
        node.availability === "active" &&
        presence.get(node.id) === "ready" &&
        world.shuttingDown?.has(node.id) !== true;
      return nodesWithTask.has(node.id) || (acceptsTasks && engineDownCondition(state, node.id) === undefined);
    })
    .map((node) => node.id)
    .sort();
}

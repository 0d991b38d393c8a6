// Decides which nodes are eligible for a task, using an ordered list of filters. The first filter that fails gives the
// reason, so the list starts with the causes that an operator would fix first and ends with missing resources. Filters
// exclude nodes that cannot or must not run the task. A node that is merely a worse choice gets a lower rank instead
// (ranking.ts). Pure.

import { engineCondition } from "../facts/nodes.ts";
import type { NodeId } from "../model/ids.ts";
import type { ServiceVersion, Task } from "../model/records.ts";
import type { World } from "../model/world.ts";
import { FOLDERS, unknownToAgent } from "../protocol/unknown-to-agent.ts";
import { type SchedulingContext, unmetAffinity, violatedAntiAffinity } from "./scheduling-context.ts";
import { describeUnmet, meets, type NodeLabel, requiredLabel, runsPlatform } from "./constraint.ts";
import { hasFreeAddress, hostPortsFor, lacking, type NodeUsage } from "./node-usage.ts";

/** The reason why a node is not eligible, phrased for one node and for several. */
export type FilterFailure = { readonly one: string; readonly several: string; readonly missingLabel?: NodeLabel };
type Filter = (context: SchedulingContext, usage: NodeUsage) => FilterFailure | undefined;

const FILTERS: readonly Filter[] = [
  isAvailable,
  isReady,
  hasEngine,
  hasVolumes,
  meetsConstraints,
  canRunPlatform,
  hasNewAgent,
  matchesAffinity,
  matchesAntiAffinity,
  hasRoomForService,
  hasResources,
  hasPorts,
  hasAddress,
];

/** Filters for resources that become free when tasks stop. */
const ROOM: readonly Filter[] = [hasResources, hasPorts, hasAddress];
const ONCE_CONNECTED: readonly Filter[] = FILTERS.filter((filter) => filter !== isReady);
const REST: readonly Filter[] = FILTERS.filter((filter) => !ROOM.includes(filter));

/** Returns the reason why a node is not eligible for a task, or undefined if it is eligible. */
export function filterFailure(context: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  return firstFailure(FILTERS, context, usage);
}

/** Whether a node will be eligible once it has connected. */
export function isFeasibleOnceConnected(context: SchedulingContext, usage: NodeUsage): boolean {
  const { world } = context;
  if (world.connecting?.has(usage.node.id) !== true || usage.status?.unseenSinceMs !== undefined) return false;
  return firstFailure(ONCE_CONNECTED, context, usage) === undefined;
}

/** Whether the node would be eligible if it had no other tasks. */
export function isFeasibleIfEmpty(context: SchedulingContext, usage: NodeUsage): boolean {
  return firstFailure(REST, context, usage) === undefined;
}

function firstFailure(
  filters: readonly Filter[],
  context: SchedulingContext,
  usage: NodeUsage,
): FilterFailure | undefined {
  for (const filter of filters) {
    const why = filter(context, usage);
    if (why !== undefined) return why;
  }
  return undefined;
}

function failure(one: string, several: string): FilterFailure {
  return { one, several };
}

function isAvailable(_context: SchedulingContext, { node }: NodeUsage): FilterFailure | undefined {
  if (node.confirmedDeadAtMs !== undefined) return failure("is confirmed dead", "are confirmed dead");
  if (node.availability === "drain") return failure("is draining", "are draining");
  if (node.availability === "pause") return failure("is paused", "are paused");
  return undefined;
}

function isReady({ world }: SchedulingContext, { node, status }: NodeUsage): FilterFailure | undefined {
  const presence = world.presence.get(node.id);
  if (presence === "ready")
    return world.leaving?.has(node.id) === true ? failure("shuts down", "shut down") : undefined;
  if (presence === "lost" || status?.unseenSinceMs !== undefined) return failure("is down", "are down");
  return failure("does not answer", "do not answer");
}

function hasEngine({ world }: SchedulingContext, { node }: NodeUsage): FilterFailure | undefined {
  if (engineCondition(world.state, node.id) === undefined) return undefined;
  return failure("gets no answer from Docker", "get no answer from Docker");
}

/**
 * A task with a pinned volume can run only on a node with the volume's data. A global service has a separate volume on
 * each node.
 */
function hasVolumes(
  { request, pins, deletions, held }: SchedulingContext,
  { node }: NodeUsage,
): FilterFailure | undefined {
  const coming = held.find(({ nodeIds }) => nodeIds.includes(node.id));
  if (coming !== undefined)
    return failure(`waits for data of volume ${coming.volume}`, `wait for data of volume ${coming.volume}`);
  const deletion = deletions.find(({ copies }) => copies.some(({ nodeId }) => nodeId === node.id));
  if (deletion !== undefined)
    return failure(
      `has old data of volume ${deletion.id} to delete`,
      `have old data of volume ${deletion.id} to delete`,
    );
  if (request.mode.kind === "global" || request.mode.kind === "global-job") return undefined;
  for (const { volume, nodeIds, old } of pins) {
    if (nodeIds.length === 0 && old.includes(node.id))
      return failure(`has an old copy of volume ${volume.name}`, `have an old copy of volume ${volume.name}`);
    if (nodeIds.length === 0 || nodeIds.includes(node.id)) continue;
    return failure(`does not have volume ${volume.name}`, `do not have volume ${volume.name}`);
  }
  return undefined;
}

function meetsConstraints({ request }: SchedulingContext, { node, status }: NodeUsage): FilterFailure | undefined {
  const failed = request.template.placement.constraints.find((constraint) => !meets(constraint, node, status));
  if (failed === undefined) return undefined;
  const missingLabel = requiredLabel(failed);
  return { ...describeUnmet(failed), ...(missingLabel && { missingLabel }) };
}

function canRunPlatform({ request }: SchedulingContext, { status }: NodeUsage): FilterFailure | undefined {
  const { platforms } = request.template.placement;
  if (runsPlatform(platforms, status)) return undefined;
  return failure(`cannot run ${platforms.join(" or ")}`, `cannot run ${platforms.join(" or ")}`);
}

function hasNewAgent({ request, pins }: SchedulingContext, { status }: NodeUsage): FilterFailure | undefined {
  const protocol = status?.protocol ?? 1;
  const fills = protocol < FOLDERS && pins.some(({ volume }) => volume.folder?.parts !== undefined);
  const unknown = fills ? "volumes that begin with files" : unknownToAgent(protocol, request.template);
  if (unknown === undefined) return undefined;
  const why = `that does not know ${unknown}: run davit upgrade`;
  return failure(`has an agent ${why}`, `have an agent ${why}`);
}

function matchesAffinity({ world, cluster, rules }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  if (rules.affinity.length === 0) return undefined;
  const missing = unmetAffinity(rules, world, cluster, usage);
  return missing === undefined
    ? undefined
    : failure(`has no task of ${missing.name}`, `have no task of ${missing.name}`);
}

function matchesAntiAffinity({ rules }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  if (rules.antiAffinity.length === 0 && usage.refused.size === 0) return undefined;
  const unwanted = violatedAntiAffinity(rules, usage);
  if (unwanted === undefined) return undefined;
  return failure(`runs ${unwanted}, which anti-affinity excludes`, `run ${unwanted}, which anti-affinity excludes`);
}

function hasRoomForService(
  { request }: SchedulingContext,
  { byService, finished }: NodeUsage,
): FilterFailure | undefined {
  const { maxPerNode } = request.template.placement;
  const count = (byService.get(request.serviceId) ?? 0) - (finished.get(request.serviceId) ?? 0);
  if (maxPerNode === 0 || count < maxPerNode) return undefined;
  return failure(
    `has its maximum of ${maxPerNode} of the service`,
    `have their maximum of ${maxPerNode} of the service`,
  );
}

function hasResources({ request }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  const missing = lacking(usage, request.template.resources.reservations);
  return missing === "" ? undefined : failure(`lacks ${missing}`, `lack ${missing}`);
}

function hasPorts({ world, request }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  const specs = request.template.ports.filter(({ mode }) => mode === "host");
  if (specs.length === 0) return undefined;
  const ports = hostPortsFor(world.state, usage, specs, request.serviceId);
  if (!("taken" in ports)) return undefined;
  const { from, to } = ports.taken.published;
  const { protocol } = ports.taken;
  const what = from === to ? `port ${from}/${protocol} taken` : `all ports ${from}–${to}/${protocol} taken`;
  return failure(`has ${what} by ${ports.by}`, `have ${what} by ${ports.by}`);
}

function hasAddress({ world }: SchedulingContext, usage: NodeUsage): FilterFailure | undefined {
  if (hasFreeAddress(world, usage)) return undefined;
  const why =
    usage.left.size === 0 ? "" : `: ${usage.left.size} addresses stay reserved until all nodes have dropped them`;
  return failure(`has no address left${why}`, `have no address left${why}`);
}

/**
 * Returns the nodes for a global service, sorted by ID: those that meet its placement rules and accept tasks. A paused
 * node is included only if it already has a task of the service.
 */
export function eligibleNodes(world: World, version: ServiceVersion, tasks: readonly Task[]): readonly NodeId[] {
  const { placement } = version.spec.template;
  const { state, presence } = world;
  const has = new Set(tasks.filter((task) => task.desired === "running").map((task) => task.onlyNode ?? task.nodeId));
  return [...state.node.values()]
    .filter((node) => {
      if (node.confirmedDeadAtMs !== undefined || node.availability === "drain") return false;
      const status = state.nodeStatus.get(node.id);
      if (status === undefined && !has.has(node.id)) return false;
      if (
        !placement.constraints.every((constraint) => meets(constraint, node, status)) ||
        !runsPlatform(placement.platforms, status)
      )
        return false;
      const isTaking =
        node.availability === "active" && presence.get(node.id) === "ready" && world.leaving?.has(node.id) !== true;
      return has.has(node.id) || (isTaking && engineCondition(state, node.id) === undefined);
    })
    .map((node) => node.id)
    .sort();
}

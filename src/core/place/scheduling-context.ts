// Combines a placement request with the data that filters and scores need, so that it is looked up once for all nodes.
// Also evaluates affinity, anti-affinity and co-location with other services. Pure.

import type { ServiceId } from "../base/ids.ts";
import { engineDownCondition, isLost } from "../facts/nodes/nodes.ts";
import { isOnShuttingDownNode, isOnLostNode } from "../facts/services/tasks.ts";
import { dataNodesOf } from "../facts/volumes/copies.ts";
import { type FolderTie, folderTiesOf } from "../facts/volumes/host-folders.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { type LockedVolume, lockedVolumes } from "../facts/volumes/volume-transfers.ts";
import type { VolumeDeletion } from "../model/nodes/host-leftovers.ts";
import type { Task } from "../model/records.ts";
import { desiredReplicas } from "../model/scale.ts";
import type { PlacementSpec } from "../model/services/service-spec.ts";
import { versionKey, type World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import type { NodeUsage, PinnedVolume } from "./node-usage.ts";
import type { PlacementRequest } from "./placement-request.ts";
import { type StackPlace, stackPlaceOf } from "./stack-node.ts";

/** One placement request and the data needed to evaluate it. */
export type SchedulingContext = {
  readonly world: World;
  readonly cluster: ClusterUsage;
  readonly nowMs: number;
  readonly request: PlacementRequest;
  /** The task's volumes whose data is on specific nodes. */
  readonly pins: readonly PinnedVolume[];
  /** Set if the task's volumes have no node yet, but another service mounts one of them together with this volume. */
  readonly relatedPin: PinnedVolume | undefined;
  /**
   * Pending deletions of old data. That data belonged to earlier volumes with the same names as the task's volumes. The
   * deletions must finish before the task can use those nodes.
   */
  readonly deletions: readonly VolumeDeletion[];
  /** Volumes that are locked while a transfer puts their data in place. */
  readonly volumeLocks: readonly LockedVolume[];
  readonly affinityRules: AffinityRules;
  readonly folderTies: readonly FolderTie[];
  /** Set if the task must run on the one node of a stack that sleeps. */
  readonly stackPlace: StackPlace | undefined;
};

/** Looks up the data that the filters and scores need. */
export function schedulingContext(
  world: World,
  cluster: ClusterUsage,
  nowMs: number,
  request: PlacementRequest,
): SchedulingContext {
  const { template, serviceId } = request;
  const name = world.state.service.get(serviceId)?.name ?? "";
  const affinityRules = resolveAffinity(world, cluster, name, template.placement);
  const volumes = volumeNames(template, request.slot);
  const [pins, deletions] = [cluster.pinnedVolumesOf(volumes), cluster.deletionsOf(volumes)];
  const volumeLocks = lockedVolumes(world.state).filter(({ volume }) => volumes.includes(volume));
  const relatedPin = findRelatedPin(world, cluster, pins, request.slot);
  const folderTies = folderTiesOf(world.state, request, cluster.sidecarsOf(serviceId));
  const stackPlace = stackPlaceOf(world, cluster, request);
  return {
    world,
    cluster,
    nowMs,
    request,
    pins,
    relatedPin,
    deletions,
    volumeLocks,
    affinityRules,
    folderTies,
    stackPlace,
  };
}

/**
 * A service that mounts several volumes can run only if they are all on one node. So the first task of any of these
 * volumes must go where the others are. Data on a node that takes no new tasks does not count.
 */
function findRelatedPin(
  world: World,
  cluster: ClusterUsage,
  pins: readonly PinnedVolume[],
  slot: number | undefined,
): PinnedVolume | undefined {
  if (pins.length === 0 || pins.some((pin) => dataNodesOf(pin).length > 0)) return undefined;
  const related = new Set(pins);
  // Iterating over a Set also visits the entries that are added during the loop.
  for (const pin of related) {
    const [nodeId, ...otherNodeIds] = dataNodesOf(pin);
    const node = world.state.node.get(nodeId ?? "");
    if (otherNodeIds.length === 0 && node?.availability === "active" && !isLost(world, node.id)) return pin;
    for (const template of cluster.templatesWithSeveralVolumes(pin.volume))
      for (const other of cluster.pinnedVolumesOf(volumeNames(template, slot))) related.add(other);
  }
  return undefined;
}

/** The affinity rules of a task, with service names resolved to IDs. The ID of a removed service is undefined. */
type AffinityRules = {
  /** The task's own service. */
  readonly serviceName: string;
  readonly affinity: readonly AffinityTerm[];
  readonly antiAffinity: readonly AffinityTerm[];
  /**
   * The services whose mandatory affinity rules form a cycle, including this service. The first of them to be placed
   * needs none of the others on its node. Empty if this service is not part of such a cycle.
   */
  readonly affinityCycleServiceIds: readonly ServiceId[];
};
export type AffinityTerm = { readonly name: string; readonly id: ServiceId | undefined; readonly required: boolean };

/** Resolves the affinity rules of a template. */
function resolveAffinity(
  world: World,
  cluster: ClusterUsage,
  serviceName: string,
  { affinity = [], antiAffinity = [] }: PlacementSpec,
): AffinityRules {
  const resolveTerm = ({ service, required }: { service: string; required: boolean }): AffinityTerm => ({
    name: service,
    id: cluster.findServiceIdByName(service),
    required,
  });
  const affinityCycleServiceIds = affinity.some(({ required }) => required)
    ? servicesInAffinityCycle(world, cluster, serviceName)
    : [];
  return {
    serviceName,
    affinity: affinity.map(resolveTerm),
    antiAffinity: antiAffinity.map(resolveTerm),
    affinityCycleServiceIds,
  };
}

function servicesInAffinityCycle(world: World, cluster: ClusterUsage, name: string): readonly ServiceId[] {
  const members = [...requiredServices(world, cluster, name)].filter((member) =>
    requiredServices(world, cluster, member).has(name),
  );
  return members.flatMap((member) => cluster.findServiceIdByName(member) ?? []);
}

/** Returns the services that this one requires on its node, directly or transitively. */
function requiredServices({ state }: World, cluster: ClusterUsage, name: string): ReadonlySet<string> {
  const names = new Set<string>();
  const addRequirementsOf = (serviceName: string): void => {
    const service = state.service.get(cluster.findServiceIdByName(serviceName) ?? "");
    const version = service && state.serviceVersion.get(versionKey(service.id, service.version));
    for (const { service: other, required } of version?.spec.template.placement.affinity ?? [])
      if (required) names.add(other);
  };
  addRequirementsOf(name);
  // Iterating over a Set also visits the entries that are added during the loop.
  for (const serviceName of names) addRequirementsOf(serviceName);
  return names;
}

/** Whether a node runs tasks of a service. Terminating tasks do not count. */
export function hasTasksOf({ id }: Pick<AffinityTerm, "id">, usage: NodeUsage): boolean {
  return id !== undefined && usage.countsOf(id).active > 0;
}

/**
 * Returns a required affinity term that the node does not meet, if any. When services require each other, the first
 * task may be placed on any node, and the others follow it.
 */
export function unmetAffinity(
  { affinity, affinityCycleServiceIds: cycleServiceIds }: AffinityRules,
  world: World,
  cluster: ClusterUsage,
  usage: NodeUsage,
): AffinityTerm | undefined {
  return affinity.find((term) => {
    if (!term.required || hasTasksOf(term, usage)) return false;
    if (term.id === undefined || !cycleServiceIds.includes(term.id) || hasTaskOnUsableNode(world, cluster, term.id))
      return true;
    const alreadyPlaced = cycleServiceIds.filter((id) => hasTaskOnUsableNode(world, cluster, id));
    return alreadyPlaced.length > 0 && !alreadyPlaced.some((id) => hasTasksOf({ id }, usage));
  });
}

/**
 * Whether the service has a task on a node that can accept more tasks. Nodes that are lost, are draining or have no
 * working engine cannot.
 */
function hasTaskOnUsableNode(world: World, cluster: ClusterUsage, id: ServiceId): boolean {
  return cluster
    .nodesWithService(id)
    .some(
      ({ node }) =>
        node.availability !== "drain" &&
        !isLost(world, node.id) &&
        engineDownCondition(world.state, node.id) === undefined,
    );
}

/**
 * Returns the name of a service on this node that conflicts with the task through required anti-affinity. Either of the
 * two services may have the rule.
 */
export function violatedAntiAffinity(
  { serviceName: name, antiAffinity }: AffinityRules,
  usage: NodeUsage,
): string | undefined {
  const ownViolation = antiAffinity.find((term) => term.required && hasUncompletedTasksOf(term, usage));
  if (ownViolation !== undefined) return ownViolation.name;
  for (const [serviceName, count] of usage.antiAffinityByTarget.get(name) ?? []) if (count > 0) return serviceName;
  return undefined;
}

/** Counts the preferred affinity and anti-affinity rules that a node does not meet. */
export function countUnmetPreferences({ affinity, antiAffinity }: AffinityRules, usage: NodeUsage): number {
  const unmetAffinityCount = affinity.filter((term) => !term.required && !hasTasksOf(term, usage)).length;
  return (
    unmetAffinityCount + antiAffinity.filter((term) => !term.required && hasUncompletedTasksOf(term, usage)).length
  );
}

/** Whether a node runs tasks of a service that have not completed yet. */
function hasUncompletedTasksOf({ id }: AffinityTerm, usage: NodeUsage): boolean {
  return id !== undefined && usage.countsOf(id).active > usage.countsOf(id).completed;
}

/**
 * Returns the task that a slot must run next to (`x-davit.with`), or the reason why there is none. This is the oldest
 * task in the partner service's slot whose node is not lost. Nodes that are neither draining nor shutting down are
 * preferred.
 */
export function colocatedTask(world: World, cluster: ClusterUsage, partner: string, slot: number): Task | string {
  const id = cluster.findServiceIdByName(partner);
  if (id === undefined) return `it must run next to ${partner}, which does not exist`;
  const service = world.state.service.get(id);
  const replicas = service === undefined ? undefined : desiredReplicas(service);
  if (replicas !== undefined && replicas < slot)
    return `it must run next to ${partner}.${slot}, and ${partner} has only ${replicas} replicas`;
  const candidates = cluster
    .tasksInSlot(id, slot)
    .filter(
      (task) =>
        task.desired === "running" &&
        !cluster.isTerminating(task) &&
        task.nodeId !== undefined &&
        !isOnLostNode(world, task),
    )
    .sort((a, b) => a.createdAtMs - b.createdAtMs || (a.id < b.id ? -1 : 1));
  // Sidecars (services that share the partner's network) follow the partner's newest task instead of its oldest. A new
  // task may be unable to become healthy without its sidecars.
  if (cluster.sidecarsOf(id).length > 0)
    candidates.sort(
      (a, b) => Number(a.isPrepareOnly ?? 0) - Number(b.isPrepareOnly ?? 0) || b.createdAtMs - a.createdAtMs,
    );
  const [first] = candidates;
  const taskOnStableNode = candidates.find((task) => !isOnEvacuatingNode(world, task));
  return taskOnStableNode ?? first ?? `it must run next to ${partner}.${slot}, which has no node yet`;
}

function isOnEvacuatingNode(world: World, task: Task): boolean {
  const node = task.nodeId === undefined ? undefined : world.state.node.get(task.nodeId);
  return node?.availability === "drain" || isOnShuttingDownNode(world, task);
}

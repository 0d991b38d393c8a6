// A placement request with the data that filters and scores need, looked up once for all nodes. This includes affinity, anti-affinity and
// co-location with other services. Pure.

import { engineCondition, isLost } from "../facts/nodes.ts";
import { isOnLeavingNode, isOnLostNode } from "../facts/tasks.ts";
import { type HeldVolume, heldVolumes } from "../facts/volume-transfers.ts";
import type { ServiceId } from "../model/ids.ts";
import type { VolumeDeletion } from "../model/left-on-hosts.ts";
import type { Task } from "../model/records.ts";
import { wantedReplicas } from "../model/scale.ts";
import type { PlacementSpec } from "../model/service-spec.ts";
import { versionKey, type World } from "../model/world.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import type { NodeUsage, Pin } from "./node-usage.ts";
import { type PlacementRequest, volumeNames } from "./placement-request.ts";

/** One placement request and the data for it. */
export type SchedulingContext = {
  readonly world: World;
  readonly cluster: ClusterUsage;
  readonly nowMs: number;
  readonly request: PlacementRequest;
  readonly pins: readonly Pin[];
  /** Old data of volumes with the same names that must be deleted first. */
  readonly deletions: readonly VolumeDeletion[];
  /** Volumes whose data is being put in place. */
  readonly held: readonly HeldVolume[];
  readonly rules: AffinityRules;
};

/** Looks up what the filters and scores need. */
export function schedulingContext(
  world: World,
  cluster: ClusterUsage,
  nowMs: number,
  request: PlacementRequest,
): SchedulingContext {
  const { template, serviceId } = request;
  const name = world.state.service.get(serviceId)?.name ?? "";
  const rules = resolveAffinity(world, cluster, name, template.placement);
  const volumes = volumeNames(template, request.slot);
  const [pins, deletions] = [cluster.pinsOf(volumes), cluster.deletionsOf(volumes)];
  const held = heldVolumes(world.state).filter(({ volume }) => volumes.includes(volume));
  return { world, cluster, nowMs, request, pins, deletions, held, rules };
}

/** The affinity rules of a task, with service names resolved. The id of a removed service is undefined. */
type AffinityRules = {
  /** The task's own service. */
  readonly name: string;
  readonly affinity: readonly AffinityTerm[];
  readonly antiAffinity: readonly AffinityTerm[];
  /**
   * Services that require each other on one node, this one included: the first of them may be alone. Empty if the service does not require
   * itself.
   */
  readonly mutual: readonly ServiceId[];
};
export type AffinityTerm = { readonly name: string; readonly id: ServiceId | undefined; readonly required: boolean };

/** Resolves the affinity rules of a template. */
function resolveAffinity(
  world: World,
  cluster: ClusterUsage,
  name: string,
  { affinity = [], antiAffinity = [] }: PlacementSpec,
): AffinityRules {
  const known = ({ service, required }: { service: string; required: boolean }): AffinityTerm => ({
    name: service,
    id: cluster.serviceNamed(service),
    required,
  });
  const mutual = affinity.some(({ required }) => required) ? mutualServices(world, cluster, name) : [];
  return { name, affinity: affinity.map(known), antiAffinity: antiAffinity.map(known), mutual };
}

function mutualServices(world: World, cluster: ClusterUsage, name: string): readonly ServiceId[] {
  const members = [...requiredServices(world, cluster, name)].filter((one) =>
    requiredServices(world, cluster, one).has(name),
  );
  return members.flatMap((one) => cluster.serviceNamed(one) ?? []);
}

/** The services that this one requires on its node, directly or through others. */
function requiredServices({ state }: World, cluster: ClusterUsage, name: string): ReadonlySet<string> {
  const found = new Set<string>();
  const add = (one: string): void => {
    const service = state.service.get(cluster.serviceNamed(one) ?? "");
    const version = service && state.serviceVersion.get(versionKey(service.id, service.version));
    for (const { service: other, required } of version?.spec.template.placement.affinity ?? [])
      if (required) found.add(other);
  };
  add(name);
  // iterating over a set includes what is added meanwhile
  for (const one of found) add(one);
  return found;
}

/** Whether a node runs tasks of a service. Stopping ones do not count. */
export function isThere({ id }: Pick<AffinityTerm, "id">, usage: NodeUsage): boolean {
  return id !== undefined && (usage.settled.get(id) ?? 0) > 0;
}

/** The required affinity that a node does not meet. When services require each other, the first task can go anywhere, and the others follow it. */
export function unmetAffinity(
  { affinity, mutual }: AffinityRules,
  world: World,
  cluster: ClusterUsage,
  usage: NodeUsage,
): AffinityTerm | undefined {
  return affinity.find((one) => {
    if (!one.required || isThere(one, usage)) return false;
    if (one.id === undefined || !mutual.includes(one.id) || canBeJoined(world, cluster, one.id)) return true;
    const first = mutual.filter((id) => canBeJoined(world, cluster, id));
    return first.length > 0 && !first.some((id) => isThere({ id }, usage));
  });
}

/** Whether other tasks can be placed next to a task of this service. They cannot on nodes that are lost, draining or without an engine. */
function canBeJoined(world: World, cluster: ClusterUsage, id: ServiceId): boolean {
  return [...cluster.nodesWith(id)].some(
    ({ node }) =>
      node.availability !== "drain" && !isLost(world, node.id) && engineCondition(world.state, node.id) === undefined,
  );
}

/** The service on this node that anti-affinity excludes, whichever of the two has the rule. */
export function violatedAntiAffinity({ name, antiAffinity }: AffinityRules, usage: NodeUsage): string | undefined {
  const mine = antiAffinity.find((one) => one.required && isInTheWay(one, usage));
  if (mine !== undefined) return mine.name;
  for (const [refuser, count] of usage.refused.get(name) ?? []) if (count > 0) return refuser;
  return undefined;
}

/** How many preferred affinity rules a node does not meet. */
export function unmetPreferences({ affinity, antiAffinity }: AffinityRules, usage: NodeUsage): number {
  const missing = affinity.filter((one) => !one.required && !isThere(one, usage)).length;
  return missing + antiAffinity.filter((one) => !one.required && isInTheWay(one, usage)).length;
}

/** Whether a node runs tasks of a service that are not completed yet. */
function isInTheWay({ id }: AffinityTerm, usage: NodeUsage): boolean {
  return id !== undefined && (usage.settled.get(id) ?? 0) > (usage.finished.get(id) ?? 0);
}

/**
 * The task that a slot must run next to (`x-davit.with`): the oldest one in the partner's slot on a connected node, if possible on one that
 * is not being emptied. A sentence if there is none.
 */
export function colocatedTask(world: World, cluster: ClusterUsage, partner: string, slot: number): Task | string {
  const id = cluster.serviceNamed(partner);
  if (id === undefined) return `it must run next to ${partner}, which does not exist`;
  const service = world.state.service.get(id);
  const replicas = service === undefined ? undefined : wantedReplicas(service);
  if (replicas !== undefined && replicas < slot)
    return `it must run next to ${partner}.${slot}, and ${partner} has only ${replicas} replicas`;
  const present = cluster
    .tasksOf(id, slot)
    .filter(
      (task) =>
        task.desired === "running" &&
        !cluster.isEnding(task) &&
        task.nodeId !== undefined &&
        !isOnLostNode(world, task),
    )
    .sort((a, b) => a.createdAtMs - b.createdAtMs || (a.id < b.id ? -1 : 1));
  const [first] = present;
  const staying = present.find((task) => !isEmptied(world, task));
  return staying ?? first ?? `it must run next to ${partner}.${slot}, which has no node yet`;
}

function isEmptied(world: World, task: Task): boolean {
  const node = task.nodeId === undefined ? undefined : world.state.node.get(task.nodeId);
  return node?.availability === "drain" || isOnLeavingNode(world, task);
}

// Checks a target node before volumes are moved to it: every service that mounts the volumes must be able to run there.
// This avoids stopping a service for a move to a node that cannot run it. Pure.

import { compareText } from "../base/compare.ts";
import type { NodeId, VolumeId } from "../base/ids.ts";
import { isHiddenFrom } from "../facts/access/confined-stacks.ts";
import { nodeName } from "../facts/nodes/nodes.ts";
import { mainSiteNodes } from "../facts/nodes/sites.ts";
import { specOf } from "../facts/services/current-version.ts";
import type { Member } from "../facts/stacks/companions.ts";
import { sleepingMembersOf, unmetStackNeed } from "../facts/stacks/sleeping-stacks.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { hasOtherDataOn, OTHER_DATA_REASON } from "../facts/volumes/volume-replicas.ts";
import { mountsVolume } from "../facts/volumes/volume-users.ts";
import { listOf } from "../model/lists.ts";
import type { Node, Volume } from "../model/records.ts";
import { copyState, type State, versionKey, type World } from "../model/world.ts";
import { ClusterUsage } from "./cluster-usage.ts";
import { explainPlacement, place, unavailabilityOf } from "./place.ts";
import { placementRequest } from "./placement-request.ts";
import { colocatedTask } from "./scheduling-context.ts";
import { stackDataOf } from "./stack-node.ts";

const FOREIGN_SERVICE_REASON = "a service of another stack needs the volume, and cannot run there";

/**
 * Returns the best target node for volumes that leave the node `from`, or the reason why there is none. Nodes are
 * ranked as for a new task of the first service that mounts the volumes. All other services that mount them must be
 * able to run there too. The caller can exclude a node by returning a reason from `exclusionReasonOf`.
 */
export function bestNodeFor(
  world: World,
  nowMs: number,
  volumeIds: readonly VolumeId[],
  from: NodeId,
  exclusionReasonOf: (id: NodeId) => string | undefined = () => undefined,
): { readonly nodeId: NodeId } | { readonly reason: string } {
  const volumes = volumeIds.map((id) => ({ id }));
  const otherDataReason = (id: NodeId): string | undefined =>
    hasOtherDataOn(world.state, volumes, id) ? OTHER_DATA_REASON : undefined;
  const reasons: string[] = [];
  for (const { id, name } of nodesByRank(world, nowMs, volumeIds)) {
    if (id === from) continue;
    const problem =
      targetNodeProblem(world, nowMs, volumeIds, id) ??
      exclusionReasonOf(id) ??
      otherDataReason(id) ??
      unlistedReason(world, name);
    if (problem === undefined) return { nodeId: id };
    reasons.push(`${name}: ${problem}`);
  }
  return { reason: reasons.length === 0 ? "there is no other node" : reasons.join("; ") };
}

/**
 * Returns all nodes, ranked for a service that mounts the volumes. The ranking ignores where the volumes' data is now.
 * Volumes that no service mounts stay in the main site.
 * A volume's `replica` field is set if the volume belongs to one replica (slot) of a service.
 */
function nodesByRank(world: World, nowMs: number, volumeIds: readonly VolumeId[]): readonly Node[] {
  const state = copyState(world.state);
  for (const id of volumeIds) state.volumePin.delete(id);
  const movingVolumes = volumeIds.flatMap((id) => state.volume.get(id) ?? []);
  const slot = movingVolumes.find(({ replica }) => replica !== undefined)?.replica?.slot ?? 1;
  for (const service of [...state.service.values()].sort((a, b) => compareText(a.name, b.name))) {
    const version = state.serviceVersion.get(versionKey(service.id, service.version));
    const names = version === undefined ? [] : volumeNames(version.spec.template, slot);
    if (version === undefined || !movingVolumes.some(({ name }) => names.includes(name))) continue;
    const request = placementRequest(service, version, { forceUpdateCount: service.forceUpdateCount, slot }, new Set());
    const cluster = new ClusterUsage(state, world.routesGeneration > 0);
    // A stack that sleeps follows its data, so its tasks do not decide the node.
    const { sleepsWithStack: _sleeps, ...template } = request.template;
    return explainPlacement({ ...world, state }, cluster, nowMs, { ...request, template }).map(({ node }) => node);
  }
  return mainSiteNodes(state).toSorted((a, b) => compareText(a.name, b.name));
}

/**
 * Returns the reason why a service that mounts the volumes cannot run on the target node, such as "shop_db cannot run
 * there: n2 is draining". Returns undefined if all of them can. Only a reason that `isForAdmin` describes a service
 * that is hidden from the volumes' confined tokens.
 */
export function targetNodeProblem(
  world: World,
  nowMs: number,
  volumeIds: readonly VolumeId[],
  to: NodeId,
  isForAdmin = false,
): string | undefined {
  const state = copyState(world.state);
  for (const id of volumeIds)
    state.volumePin.set(id, { id, copies: [{ role: "current", nodeId: to, presence: "planned" }] });
  for (const { id, volumeIds: transferredIds } of world.state.volumeTransfer.values())
    if (transferredIds.some((volume) => volumeIds.includes(volume))) state.volumeTransfer.delete(id);
  const movingVolumes = volumeIds.flatMap((id) => state.volume.get(id) ?? []);
  const names = new Set(movingVolumes.map(({ name }) => name));
  const slots = new Set(movingVolumes.map(({ replica }) => replica?.slot ?? 1));
  const cluster = new ClusterUsage(state, world.routesGeneration > 0);
  for (const service of [...state.service.values()].sort((a, b) => compareText(a.name, b.name))) {
    const version = state.serviceVersion.get(versionKey(service.id, service.version));
    for (const slot of slots) {
      if (version === undefined || !volumeNames(version.spec.template, slot).some((name) => names.has(name))) continue;
      const request = placementRequest(
        service,
        version,
        { forceUpdateCount: service.forceUpdateCount, slot, boundNodeId: to },
        new Set(),
      );
      const placement = place({ ...world, state }, cluster, nowMs, request);
      if ("placed" in placement) continue;
      if (!isForAdmin && movingVolumes.some(({ stack }) => isHiddenFrom(state, stack, service.stack)))
        return FOREIGN_SERVICE_REASON;
      // If the node is unavailable, `placement.reason` says that the data is on that node. That would mislead the user,
      // because this check only simulates the move.
      const node = state.node.get(to);
      const unavailability = node && unavailabilityOf(world, node);
      return `${service.name} cannot run there: ${unavailability === undefined ? placement.reason : `${node?.name} is ${unavailability}`}`;
    }
  }
  return sleepingStackProblem(state, movingVolumes, to);
}

function sleepingStacksMounting(
  state: State,
  volumes: readonly Volume[],
): readonly (readonly [string, readonly Member[]])[] {
  return [...sleepingMembersOf(state)].filter(([, members]) =>
    members.some(({ service }) => volumes.some((volume) => mountsVolume(state, service, volume))),
  );
}

/** All services of a stack that sleeps must follow its volumes, also those that mount none of them. */
function sleepingStackProblem(state: State, volumes: readonly Volume[], to: NodeId): string | undefined {
  const node = state.node.get(to);
  for (const [stack, members] of sleepingStacksMounting(state, volumes)) {
    const need = node && unmetStackNeed(state, members, node);
    if (need === undefined) continue;
    if (volumes.some((volume) => isHiddenFrom(state, volume.stack, stack))) return FOREIGN_SERVICE_REASON;
    return `all of stack ${stack} must run there (x-davit.idle), which needs ${need}`;
  }
  return undefined;
}

/**
 * Returns why `x-davit.with` would keep a service from following its volumes to the node. A partner that mounts one of
 * them moves too, as does the service of a sidecar. In a stack that sleeps, a folder of any service keeps them all.
 */
export function partnerProblem(world: World, volumes: readonly Volume[], to: NodeId): string | undefined {
  const { state } = world;
  const cluster = new ClusterUsage(state, world.routesGeneration > 0);
  const moving = [...state.service.values()].filter((service) =>
    volumes.some((one) => mountsVolume(state, service, one)),
  );
  const slot = volumes.find(({ replica }) => replica !== undefined)?.replica?.slot ?? 1;
  for (const service of moving) {
    const partner = specOf(state, service).template.placement.with;
    if (partner === undefined || moving.some(({ name }) => name === partner)) continue;
    const task = colocatedTask(world, cluster, partner, slot);
    if (typeof task === "string" || task.nodeId === undefined || task.nodeId === to) continue;
    if (cluster.sidecarsOf(task.serviceId).some((sidecar) => sidecar.service.id === service.id)) continue;
    if (volumes.some(({ stack }) => isHiddenFrom(state, stack, service.stack))) return FOREIGN_SERVICE_REASON;
    return `${service.name} must run with ${partner} (x-davit.with), which is on ${nodeName(state, task.nodeId)}: move ${partner} first, for example with a constraint`;
  }
  for (const [stack, members] of sleepingStacksMounting(state, volumes)) {
    const folder = stackDataOf(state, cluster, members).find(
      ({ kind, nodeIds }) => kind === "folder" && !nodeIds.includes(to),
    );
    if (folder === undefined) continue;
    if (volumes.some((volume) => isHiddenFrom(state, volume.stack, stack))) return FOREIGN_SERVICE_REASON;
    return `all of stack ${stack} must run there (x-davit.idle), and davit does not move the data in ${folder.name}: ${folder.remedy(nodeName(state, to))}`;
  }
  return undefined;
}

/** After a restore of the coordinator, a node that returns may have an old copy of which davit does not know yet. */
function unlistedReason({ state }: World, node: string): string | undefined {
  const isUnlisted = listOf(state, "unreportedHost").some(({ name }) => name === node);
  return isUnlisted ? "davit has not listed its volumes yet" : undefined;
}

// Finds tasks that would be placed on another node now, for example because a node joined or came back. The search
// ignores temporary differences between nodes, such as metrics and recent outages. It simulates moves one at a time
// until no move improves the placement. This file also finds services whose tasks all run on one node and would fail
// together, and checks whether another node has room for those tasks. Pure.

import { compareText } from "../base/compare.ts";
import type { NodeId, ServiceId } from "../base/ids.ts";
import { isHealthy } from "../facts/services/tasks.ts";
import { brokenLinksOf } from "../facts/stacks/companions.ts";
import { dataNodesOf, pinOf } from "../facts/volumes/copies.ts";
import { localDataOf } from "../facts/volumes/local-data.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { dataOf } from "../facts/volumes/task-data.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import { isJobMode, isNodeLocalVolume, type TaskTemplate } from "../model/services/service-spec.ts";
import { copyState, type MutableState, type State, versionKey, type World } from "../model/world.ts";
import { ClusterUsage } from "./cluster-usage.ts";
import { findBetterNode } from "./place.ts";
import { placementRequest } from "./placement-request.ts";

/**
 * The maximum number of passes over all tasks. Several passes are needed, because one move can make room for another.
 */
const MAX_PASSES = 10;

export type RebalancePlan = {
  readonly moves: readonly { readonly task: Task; readonly nodeId: string; readonly reason: string }[];
  readonly skippedServices: readonly { readonly service: Service; readonly reason: string }[];
};

/**
 * Plans the moves and reports why services are skipped. Services are sorted by name, tasks by slot. `onlyServiceId`
 * limits the plan to one service.
 */
export function planRebalance(currentWorld: World, nowMs: number, onlyServiceId?: ServiceId): RebalancePlan {
  const world = withoutTemporaryData(currentWorld);
  const skippedServices: { service: Service; reason: string }[] = [];
  const movableServices: { service: Service; version: ServiceVersion }[] = [];
  for (const service of [...world.state.service.values()].sort((a, b) => compareText(a.name, b.name))) {
    const version = world.state.serviceVersion.get(versionKey(service.id, service.version));
    if (version === undefined || service.mode.kind === "global" || isJobMode(service.mode)) continue;
    if (onlyServiceId !== undefined && service.id !== onlyServiceId) continue;
    const reason = skipReason(world, service, version);
    if (reason === undefined) movableServices.push({ service, version });
    else skippedServices.push({ service, reason });
  }
  const state = copyState(world.state);
  const simulatedWorld: World = { ...world, state };
  for (let pass = 0; pass < MAX_PASSES; pass++) {
    const movedByService = movableServices.map(({ service, version }) =>
      simulatePass(simulatedWorld, state, nowMs, service, version),
    );
    if (!movedByService.includes(true)) break;
  }
  const movedTasks = movableServices
    .flatMap(({ service }) => activeTasksOf(world, service.id))
    .filter((task) => {
      const finalNodeId = state.task.get(task.id)?.nodeId;
      return finalNodeId !== undefined && finalNodeId !== task.nodeId;
    });
  return { moves: movedTasks.map((task) => describeMove(world, nowMs, state, task)), skippedServices };
}

/** Returns the world without temporary differences between nodes: metrics and recent losses. */
function withoutTemporaryData(world: World): World {
  const nodeStatus = new Map([...world.state.nodeStatus].map(([id, status]) => [id, { ...status, lostAtMs: [] }]));
  return { ...world, state: { ...world.state, nodeStatus }, metrics: new Map() };
}

/**
 * Returns the reason why a service is skipped, or undefined if its tasks may move. The rollout state "watching" means
 * that the update is done and is being monitored for failures.
 */
function skipReason(world: World, service: Service, version: ServiceVersion): string | undefined {
  const { state } = world;
  const { placement } = version.spec.template;
  if (version.spec.rebalance === false) return "its Compose file says 'rebalance: false'";
  if (placement.with !== undefined) return `it follows ${placement.with}`;
  if (version.spec.template.sleepsWithStack) return "its whole stack runs on one node (x-davit.idle)";
  // Binpack fills nodes while rebalancing empties them, so they would undo each other.
  if (placement.strategy === "binpack") return "its strategy is binpack";
  const data = dataOf(state, service).find(
    ({ kind, isAwaited }) => kind === "hostFolder" || (kind === "imageVolume" && isAwaited),
  );
  if (data !== undefined)
    return `its folder ${data.kind === "hostFolder" ? data.source : data.target} is on one node's disk`;
  const immovableCause =
    immovableReason(state, version.spec.template) ?? immovableColocatedServiceReason(state, service);
  if (immovableCause !== undefined) return immovableCause;
  const rollout = state.rollout.get(service.id);
  const isSettled = rollout?.state === "completed" || rollout?.state === "rolled_back" || rollout?.state === "watching";
  if (!isSettled || rollout.toVersion !== service.version || rollout.forceUpdateCount !== service.forceUpdateCount)
    return "it is being updated";
  const unhealthyTask = activeTasksOf(world, service.id).find((task) => !isHealthy(world, task));
  return unhealthyTask === undefined ? undefined : "not all of its tasks are healthy";
}

/** Returns a reason if a service that must run next to this one (`x-davit.with`) cannot move with it. */
function immovableColocatedServiceReason(state: State, { name }: Service): string | undefined {
  for (const { id, version } of state.service.values()) {
    const spec = state.serviceVersion.get(versionKey(id, version))?.spec;
    if (spec?.template.placement.with !== name) continue;
    const immovableCause = immovableReason(state, spec.template);
    if (immovableCause !== undefined) return `${spec.name} must run next to it and cannot move: ${immovableCause}`;
  }
  return undefined;
}

/** Returns the service's tasks that should run and have not been removed from the routes, sorted by slot. */
function activeTasksOf({ state }: World, id: string): readonly Task[] {
  return [...state.task.values()]
    .filter((task) => task.serviceId === id && task.desired === "running" && task.deregistration === undefined)
    .sort((a, b) => a.slot - b.slot || compareText(a.id, b.id));
}

/**
 * Tries to find a better node for each task of a service. It starts with tasks on the fullest nodes, so that few have
 * to move. Returns true if any task moved.
 */
function simulatePass(
  world: World,
  state: MutableState,
  nowMs: number,
  service: Service,
  version: ServiceVersion,
): boolean {
  let hasMoved = false;
  const initialUsage = new ClusterUsage(state, world.routesGeneration > 0);
  const nodeTaskCount = ({ nodeId }: Task): number =>
    nodeId === undefined ? 0 : (initialUsage.usageOf(nodeId)?.taskCount ?? 0);
  for (const task of activeTasksOf(world, service.id).toSorted((a, b) => nodeTaskCount(b) - nodeTaskCount(a))) {
    const cluster = new ClusterUsage(state, world.routesGeneration > 0);
    const request = placementRequest(
      service,
      version,
      { forceUpdateCount: task.forceUpdateCount, slot: task.slot },
      new Set(),
    );
    const betterNode = cluster.withoutTask(task, () => findBetterNode(world, cluster, nowMs, request, task.nodeId));
    if (betterNode === undefined) continue;
    state.task.set(task.id, { ...task, ...betterNode.allocation });
    hasMoved = true;
  }
  return hasMoved;
}

/** Describes a move. Its reason is the first placement score that differs between the old and the new node. */
function describeMove(world: World, nowMs: number, state: MutableState, task: Task): RebalancePlan["moves"][number] {
  const movedTask = state.task.get(task.id);
  const service = state.service.get(task.serviceId);
  const version = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
  const nodeId = movedTask?.nodeId ?? "";
  if (service === undefined || version === undefined) return { task, nodeId, reason: "" };
  const cluster = new ClusterUsage(world.state, world.routesGeneration > 0);
  const request = placementRequest(
    service,
    version,
    { forceUpdateCount: task.forceUpdateCount, slot: task.slot },
    new Set(),
  );
  const betterNode = cluster.withoutTask(task, () => findBetterNode(world, cluster, nowMs, request, task.nodeId));
  return { task, nodeId, reason: betterNode?.reason ?? "makes room for others" };
}

/** Returns the reason why a task of this template cannot move without downtime, or undefined if it can. */
function immovableReason(state: State, { container, onLeaseLost }: TaskTemplate): string | undefined {
  if (onLeaseLost === "stop") return "it must never run twice, so it would have to stop before another one starts";
  const volumeMounts = container.mounts.filter((mount) => mount.kind === "volume");
  for (const volume of state.volume.values()) {
    if (!isNodeLocalVolume(volume) || !volumeMounts.some((mount) => mount.volume === declaredVolumeName(volume)))
      continue;
    if (dataNodesOf(pinOf(state, volume.id)).length > 0) return `its volume ${volume.name} is on one node's disk`;
  }
  const written = localDataOf(container).find(({ kind }) => kind === "volume");
  return written === undefined
    ? undefined
    : `it writes to volume ${written.source}, so it would have to stop before another one starts`;
}

export type SingleNodeService = {
  readonly service: Service;
  /** Whether one of the service's tasks may move and another node is eligible now. */
  readonly hasRoomElsewhere: boolean;
};

/** Returns the services whose tasks all run on one node, sorted by name. Services with pending moves are included. */
export function singleNodeServices(world: World, nowMs: number): readonly SingleNodeService[] {
  const { state } = world;
  const activeTasks = state.task
    .values()
    .filter((task) => task.desired === "running" && task.deregistration === undefined);
  const byService = Map.groupBy(activeTasks, ({ serviceId }) => serviceId);
  const onOneNode = [...state.service.values()]
    .filter(({ id, mode, moves }) => {
      const tasks = byService.get(id) ?? [];
      return mode.kind === "replicated" && tasks.length > 1 && (moves !== undefined || isOnOneNode(tasks));
    })
    .sort((a, b) => compareText(a.name, b.name));
  if (onOneNode.length === 0) return [];
  const cluster = new ClusterUsage(state, world.routesGeneration > 0);
  return onOneNode.map((service) => ({
    service,
    hasRoomElsewhere: hasRoomElsewhere(world, cluster, nowMs, service, byService.get(service.id)?.[0]),
  }));
}

/** Returns the services whose group of companions has come apart, as after the reboot of its host. */
export function separatedServices(world: World, nowMs: number): readonly SingleNodeService[] {
  const links = brokenLinksOf(world).filter(({ from }) => from.service.keepsHostTies === true);
  if (links.length === 0) return [];
  const cluster = new ClusterUsage(world.state, world.routesGeneration > 0);
  const services = links
    .filter(({ from, to }) => cluster.companionsOf(from.service.id).some(({ service }) => service === to.service))
    .flatMap(({ from, to }) => [from.service, to.service])
    .filter(({ keepsHostTies }) => keepsHostTies === true);
  const steadyWorld = withoutTemporaryData(world);
  return [...new Set(services)]
    .sort((a, b) => compareText(a.name, b.name))
    .map((service) => ({
      service,
      hasRoomElsewhere: activeTasksOf(world, service.id).some((task) =>
        hasRoomElsewhere(steadyWorld, cluster, nowMs, service, task),
      ),
    }));
}

/** Whether a rebalance or a drain is in progress. No other moves start during that time. */
export function areTasksMoving({ state }: World): boolean {
  if (state.service.values().some(({ moves }) => moves !== undefined)) return true;
  const drainingNodeIds = new Set<NodeId | undefined>(
    [...state.node.values()].filter(({ availability }) => availability === "drain").map(({ id }) => id),
  );
  return (
    drainingNodeIds.size > 0 &&
    state.task.values().some((task) => task.desired === "running" && drainingNodeIds.has(task.nodeId))
  );
}

function isOnOneNode([first, ...others]: readonly Task[]): boolean {
  return first?.nodeId !== undefined && others.every(({ nodeId }) => nodeId === first.nodeId);
}

function hasRoomElsewhere(world: World, cluster: ClusterUsage, nowMs: number, service: Service, task?: Task): boolean {
  const version = world.state.serviceVersion.get(versionKey(service.id, service.version));
  if (task === undefined || version === undefined || skipReason(world, service, version) !== undefined) return false;
  const request = placementRequest(
    service,
    version,
    { forceUpdateCount: task.forceUpdateCount, slot: task.slot },
    new Set(),
  );
  return cluster.withoutTask(task, () => findBetterNode(world, cluster, nowMs, request, task.nodeId)) !== undefined;
}

// Finds the node whose failure causes a problem of a service, job or volume. The many problems that follow from
// one lost node can then be shown as one incident. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { FailureCause } from "#contract/services/services.ts";
import type { NodeId } from "../base/ids.ts";
import { findUnmetConstraint } from "../facts/nodes/node-constraints.ts";
import { engineDownCondition, isLost } from "../facts/nodes/nodes.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { unmetDependency } from "../facts/services/dependencies.ts";
import { dataNodesOf } from "../facts/volumes/copies.ts";
import { folderTiesOf } from "../facts/volumes/host-folders.ts";
import { volumeNames } from "../facts/volumes/per-replica-volumes.ts";
import { volumeReplicaOf } from "../facts/volumes/volume-replicas.ts";
import { transferOf } from "../facts/volumes/volume-transfers.ts";
import type { Node, Service, Task, Volume } from "../model/records.ts";
import type { World } from "../model/world.ts";

type CandidateNodeIds = readonly (NodeId | undefined)[];

export function causingNodeOf(world: World, problem: ClusterProblem): Node | undefined {
  const nodeId =
    problem.subject.kind === "volume"
      ? causingNodeIdForVolume(world, problem)
      : causingNodeIdForService(world, problem);
  return nodeId === undefined ? undefined : world.state.node.get(nodeId);
}

function causingNodeIdForService(world: World, problem: ClusterProblem): NodeId | undefined {
  if (problem.kind !== "service_degraded" && problem.kind !== "job_blocked") return undefined;
  const service = world.state.service.get(problem.subject.id);
  if (service === undefined) return undefined;
  const task = world.state.task.get(problem.taskId ?? "");
  if (problem.cause === "image" || problem.cause === "container_start")
    return hasDiskProblem(world, task?.nodeId) ? task?.nodeId : undefined;
  return downNodeOf(world, service, problem.cause, task);
}

/** Returns the node whose outage explains the service's failure, if there is one. */
export function downNodeOf(world: World, service: Service, cause: FailureCause, task?: Task): NodeId | undefined {
  return candidatesOf(world, service, cause, task).find((nodeId) => isDown(world, nodeId));
}

/** Returns the nodes whose outage would explain a failure with this cause, the most likely first. */
function candidatesOf(world: World, service: Service, cause: FailureCause, task: Task | undefined): CandidateNodeIds {
  const predecessorNodeId = world.state.task.get(task?.replaces ?? "")?.nodeId;
  if (cause === "node_lost" || cause === "engine_down") return [task?.nodeId];
  if (cause === "replacement_blocked") return [predecessorNodeId];
  if (cause === "placement" && misplacedVolumeOf(world, service, task) !== undefined) return [];
  if (cause === "placement") return [task?.boundNodeId, ...requiredNodesOf(world, service, task), predecessorNodeId];
  return cause === "dependency" ? dependencyNodesOf(world, service) : [];
}

/** Returns the nodes that have the service's data. If all nodes that meet its constraints are down, adds those too. */
function requiredNodesOf(world: World, service: Service, task: Task | undefined): CandidateNodeIds {
  const { state } = world;
  const dataNodeIds = volumesOf(world, service, task).flatMap(({ id }) => dataNodesOf(state.volumePin.get(id)));
  const eligibleNodeIds = eligibleNodesOf(world, service).map(({ id }) => id);
  const { template } = currentVersion(state, service).spec;
  const pins = folderTiesOf(state, { serviceId: service.id, template, slot: task?.slot ?? 1 }).flatMap(
    (tie) => tie.pins,
  );
  return [
    ...dataNodeIds,
    ...pins.map(({ nodeId }) => nodeId),
    ...(eligibleNodeIds.every((nodeId) => isDown(world, nodeId)) ? eligibleNodeIds : []),
  ];
}

/**
 * Returns a volume of the service whose data is on a node that the service's constraints exclude. Repairing a node does
 * not help then.
 */
export function misplacedVolumeOf(
  world: World,
  service: Service,
  task?: Task,
): { readonly volume: Volume; readonly node: Node } | undefined {
  if (service.mode.kind === "global" || service.mode.kind === "global-job") return undefined;
  const eligibleNodes = eligibleNodesOf(world, service);
  for (const volume of volumesOf(world, service, task)) {
    const nodes = dataNodesOf(world.state.volumePin.get(volume.id)).flatMap((id) => world.state.node.get(id) ?? []);
    const [node] = nodes;
    if (node !== undefined && !nodes.some((candidate) => eligibleNodes.includes(candidate))) return { volume, node };
  }
  return undefined;
}

function volumesOf({ state }: World, service: Service, task: Task | undefined): readonly Volume[] {
  const names = volumeNames(currentVersion(state, service).spec.template, task?.slot ?? 1);
  return [...state.volume.values()].filter(({ name }) => names.includes(name));
}

/** Returns the nodes that meet the service's constraints. */
function eligibleNodesOf({ state }: World, service: Service): readonly Node[] {
  const { placement } = currentVersion(state, service).spec.template;
  return [...state.node.values()].filter(
    (node) => findUnmetConstraint(placement, node, state.nodeStatus.get(node.id)) === undefined,
  );
}

/** Follows `depends_on` to the first service that waits for no dependency. Returns the nodes that it needs. */
function dependencyNodesOf(world: World, dependent: Service): CandidateNodeIds {
  const seen = new Set<Service>();
  for (let service = dependent; !seen.has(service);) {
    seen.add(service);
    const { id } = service;
    const tasks = [...world.state.task.values()].filter(({ serviceId }) => serviceId === id);
    const unmet = unmetDependency(world, service, currentVersion(world.state, service), tasks);
    if (unmet === undefined) return requiredNodesOf(world, service, undefined);
    service = unmet.blocker;
  }
  return [];
}

function causingNodeIdForVolume(world: World, { kind, subject }: ClusterProblem): NodeId | undefined {
  const { state } = world;
  const volume = state.volume.get(subject.id);
  if (volume === undefined) return undefined;
  const dataNodeIds = dataNodesOf(state.volumePin.get(volume.id));
  const replicaNodeId = volumeReplicaOf(state, volume.id)?.nodeId;
  const transfer = transferOf(state, volume.id);
  const candidatesByKind: Partial<Record<ClusterProblem["kind"], CandidateNodeIds>> = {
    volume_copy_failed: [replicaNodeId, ...dataNodeIds],
    volume_copy_unplaced: [replicaNodeId],
    volume_move_failed: [transfer?.to, transfer?.from],
    volume_backup_overdue: dataNodeIds,
  };
  return candidatesByKind[kind]?.find((nodeId) => isDown(world, nodeId) || hasDiskProblem(world, nodeId));
}

/** Whether the node is unreachable, or its container engine does not respond. */
function isDown(world: World, nodeId: NodeId | undefined): boolean {
  if (nodeId === undefined || !world.state.node.has(nodeId)) return false;
  const isSilent = world.presence.get(nodeId) === "silent";
  return isSilent || isLost(world, nodeId) || engineDownCondition(world.state, nodeId) !== undefined;
}

function hasDiskProblem({ state }: World, nodeId: NodeId | undefined): boolean {
  return nodeId !== undefined && state.nodeStatus.get(nodeId)?.conditions?.disk !== undefined;
}

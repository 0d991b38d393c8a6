// Determines which nodes are lost and which still use old routes (the network configuration). The planner stops a task
// or reuses an address only after the nodes have applied the new routes. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { asId, type NodeId } from "../../base/ids.ts";
import { invariant } from "../../base/invariant.ts";
import { isIpv6 } from "../../base/ip-address.ts";
import { hasOutdatedAgent } from "../../model/features.ts";
import type { NodeCondition } from "../../model/nodes/node-conditions.ts";
import type { Change, Cluster, Node, Task } from "../../model/records.ts";
import { findCluster, type State, type World } from "../../model/world.ts";

/**
 * Whether a node is lost: it was removed, was confirmed dead, or has not responded since its lease expired. After a
 * coordinator restart, or while failover is suspended, `presence` does not report lost nodes. The stored `lastSeenAtMs`
 * is therefore checked too, because that field is set only while a node is lost.
 */
export function isLost(world: World, nodeId: NodeId): boolean {
  const node = world.state.node.get(nodeId);
  if (node === undefined || node.confirmedDeadAtMs !== undefined) return true;
  const presence = world.presence.get(nodeId);
  if (presence === "ready") return false;
  return presence === "lost" || world.state.nodeStatus.get(nodeId)?.lastSeenAtMs !== undefined;
}

/** Like `isLost`, but from the stored state alone, so the answer does not change when the coordinator restarts. */
export function isStoredAsLost(state: State, nodeId: NodeId): boolean {
  const node = state.node.get(nodeId);
  if (node === undefined || node.confirmedDeadAtMs !== undefined) return true;
  return state.nodeStatus.get(nodeId)?.lastSeenAtMs !== undefined;
}

/** Returns undefined unless the agent reports that the container engine is not responding. */
export function engineDownCondition(state: State, nodeId: NodeId | undefined): NodeCondition | undefined {
  return nodeId === undefined ? undefined : state.nodeStatus.get(nodeId)?.conditions?.engine;
}

/**
 * Whether one of these nodes is not responding but does not count as lost yet. An unplaced task may fit on such a node
 * soon.
 */
export function isAnyNodeUnresponsive(world: World, nodes: readonly Node[]): boolean {
  return nodes.some(({ id }) => world.presence.get(id) !== "ready" && !isLost(world, id));
}

/**
 * Whether an agent that has just started is still testing its watchdog, which stops tasks whose lease (time limit) has
 * expired. A task with a lease may fit on that agent's node soon.
 */
export function isAnyWatchdogUntested({ state, presence }: World, nodes: readonly Node[]): boolean {
  return nodes.some(({ id }) => state.nodeStatus.get(id)?.watchdog?.isTesting && presence.get(id) === "ready");
}

/**
 * Returns the nodes of the main site, and those of the sites in which these tasks are. Nothing that concerns the tasks
 * waits for any other edge node.
 */
export function nodesAroundTasks(state: State, tasks: readonly Pick<Task, "nodeId">[]): readonly Node[] {
  const sites = new Set(tasks.map(({ nodeId }) => state.node.get(nodeId ?? "")?.edge?.site));
  return [...state.node.values()].filter(({ edge }) => edge === undefined || sites.has(edge.site));
}

/** Returns the sorted names of the nodes whose agents are older than the previous release. */
export function outdatedNodeNames(state: State): readonly string[] {
  const olderNodes = [...state.node.values()].filter(({ id }) => hasOutdatedAgent(state, id));
  return olderNodes.map(({ name }) => name).sort();
}

/** Whether the node is an edge node without a valid lease or without a session. */
export function isOfflineEdgeNode({ state, presence }: World, id: NodeId | undefined): boolean {
  return id !== undefined && state.node.get(id)?.edge !== undefined && presence.get(id) !== "ready";
}

/**
 * Returns the nodes that are not lost and have not applied this generation (version number) of the routes, sorted by
 * name. An edge node counts only if it is online and in the site of one of `tasks`.
 */
export function nodesWithOutdatedRoutes(
  world: World,
  generation: number,
  tasks: readonly Pick<Task, "nodeId">[],
): readonly Node[] {
  if (generation === 0) return [];
  return nodesAroundTasks(world.state, tasks)
    .filter(({ id }) => !isLost(world, id) && (world.appliedGenerations.get(id)?.routesApplied ?? 0) < generation)
    .filter(({ id }) => !isOfflineEdgeNode(world, id))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Returns the newest routes generation that all nodes have applied, including disconnected nodes. Removed nodes do not
 * count.
 */
export function oldestAppliedGeneration(world: World): number {
  const appliedGenerations = [...world.state.node.keys()].map(
    (id) => world.appliedGenerations.get(asId(id))?.routesApplied ?? 0,
  );
  return Math.min(Infinity, ...appliedGenerations);
}

/** Whether the other nodes of its site send to an IPv6 address of the node. */
export function hasIpv6Endpoint({ meshEndpoint, address }: Node): boolean {
  return isIpv6(meshEndpoint?.host ?? address.host);
}

/** Returns the cluster record. */
export function clusterOf(state: State): Cluster {
  const cluster = findCluster(state);
  invariant(cluster !== undefined, "an initialised state must have a cluster record");
  return cluster;
}

/**
 * Returns the other nodes of this node's site that have its SSH address. A reinstalled host joins as a new node at its
 * old address.
 */
export function nodesAtSameAddress({ node: nodes }: State, { id, address, jump, edge }: Node): readonly Node[] {
  return [...nodes.values()].filter(
    (other) =>
      other.id !== id && other.edge?.site === edge?.site && deepEqual([other.address, other.jump], [address, jump]),
  );
}

/** Returns the cluster's record as these changes leave it. */
export function clusterAfter(state: State, changes: readonly Change[]): Cluster {
  const records = changes.flatMap((change) => (change.op === "put" && change.kind === "cluster" ? change.record : []));
  return records.at(-1) ?? clusterOf(state);
}

export function putCluster(record: Cluster): Change {
  return { op: "put", kind: "cluster", record };
}

export function isNodeAway(state: State, id: NodeId): boolean {
  return !state.node.has(id) || state.nodeStatus.get(id)?.lastSeenAtMs !== undefined;
}

/** A removed node is called "former n1" once another node has its name, so that their data cannot be confused. */
export function nodeName(state: State, id: NodeId): string {
  const node = state.node.get(id);
  if (node !== undefined) return node.name;
  const name = state.removedNode.get(id)?.name ?? id;
  return [...state.node.values()].some((other) => other.name === name) ? `former ${name}` : name;
}

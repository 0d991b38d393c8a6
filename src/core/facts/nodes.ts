// Determines which nodes are lost and which still use old routes (the network configuration). The planner stops a task
// or reuses an address only after the nodes have applied the new routes. Pure.

import { deepEqual } from "../model/canonical.ts";
import { asId, type NodeId } from "../model/ids.ts";
import { invariant } from "../model/invariant.ts";
import type { NodeCondition } from "../model/node-conditions.ts";
import type { Cluster, Node } from "../model/records.ts";
import type { State, World } from "../model/world.ts";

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

/** Returns undefined unless the agent reports that the container engine is not responding. */
export function engineDownCondition(state: State, nodeId: NodeId | undefined): NodeCondition | undefined {
  return nodeId === undefined ? undefined : state.nodeStatus.get(nodeId)?.conditions?.engine;
}

/** Whether any node is not responding but does not count as lost yet. An unplaced task may fit on such a node soon. */
export function isAnyNodeUnresponsive(world: World): boolean {
  for (const { id } of world.state.node.values()) {
    if (world.presence.get(id) !== "ready" && !isLost(world, id)) return true;
  }
  return false;
}

/**
 * Whether an agent that has just started is still testing its watchdog, which stops tasks whose lease (time limit) has
 * expired. A task with a lease may fit on that agent's node soon.
 */
export function isAnyWatchdogUntested({ state, presence }: World): boolean {
  return [...state.nodeStatus.values()].some(({ id, watchdog }) => watchdog?.isTesting && presence.get(id) === "ready");
}

/**
 * Returns the nodes that are not lost and have not applied this generation (version number) of the routes, sorted by
 * name.
 */
export function nodesWithOutdatedRoutes(world: World, generation: number): readonly Node[] {
  if (generation === 0) return [];
  return [...world.state.node.values()]
    .filter(({ id }) => !isLost(world, id) && (world.appliedGenerations.get(id)?.routesApplied ?? 0) < generation)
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

/** Returns the cluster record. */
export function clusterOf(state: State): Cluster {
  const [cluster] = state.cluster.values();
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

// Facts about nodes: which are lost, and which still use old routes. Stopping a task and reusing an address wait for the latter. Pure.

import { asId, type NodeId } from "../model/ids.ts";
import { invariant } from "../model/invariant.ts";
import type { NodeCondition } from "../model/node-conditions.ts";
import type { Cluster, Node } from "../model/records.ts";
import type { State, World } from "../model/world.ts";

/**
 * Whether a node was removed, confirmed dead, or has been silent since its lease ended. After a restart of the coordinator, or while
 * failover is suspended, a lost node counts as silent again; here it stays lost until it answers.
 */
export function isLost(world: World, nodeId: NodeId): boolean {
  const node = world.state.node.get(nodeId);
  if (node === undefined || node.confirmedDeadAtMs !== undefined) return true;
  const presence = world.presence.get(nodeId);
  if (presence === "ready") return false;
  return presence === "lost" || world.state.nodeStatus.get(nodeId)?.unseenSinceMs !== undefined;
}

/** Set while the node's agent reports that its container engine does not answer. */
export function engineCondition(state: State, nodeId: NodeId | undefined): NodeCondition | undefined {
  return nodeId === undefined ? undefined : state.nodeStatus.get(nodeId)?.conditions?.engine;
}

/** Whether some node is silent but not lost yet: a task without a node may fit there soon. */
export function isAnyNodeSilent(world: World): boolean {
  for (const { id } of world.state.node.values()) {
    if (world.presence.get(id) !== "ready" && !isLost(world, id)) return true;
  }
  return false;
}

/** Connected nodes that have not applied this generation of routes, by name. */
export function lagging(world: World, generation: number): readonly Node[] {
  if (generation === 0) return [];
  return [...world.state.node.values()]
    .filter(({ id }) => !isLost(world, id) && (world.progress.get(id)?.routesApplied ?? 0) < generation)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** The newest generation of routes that all nodes have applied, disconnected ones included. Removed nodes do not count. */
export function acknowledgedByAll(world: World): number {
  const applied = [...world.state.node.keys()].map((id) => world.progress.get(asId(id))?.routesApplied ?? 0);
  return Math.min(Infinity, ...applied);
}

/** The cluster's record. */
export function clusterOf(state: State): Cluster {
  const [cluster] = state.cluster.values();
  invariant(cluster !== undefined, "a state that has begun has a cluster");
  return cluster;
}

// Chooses the relay: the gateway that forwards packets between sites. The choice depends only on committed records, so
// a new coordinator makes the same one. Pure.

import type { NodeId } from "../base/ids.ts";
import { isStoredAsLost } from "../facts/nodes/nodes.ts";
import { gatewaysOf, hasReached, isEdgeNode } from "../facts/nodes/sites.ts";
import type { Node } from "../model/records.ts";
import type { State } from "../model/world.ts";

/**
 * Returns the working gateway that the most edge nodes have reached. Among equals it takes the one that has been up for
 * the longest time, so a gateway that comes back does not take the traffic again. If all gateways are lost, the one
 * that was lost last stays the relay. Returns undefined without gateways or edge nodes.
 */
export function chooseRelay(state: State): Node | undefined {
  const edgeNodes = [...state.node.values()].filter(isEdgeNode);
  if (edgeNodes.length === 0) return undefined;
  const gateways = gatewaysOf(state).filter(({ id }) => state.nodeStatus.get(id)?.meshKey !== undefined);
  const lastChangeMs = ({ id, joinedAtMs }: Node): number => state.nodeStatus.get(id)?.lostAtMs.at(-1) ?? joinedAtMs;
  const connected = gateways.filter(({ id }) => !isStoredAsLost(state, id));
  if (connected.length === 0) return gateways.toSorted((a, b) => lastChangeMs(b) - lastChangeMs(a))[0];
  const faultCount = ({ id }: Node): number => Number(state.nodeStatus.get(id)?.meshCheck?.hasSetupFailed === true);
  const reachCount = (gateway: Node): number => edgeNodes.filter((node) => hasReached(state, node, gateway)).length;
  return connected.toSorted(
    (a, b) => faultCount(a) - faultCount(b) || reachCount(b) - reachCount(a) || lastChangeMs(a) - lastChangeMs(b),
  )[0];
}

/**
 * Returns the working gateways that an edge node has reached, if it has missed others. That happens, for example, if
 * the node has only IPv4 and a gateway has only IPv6.
 */
export function onlyGatewaysOf(state: State, node: Node): readonly NodeId[] | undefined {
  if (!isEdgeNode(node)) return undefined;
  const working = gatewaysOf(state).filter(({ id }) => !isStoredAsLost(state, id));
  const reached = working.filter((gateway) => hasReached(state, node, gateway));
  return reached.length === 0 || reached.length === working.length ? undefined : reached.map(({ id }) => id);
}

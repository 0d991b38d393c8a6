// Decides whether a service's constraints allow a node. An edge node may be stolen or cut off, so it runs only services
// that ask for it: every other service has the implicit constraint `node.edge == false`. Pure.

import type { Node, NodeStatus } from "../model/records.ts";
import type { Constraint, TaskTemplate } from "../model/service-spec.ts";
import { type State, versionKey } from "../model/world.ts";
import { asksForEdgeNode, meetsConstraint } from "./constraint.ts";

type Placement = Pick<TaskTemplate["placement"], "constraints" | "with">;

export const NOT_ON_EDGE_NODES: Constraint = { attribute: "node.edge", operator: "==", value: "false" };

/** Returns the first constraint that the node does not meet, or undefined if the service may run there. */
export function findUnmetConstraint(
  placement: Placement,
  node: Node,
  status: NodeStatus | undefined,
): Constraint | undefined {
  const { constraints } = placement;
  const unmet = constraints.find((constraint) => !meetsConstraint(constraint, node, status));
  // A service that runs with another one follows that service, also to an edge node.
  if (unmet !== undefined || node.edge === undefined || placement.with !== undefined) return unmet;
  return constraints.some(asksForEdgeNode) ? undefined : NOT_ON_EDGE_NODES;
}

const ATTRIBUTES_THAT_NAME_NODES = new Set(["node.site", "node.edge", "node.hostname", "node.id"]);
/** Limits the search along services that run `with` another one, in case they form a cycle. */
const MAX_FOLLOWED_SERVICES = 8;

/**
 * Whether a service asks for this edge node. Constraints on labels and platforms are ignored, because the stored ones
 * may be outdated. A service that runs with another one asks for the same nodes.
 */
export function asksForNode(state: State, placement: Placement, node: Node, depth = 0): boolean {
  const constraints = placement.constraints.filter(({ attribute }) => ATTRIBUTES_THAT_NAME_NODES.has(attribute));
  if (findUnmetConstraint({ ...placement, constraints }, node, undefined) !== undefined) return false;
  if (placement.with === undefined) return true;
  const partner = [...state.service.values()].find(({ name }) => name === placement.with);
  const version = partner && state.serviceVersion.get(versionKey(partner.id, partner.version));
  if (version === undefined || depth >= MAX_FOLLOWED_SERVICES) return false;
  return asksForNode(state, version.spec.template.placement, node, depth + 1);
}

/** Returns the nodes of the main site, and the edge nodes that one of these templates asks for. */
export function nodesForTemplates(state: State, templates: readonly TaskTemplate[]): readonly Node[] {
  return [...state.node.values()].filter(
    (node) => node.edge === undefined || templates.some(({ placement }) => asksForNode(state, placement, node)),
  );
}

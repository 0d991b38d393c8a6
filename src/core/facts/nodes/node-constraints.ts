// Decides whether a service's constraints allow a node. An edge node may be stolen or cut off, so it runs only services
// that ask for it: every other service has the implicit constraint `node.edge == false`. Pure.

import type { Node, NodeStatus } from "../../model/records.ts";
import type { Constraint, TaskTemplate } from "../../model/services/service-spec.ts";
import { type State, versionKey } from "../../model/world.ts";
import { asksForEdgeNode, meetsConstraint } from "./constraint.ts";
import { isEdgeNode } from "./sites.ts";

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
  if (unmet !== undefined || !isEdgeNode(node) || placement.with !== undefined) return unmet;
  return constraints.some(asksForEdgeNode) ? undefined : NOT_ON_EDGE_NODES;
}

const ATTRIBUTES_THAT_NAME_NODES = new Set(["node.site", "node.edge", "node.hostname", "node.id"]);
/** Limits the search along services that run `with` another one, in case they form a cycle. */
const MAX_FOLLOWED_SERVICES = 8;

/** Whether the constraints of a service, and of those that it runs `with`, allow this node. */
export function mayRunOn(state: State, placement: Placement, node: Node): boolean {
  const status = state.nodeStatus.get(node.id);
  return everyFollowedPlacement(state, placement, (one) => findUnmetConstraint(one, node, status) === undefined);
}

/** Like `mayRunOn`, but ignores constraints on labels and platforms, because the stored ones may be outdated. */
export function asksForNode(state: State, placement: Placement, node: Node): boolean {
  return everyFollowedPlacement(state, placement, (one) => {
    const constraints = one.constraints.filter(({ attribute }) => ATTRIBUTES_THAT_NAME_NODES.has(attribute));
    return findUnmetConstraint({ ...one, constraints }, node, undefined) === undefined;
  });
}

function everyFollowedPlacement(
  state: State,
  placement: Placement,
  allows: (placement: Placement) => boolean,
  depth = 0,
): boolean {
  if (!allows(placement)) return false;
  if (placement.with === undefined) return true;
  const partner = [...state.service.values()].find(({ name }) => name === placement.with);
  const version = partner && state.serviceVersion.get(versionKey(partner.id, partner.version));
  if (version === undefined || depth >= MAX_FOLLOWED_SERVICES) return false;
  return everyFollowedPlacement(state, version.spec.template.placement, allows, depth + 1);
}

/** Returns the nodes of the main site, and the edge nodes that one of these templates asks for. */
export function nodesForTemplates(state: State, templates: readonly TaskTemplate[]): readonly Node[] {
  return [...state.node.values()].filter(
    (node) => !isEdgeNode(node) || templates.some(({ placement }) => asksForNode(state, placement, node)),
  );
}

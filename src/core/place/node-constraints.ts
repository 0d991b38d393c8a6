// Decides whether a service's constraints allow a node. An edge node may be stolen or cut off, so it runs only services
// that ask for it: every other service has the implicit constraint `node.edge == false`. Pure.

import type { Node, NodeStatus } from "../model/records.ts";
import type { Constraint, TaskTemplate } from "../model/service-spec.ts";
import { asksForEdgeNode, meetsConstraint } from "./constraint.ts";

export const NOT_ON_EDGE_NODES: Constraint = { attribute: "node.edge", operator: "==", value: "false" };

/** Returns the first constraint that the node does not meet, or undefined if the service may run there. */
export function findUnmetConstraint(
  placement: Pick<TaskTemplate["placement"], "constraints" | "with">,
  node: Node,
  status: NodeStatus | undefined,
): Constraint | undefined {
  const { constraints } = placement;
  const unmet = constraints.find((constraint) => !meetsConstraint(constraint, node, status));
  // A service that runs with another one follows that service, also to an edge node.
  if (unmet !== undefined || node.edge === undefined || placement.with !== undefined) return unmet;
  return constraints.some(asksForEdgeNode) ? undefined : NOT_ON_EDGE_NODES;
}

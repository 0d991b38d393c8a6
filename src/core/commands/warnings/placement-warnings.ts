// Warns about placement rules that no current node satisfies. The rule may be a typo, but a matching node may also be
// added later, so the deployment continues. Pure.

import { closestMatch, didYouMean } from "../../base/closest-match.ts";
import {
  attributeOf,
  meetsConstraint,
  renderConstraint,
  requiresManager,
  supportsAnyPlatform,
} from "../../facts/nodes/constraint.ts";
import { findUnmetConstraint, NOT_ON_EDGE_NODES } from "../../facts/nodes/node-constraints.ts";
import type { Node } from "../../model/records.ts";
import type { Constraint, ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { genericCapacityOf } from "../../place/node-usage.ts";

/** Returns the warnings for all services, or none while the cluster has no nodes. */
export function placementWarnings(state: State, services: readonly ServiceSpec[]): readonly string[] {
  const nodes = [...state.node.values()];
  if (nodes.length === 0) return [];
  return services.flatMap((spec) => warningsOf(state, nodes, spec).map((text) => `${spec.name}: ${text}`));
}

function warningsOf(state: State, nodes: readonly Node[], { template }: ServiceSpec): readonly string[] {
  const { placement, resources } = template;
  const valueOn = (node: Node, attribute: string): string | undefined =>
    attributeOf(node, state.nodeStatus.get(node.id), attribute);
  const unmetConstraints = placement.constraints.filter(
    (constraint) => !nodes.some((node) => meetsConstraint(constraint, node, state.nodeStatus.get(node.id))),
  );
  const missingSpreadAttributes = placement.spreadOver.filter(
    (attribute) => !nodes.some((node) => valueOn(node, attribute) !== undefined),
  );
  const missingResources = Object.entries(resources.reservations.generic).filter(
    ([kind, amount]) => !nodes.some((node) => genericCapacityOf(node, state.nodeStatus.get(node.id), kind) >= amount),
  );
  const isPlatformUnavailable =
    placement.platforms.length > 0 &&
    !nodes.some((node) => supportsAnyPlatform(placement.platforms, state.nodeStatus.get(node.id)));
  const reasons = nodes.map((node) => findUnmetConstraint(placement, node, state.nodeStatus.get(node.id)));
  const isMetOnlyAtEdge = reasons.includes(NOT_ON_EDGE_NODES) && !reasons.includes(undefined);
  return [
    ...(isMetOnlyAtEdge ? ["only edge nodes meet its constraints: add 'node.edge == true' to run it there"] : []),
    ...unmetConstraints.map(
      (constraint) => `no node meets '${renderConstraint(constraint)}'${constraintHint(state, nodes, constraint)}`,
    ),
    ...missingSpreadAttributes.map(
      (attribute) =>
        `no node has ${labelName(attribute)}, so tasks cannot be spread by its values${labelHint(nodes, attribute)}`,
    ),
    ...missingResources.map(
      ([kind, amount]) => `no node has ${amount} ${kind}: \`davit node update NODE --generic ${kind}=${amount}\``,
    ),
    ...(isPlatformUnavailable ? [`no node can run ${placement.platforms.join(" or ")}`] : []),
  ];
}

function labelName(attribute: string): string {
  return attribute.replace(/^node\.labels\./, "label ").replace(/^engine\.labels\./, "engine label ");
}

/** Suggests the closest value that nodes have for the attribute, or the closest label if no node has the attribute. */
function constraintHint(state: State, nodes: readonly Node[], constraint: Constraint): string {
  if (requiresManager(constraint)) return ": `davit node update NODE --role manager`";
  const { attribute, value } = constraint;
  const values = nodes.flatMap((node) => attributeOf(node, state.nodeStatus.get(node.id), attribute) ?? []);
  if (values.length === 0) return labelHint(nodes, attribute);
  const suggestion = closestMatch(value, values);
  return suggestion === value ? "" : didYouMean(suggestion);
}

function labelHint(nodes: readonly Node[], attribute: string): string {
  const match = /^node\.labels\.(.+)$/.exec(attribute);
  const suggestion =
    match?.[1] === undefined
      ? undefined
      : closestMatch(
          match[1],
          nodes.flatMap((node) => Object.keys(node.labels)),
        );
  return suggestion === undefined || suggestion === match?.[1] ? "" : `; did you mean label ${suggestion}?`;
}

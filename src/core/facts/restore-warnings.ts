// Warns of a restore to a node that the constraints of the volume's services exclude. Such a restore is not refused,
// because the user may change the constraints afterwards. Pure.

import type { ServiceExplainView } from "../../contract/services.ts";

/** `placements` are those of the services that mount the volume. `nodeRef` is a node's name, id or start of the id. */
export function restoreTargetWarnings(placements: readonly ServiceExplainView[], nodeRef: string): readonly string[] {
  return placements.flatMap(({ service, nodes }) => {
    const target = nodes.find(({ node }) => node === nodeRef) ?? nodes.find(({ nodeId }) => nodeId.startsWith(nodeRef));
    if (target?.unmetConstraint === undefined) return [];
    return `${service} cannot run on ${target.node}, because it has the constraint ${target.unmetConstraint}. With its data there, it stays down until you change that constraint and deploy, even if its own node returns`;
  });
}

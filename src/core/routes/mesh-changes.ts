// Describes the difference between two versions of the mesh (the network between nodes), and rebuilds the newer version
// from it. The keys of nodes do not compress, so only new and changed nodes are sent. Pure.

import type { MeshNode, MeshRoutes } from "../model/routes.ts";

export type MeshChange = {
  readonly fields: Omit<MeshRoutes, "nodes">;
  /** The positions of removed and changed nodes in the previous list. */
  readonly removed: readonly number[];
  /** New and changed nodes. */
  readonly added: readonly MeshNode[];
};

export function describeMesh(before: MeshRoutes, { nodes, ...fields }: MeshRoutes): MeshChange {
  const oldTexts = before.nodes.map((node) => JSON.stringify(node));
  const newTexts = nodes.map((node) => JSON.stringify(node));
  const keptTexts = new Set(oldTexts).intersection(new Set(newTexts));
  return {
    fields,
    removed: oldTexts.flatMap((text, position) => (keptTexts.has(text) ? [] : [position])),
    added: nodes.filter((_, position) => !keptTexts.has(newTexts[position] ?? "")),
  };
}

export function rebuildMesh(before: MeshRoutes, { fields, removed, added }: MeshChange): MeshRoutes {
  const removedPositions = new Set(removed);
  const kept = before.nodes.filter((_, position) => !removedPositions.has(position));
  return { ...fields, nodes: [...kept, ...added].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)) };
}

// Finds cycles of imports between the product's files, and between its folders. Imports of types and dynamic imports
// count too.

import { dirname, join } from "node:path";
import { importsOf } from "./imports.ts";
import { folderIn } from "./layers.ts";
import type { Source } from "./sources.ts";

type Edge = { readonly from: string; readonly to: string };

/** Returns each cycle as a chain of files. */
export function importCycles(files: readonly Source[]): readonly string[] {
  return findCycles(fileEdges(files)).map((cycle) => [cycle[0]?.from, ...cycle.map(({ to }) => to)].join(" -> "));
}

/**
 * Returns the cycles between the folders of one parent, at any depth, each with the imports that make it. The files
 * directly in the parent count as one more folder.
 */
export function folderCycles(files: readonly Source[]): readonly string[] {
  const edges = fileEdges(files).flatMap(({ from, to }) => {
    const parent = commonFolder(from, to);
    // src and workers are no modules. The import rules order the modules in them.
    if (parent === "." || dirname(from) === dirname(to)) return [];
    const folderOf = (path: string): string => join(parent, folderIn(parent, path) || "*");
    return { from: folderOf(from), to: folderOf(to), example: `${from} imports ${to}` };
  });
  return findCycles(edges).map((cycle) => cycle.map(({ example }) => example).join(", and "));
}

function fileEdges(files: readonly Source[]): readonly Edge[] {
  return files
    .filter(({ path }) => /^(src|workers)\//.test(path))
    .flatMap((file) =>
      importsOf(file).flatMap(({ target }) => (target === undefined ? [] : { from: file.path, to: target })),
    );
}

function commonFolder(path: string, other: string): string {
  const folder = dirname(path);
  return folder === "." || other.startsWith(`${folder}/`) ? folder : commonFolder(folder, other);
}

function findCycles<One extends Edge>(edges: readonly One[]): readonly (readonly One[])[] {
  const distinct = new Map(edges.map((edge) => [`${edge.from} ${edge.to}`, edge]));
  const unvisited = Map.groupBy(distinct.values(), ({ from }) => from);
  const visit = (node: string, chain: readonly One[]): readonly (readonly One[])[] => {
    const start = chain.findIndex(({ from }) => from === node);
    if (start >= 0) return [chain.slice(start)];
    const next = unvisited.get(node) ?? [];
    unvisited.delete(node);
    return next.flatMap((edge) => visit(edge.to, [...chain, edge]));
  };
  return [...unvisited.keys()].flatMap((node) => visit(node, []));
}

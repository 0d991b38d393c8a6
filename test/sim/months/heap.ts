// Measures what each field of a class, each variable of a closure and each variable of a module keeps in memory. It
// reads a heap snapshot, so it needs no list of things that may grow, and it sees private fields, timers, listeners and
// waiting promises. It cannot see numbers in an array, nor memory outside the JavaScript heap.

import { compareBy } from "#core/base/compare.ts";
import { livingCollections } from "./collections.ts";

export type Holding = { objects: number; bytes: number };

/** The program itself, which grows while it is compiled, and what this measurement creates. */
const IGNORED =
  /CollectionEntries|WeakRef|Structure|Executable|CodeBlock|SymbolTable|RareData|GlobalObject|ModuleRecord|ModuleLoader|Namespace/;
/** What these hold counts for the field or the variable that holds them. */
const CONTAINERS = /^(Object|Array|Map|Set|\w*Function|Promise|AbortSignal|\w*Error)$/;
/** The simulated store has its history in memory. The real one has it in tables. */
const SIMULATED_HISTORY: readonly string[] = ["StoreFile.events", "StoreFile.audit"];
const NODE_LENGTH = 4;
const EDGE_LENGTH = 4;

/** Makes the entries of a collection visible in the snapshot, with one object for each. */
class CollectionEntries {
  readonly collection: object;
  readonly entries: readonly unknown[];

  constructor(collection: Map<unknown, unknown> | Set<unknown>) {
    this.collection = collection;
    this.entries = [...collection.entries()];
  }
}

/** Marks the object at which the search begins. */
class HeapRoot {
  readonly root: object;

  constructor(root: object) {
    this.root = root;
  }
}

type Edge = { readonly to: HeapNode; readonly name: string | undefined };
type HeapNode = { readonly type: string; readonly bytes: number; readonly edges: Edge[]; owner?: string };

/** Keeps the marks alive during the snapshot. */
const marks: object[] = [];

/**
 * Returns what is reachable from `root` or from a module, by owner, such as "ImagePruner.#recordedPulls". An object with
 * several owners counts for the nearest. Names decide between equally near ones, because a snapshot's order is random,
 * and an object that changes its owner looks like growth.
 */
export function measureHeap(root: object): ReadonlyMap<string, Holding> {
  const nodes = readHeap(root);
  const holdings = new Map<string, Holding>();
  for (const { edges } of nodes) edges.sort(compareBy(({ name = "", to }) => `${name} ${to.type}`));
  for (const type of [HeapRoot.name, "JSModuleEnvironment"]) {
    const queue = nodes.filter((node) => node.type === type && node.owner === undefined);
    queue.sort(compareBy(({ edges }) => edges.flatMap(({ name }) => name ?? []).join()));
    for (const node of queue) node.owner = type;
    for (const node of queue)
      for (const { to, name } of node.edges) {
        if (to.owner !== undefined || IGNORED.test(to.type) || to.type === "JSModuleEnvironment") continue;
        // Only the variables of a module are its data.
        if (node.type === "JSModuleEnvironment" && name === undefined) continue;
        to.owner = ownerBehind(node, name);
        queue.push(to);
        const holding = holdings.get(to.owner) ?? { objects: 0, bytes: 0 };
        holdings.set(to.owner, { objects: holding.objects + 1, bytes: holding.bytes + to.bytes });
      }
  }
  for (const owner of SIMULATED_HISTORY) holdings.delete(owner);
  return holdings;
}

function ownerBehind({ type, owner = "" }: HeapNode, name: string | undefined): string {
  if (name === undefined || CONTAINERS.test(type)) return owner;
  if (type === "JSModuleEnvironment") return `variable ${name} of a module`;
  return type === "JSLexicalEnvironment" ? `variable ${name} of a closure` : `${type}.${name}`;
}

function readHeap(root: object): readonly HeapNode[] {
  marks.push(
    new HeapRoot(root),
    livingCollections().map((collection) => new CollectionEntries(collection)),
  );
  const { nodes, nodeClassNames, edges, edgeTypes, edgeNames } = Bun.generateHeapSnapshot();
  marks.length = 0;
  const byId = new Map<number | undefined, HeapNode>();
  for (let at = 0; at < nodes.length; at += NODE_LENGTH)
    byId.set(nodes[at], { type: nodeClassNames[nodes[at + 2] ?? 0] ?? "", bytes: nodes[at + 1] ?? 0, edges: [] });
  for (let at = 0; at < edges.length; at += EDGE_LENGTH) {
    const [to, type] = [byId.get(edges[at + 1]), edgeTypes[edges[at + 2] ?? 0]];
    const name = type === "Property" || type === "Variable" ? edgeNames[edges[at + 3] ?? 0] : undefined;
    if (to !== undefined) byId.get(edges[at])?.edges.push({ to, name });
  }
  const all = [...byId.values()];
  for (const mark of all.filter(({ type }) => type === CollectionEntries.name)) {
    const [collection, entries] = ["collection", "entries"].map((field) =>
      mark.edges.find(({ name }) => name === field),
    );
    if (entries !== undefined) collection?.to.edges.push({ to: entries.to, name: undefined });
    mark.edges.length = 0;
  }
  return all;
}

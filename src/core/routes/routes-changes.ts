// Describes the difference between two versions of the routes in few bytes, and rebuilds the newer version from it.
// Every node receives every change, so a changed service lists only the tasks that were added or removed. Values of one
// kind stand together in one list, because such lists compress well. A change is compressed once for all nodes, whereas
// compression by SSH would repeat the work for each. Pure.

import { compareBy } from "../base/compare.ts";
import { asId, idAfterStep, stepBetweenIds } from "../base/ids.ts";
import type { Endpoint, MeshNode, Routes, RoutesSection, ServiceRoutes, MeshRoutes } from "../model/network/routes.ts";
import { MESH_SECTION_KEY } from "./cluster-routes.ts";

type Sections = Routes["sections"];

/** Sections as the coordinator knows them of an agent. Right after a node has connected, it knows only the hashes. */
export type KnownSections = Readonly<Record<string, { readonly hash: string; readonly content?: RoutesSection }>>;

/** The agent computes each hash itself. It compares this many characters, to notice a section that it rebuilt wrongly. */
const CHECKED_HASH_CHARS = 8;

/** The fields of an endpoint that change during the life of its task. */
type EndpointStatus = Omit<Endpoint, "taskId" | "nodeId" | "address" | "slot">;
type FixedFields = Omit<Endpoint, keyof EndpointStatus>;

type ServiceChange = {
  /** Set if the change starts from nothing, even if the node has an earlier version of the service. */
  readonly isComplete?: true;
  /** All fields but the endpoints. Absent if they are unchanged. */
  readonly fields?: Omit<ServiceRoutes, "endpoints">;
  /** Positions in the previous list of endpoints. */
  readonly removed?: readonly number[];
  /** Each list has one item for each new endpoint. */
  readonly added?: {
    /** Each task's ID as a step from the one before it. Both values repeat for the tasks of one plan. */
    readonly idSteps: readonly number[];
    readonly idEnds: readonly string[];
    /** The number of the task's node, minus that of the task before it. */
    readonly nodeSteps: readonly number[];
    /** The last byte of the task's address. The other bytes are those of its node's subnet. */
    readonly hosts: readonly number[];
    readonly slots: readonly number[];
  };
  /** The distinct statuses of the endpoints. */
  readonly statuses: readonly EndpointStatus[];
  /** For each endpoint of the new list, its position in `statuses`. */
  readonly statusIndexes: readonly number[];
};

type ContentChange =
  | { readonly content: RoutesSection }
  | { readonly service: ServiceChange }
  | { readonly mesh: MeshChange };

/** One new or changed section. */
export type SectionChange = { readonly key: string; readonly hashPrefix: string } & ContentChange;

/** The keys of nodes do not compress, so only new and changed nodes are sent. */
type MeshChange = {
  readonly fields: Omit<MeshRoutes, "nodes">;
  /** The positions of removed and changed nodes in the previous list. */
  readonly removed: readonly number[];
  /** New and changed nodes. */
  readonly added: readonly MeshNode[];
};

/** Describes the sections of `next` with these keys for a node that has `previous`. */
export function describeChanges(
  previous: KnownSections,
  next: Sections,
  keys: readonly string[],
): readonly SectionChange[] {
  const nodes = indexNodes(next[MESH_SECTION_KEY]?.content);
  return keys.flatMap((key): SectionChange[] => {
    const section = next[key];
    if (section === undefined) return [];
    const { content } = section;
    const header = { key, hashPrefix: section.hash.slice(0, CHECKED_HASH_CHARS) };
    const before = previous[key]?.content;
    const change = describeContent(before, content, nodes);
    // Some sections cannot be described this way, for example a service with an address outside its node's subnet.
    const isExact =
      "content" in change || JSON.stringify(rebuildContent(before, change, nodes)) === JSON.stringify(content);
    return [{ ...header, ...(isExact ? change : { content }) }];
  });
}

/**
 * Returns the new and changed sections. Returns undefined if one of them does not have the hash that the coordinator
 * computed.
 */
export function rebuildSections(
  previous: Sections,
  changes: readonly SectionChange[],
  hashOf: (text: string) => string,
): Sections | undefined {
  const meshChange = changes.find(({ key }) => key === MESH_SECTION_KEY);
  const oldMesh = previous[MESH_SECTION_KEY]?.content;
  const nodes = indexNodes(
    meshChange === undefined ? oldMesh : rebuildContent(oldMesh, meshChange, indexNodes(oldMesh)),
  );
  const sections: Record<string, Sections[string]> = {};
  for (const change of changes) {
    const content = rebuildContent(previous[change.key]?.content, change, nodes);
    if (content === undefined) return undefined;
    const hash = hashOf(JSON.stringify(content));
    if (!hash.startsWith(change.hashPrefix)) return undefined;
    sections[change.key] = { hash, content };
  }
  return sections;
}

type NodeIndex = { readonly byId: ReadonlyMap<string, MeshNode>; readonly byNumber: ReadonlyMap<number, MeshNode> };

function indexNodes(mesh: RoutesSection | undefined): NodeIndex {
  const nodes = mesh?.kind === "mesh" ? mesh.nodes : [];
  return {
    byId: new Map(nodes.map((node) => [node.nodeId, node])),
    byNumber: new Map(nodes.map((node) => [node.number, node])),
  };
}

function describeContent(before: RoutesSection | undefined, after: RoutesSection, nodes: NodeIndex): ContentChange {
  if (after.kind === "service") return { service: describeService(serviceOf(before), after, nodes) };
  if (after.kind === "mesh" && before?.kind === "mesh") return { mesh: describeMesh(before, after) };
  return { content: after };
}

function rebuildContent(
  before: RoutesSection | undefined,
  change: ContentChange,
  nodes: NodeIndex,
): RoutesSection | undefined {
  if ("content" in change) return change.content;
  if ("service" in change) return rebuildService(serviceOf(before), change.service, nodes);
  return before?.kind === "mesh" ? rebuildMesh(before, change.mesh) : undefined;
}

function serviceOf(content: RoutesSection | undefined): ServiceRoutes | undefined {
  return content?.kind === "service" ? content : undefined;
}

function describeService(before: ServiceRoutes | undefined, after: ServiceRoutes, nodes: NodeIndex): ServiceChange {
  const oldEndpoints = before?.endpoints ?? [];
  const oldByTask = new Map(oldEndpoints.map((endpoint) => [endpoint.taskId, endpoint]));
  const isKept = (endpoint: Endpoint): boolean => hasSameFixedFields(oldByTask.get(endpoint.taskId), endpoint);
  const keptTasks = new Set(after.endpoints.filter(isKept).map(({ taskId }) => taskId));
  const removed = oldEndpoints.flatMap(({ taskId }, position) => (keptTasks.has(taskId) ? [] : [position]));
  const added = after.endpoints.filter(({ taskId }) => !keptTasks.has(taskId));
  const fields = fieldsOf(after);
  const areFieldsKept = before !== undefined && JSON.stringify(fieldsOf(before)) === JSON.stringify(fields);
  return {
    ...(before === undefined ? { isComplete: true } : {}),
    ...(areFieldsKept ? {} : { fields }),
    ...(removed.length === 0 ? {} : { removed }),
    ...(added.length === 0 ? {} : { added: describeAdded(added, nodes) }),
    ...describeStatuses(after.endpoints),
  };
}

function hasSameFixedFields(a: Endpoint | undefined, b: Endpoint): boolean {
  return a?.nodeId === b.nodeId && a.address === b.address && a.slot === b.slot;
}

function fieldsOf({ endpoints: _endpoints, ...fields }: ServiceRoutes): Omit<ServiceRoutes, "endpoints"> {
  return fields;
}

function describeAdded(added: readonly Endpoint[], nodes: NodeIndex): NonNullable<ServiceChange["added"]> {
  const numbers = added.map(({ nodeId }) => nodes.byId.get(nodeId)?.number ?? 0);
  const ids = added.map(({ taskId }, index) => stepBetweenIds(added[index - 1]?.taskId ?? "", taskId));
  return {
    idSteps: ids.map(({ step }) => step),
    idEnds: ids.map(({ end }) => end),
    nodeSteps: numbers.map((number, index) => number - (numbers[index - 1] ?? 0)),
    hosts: added.map(({ address }) => Number(address.slice(address.lastIndexOf(".") + 1))),
    slots: added.map(({ slot }) => slot),
  };
}

function describeStatuses(endpoints: readonly Endpoint[]): Pick<ServiceChange, "statuses" | "statusIndexes"> {
  const statuses: EndpointStatus[] = [];
  const indexByText = new Map<string, number>();
  const statusIndexes = endpoints.map(({ taskId: _task, nodeId: _node, address: _address, slot: _slot, ...status }) => {
    const text = JSON.stringify(status);
    const index = indexByText.get(text) ?? statuses.push(status) - 1;
    indexByText.set(text, index);
    return index;
  });
  return { statuses, statusIndexes };
}

/** Returns undefined if the change refers to something that the node does not have. */
function rebuildService(
  stored: ServiceRoutes | undefined,
  change: ServiceChange,
  nodes: NodeIndex,
): ServiceRoutes | undefined {
  const before = change.isComplete === true ? undefined : stored;
  const fields = change.fields ?? before;
  if (fields === undefined) return undefined;
  const removed = new Set(change.removed);
  const kept = (before?.endpoints ?? []).filter((_, position) => !removed.has(position));
  const added = change.added === undefined ? [] : rebuildAdded(change.added, nodes);
  if (added === undefined) return undefined;
  const endpoints: Endpoint[] = [];
  for (const [position, { taskId, nodeId, address, slot }] of [...kept, ...added].sort(bySlot).entries()) {
    const status = change.statuses[change.statusIndexes[position] ?? -1];
    if (status === undefined) return undefined;
    endpoints.push({ taskId, nodeId, address, slot, ...status });
  }
  return { ...fields, endpoints };
}

function rebuildAdded(
  { idSteps, idEnds, nodeSteps, hosts, slots }: NonNullable<ServiceChange["added"]>,
  nodes: NodeIndex,
): readonly FixedFields[] | undefined {
  const endpoints: FixedFields[] = [];
  let nodeNumber = 0;
  let taskId = "";
  for (const [index, step] of idSteps.entries()) {
    nodeNumber += nodeSteps[index] ?? 0;
    const [node, host, slot, end] = [nodes.byNumber.get(nodeNumber), hosts[index], slots[index], idEnds[index]];
    if (node === undefined || host === undefined || slot === undefined || end === undefined) return undefined;
    taskId = idAfterStep(taskId, { step, end });
    const address = `${node.subnet.slice(0, node.subnet.lastIndexOf("."))}.${host}`;
    endpoints.push({ taskId: asId(taskId), nodeId: node.nodeId, address, slot });
  }
  return endpoints;
}

function bySlot(a: FixedFields, b: FixedFields): number {
  return a.slot - b.slot || (a.taskId < b.taskId ? -1 : 1);
}

function describeMesh(before: MeshRoutes, { nodes, ...fields }: MeshRoutes): MeshChange {
  const oldTexts = before.nodes.map((node) => JSON.stringify(node));
  const newTexts = nodes.map((node) => JSON.stringify(node));
  const keptTexts = new Set(oldTexts).intersection(new Set(newTexts));
  return {
    fields,
    removed: oldTexts.flatMap((text, position) => (keptTexts.has(text) ? [] : [position])),
    added: nodes.filter((_, position) => !keptTexts.has(newTexts[position] ?? "")),
  };
}

function rebuildMesh(before: MeshRoutes, { fields, removed, added }: MeshChange): MeshRoutes {
  const removedPositions = new Set(removed);
  const kept = before.nodes.filter((_, position) => !removedPositions.has(position));
  return { ...fields, nodes: [...kept, ...added].sort(compareBy(({ nodeId }) => nodeId)) };
}

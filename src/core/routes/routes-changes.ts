// Describes the difference between two versions of the routes in few bytes, and rebuilds the newer version from it.
// Every node receives every change, so a changed service lists only the tasks that were added or removed. Values of one
// kind stand together in one list, because such lists compress well. Pure.

import { asId } from "../model/ids.ts";
import type { Endpoint, MeshNode, Routes, RoutesSection, ServiceRoutes } from "../model/routes.ts";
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
    /** The task IDs without their common end, separated by spaces. */
    readonly idStarts: string;
    readonly idEnd: string;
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

/** One new or changed section. */
export type SectionChange = { readonly key: string; readonly hashPrefix: string } & (
  | { readonly content: RoutesSection }
  | { readonly service: ServiceChange }
);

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
    if (content.kind !== "service") return [{ ...header, content }];
    const before = serviceOf(previous[key]?.content);
    const service = describeService(before, content, nodes);
    // Some services cannot be described this way, for example one with an address outside its node's subnet.
    const isExact = JSON.stringify(rebuildService(before, service, nodes)) === JSON.stringify(content);
    return [isExact ? { ...header, service } : { ...header, content }];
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
  const nodes = indexNodes(
    meshChange !== undefined && "content" in meshChange ? meshChange.content : previous[MESH_SECTION_KEY]?.content,
  );
  const sections: Record<string, Sections[string]> = {};
  for (const change of changes) {
    const content =
      "content" in change
        ? change.content
        : rebuildService(serviceOf(previous[change.key]?.content), change.service, nodes);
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
  const idEnd = added.map(({ taskId }): string => taskId).reduce(commonEnd);
  return {
    idStarts: added.map(({ taskId }) => taskId.slice(0, taskId.length - idEnd.length)).join(" "),
    idEnd,
    nodeSteps: numbers.map((number, index) => number - (numbers[index - 1] ?? 0)),
    hosts: added.map(({ address }) => Number(address.slice(address.lastIndexOf(".") + 1))),
    slots: added.map(({ slot }) => slot),
  };
}

function commonEnd(a: string, b: string): string {
  let start = 0;
  while (!b.endsWith(a.slice(start))) start += 1;
  return a.slice(start);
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
  { idStarts, idEnd, nodeSteps, hosts, slots }: NonNullable<ServiceChange["added"]>,
  nodes: NodeIndex,
): readonly FixedFields[] | undefined {
  const endpoints: FixedFields[] = [];
  let nodeNumber = 0;
  for (const [index, idStart] of idStarts.split(" ").entries()) {
    nodeNumber += nodeSteps[index] ?? 0;
    const [node, host, slot] = [nodes.byNumber.get(nodeNumber), hosts[index], slots[index]];
    if (node === undefined || host === undefined || slot === undefined) return undefined;
    const address = `${node.subnet.slice(0, node.subnet.lastIndexOf("."))}.${host}`;
    endpoints.push({ taskId: asId(idStart + idEnd), nodeId: node.nodeId, address, slot });
  }
  return endpoints;
}

function bySlot(a: FixedFields, b: FixedFields): number {
  return a.slot - b.slot || (a.taskId < b.taskId ? -1 : 1);
}

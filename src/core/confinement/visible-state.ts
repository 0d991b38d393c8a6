// Builds the state as a confined token sees it: its own records, and the nodes without their addresses. Views that are
// built from it cannot show anything else. Texts that davit wrote about the whole cluster lose the names of others. Pure.

import { isGranted } from "../model/grants.ts";
import { certificateName } from "../model/ingress.ts";
import type { Cluster, Node, NodeStatus, RecordKind, RecordKinds } from "../model/records.ts";
import { matchesStack, patternsOverlap } from "../model/stack-name.ts";
import { emptyState, RECORD_KINDS, type State } from "../model/world.ts";
import { STACKS_OF_RECORD } from "./record-stacks.ts";

const HIDDEN_NAME = "(hidden)";
/** A name, without the suffix of a task or a replica's volume. */
const NAME = /(stack )?([a-zA-Z0-9][\w-]*(?:\.[a-zA-Z_][\w-]*)*)/g;

export function visibleState(state: State, pattern: string): State {
  const visible = emptyState();
  const hide = nameHider(state, pattern);
  const add = <Kind extends RecordKind>(kind: Kind, records: Iterable<RecordKinds[Kind]>): void => {
    for (const record of records) (visible[kind] as Map<string, unknown>).set(record.id, record);
  };
  for (const kind of RECORD_KINDS) {
    const stacksOf = STACKS_OF_RECORD[kind];
    if (typeof stacksOf === "string") continue;
    const isOwn = (record: unknown): boolean =>
      stacksOf(record as never, [state]).every((stack) => matchesStack(pattern, stack));
    add(kind, [...state[kind].values()].filter(isOwn));
  }
  // The planner's reasons name the services that hold a port or a volume.
  for (const kind of ["task", "rollout", "run"] as const) add(kind, [...visible[kind].values()].map(hide));
  add(
    "taskStatus",
    [...visible.taskStatus.values()].map((status) => ({ ...status, reason: hide(status.reason) })),
  );
  add(
    "cluster",
    [...state.cluster.values()].map((cluster) => visibleCluster(cluster, pattern)),
  );
  add("node", [...state.node.values()].map(visibleNode));
  add("nodeStatus", [...state.nodeStatus.values()].map(visibleNodeStatus));
  add("authority", state.authority.values());
  add(
    "userToken",
    [...state.userToken.values()].filter(({ stack, confined }) => confined && stack === pattern),
  );
  const routes = [...visible.serviceVersion.values()].flatMap(({ spec }) => spec.ingress ?? []);
  add(
    "certificate",
    routes.flatMap((route) => state.certificate.get(certificateName(route) ?? "") ?? []),
  );
  return visible;
}

/** Returns a function that hides the names of other stacks and of their objects, in all texts of a JSON value. */
export function nameHider(state: State, pattern: string): <Value>(value: Value) => Value {
  const grants = [...state.cluster.values()]
    .flatMap((cluster) => visibleGrants(cluster, pattern))
    .flatMap((entry) => entry.grants);
  const others = (["service", "volume", "network", "secret"] as const).flatMap((kind) =>
    [...state[kind].values()].filter(
      ({ stack, name }) => !matchesStack(pattern, stack) && !isGranted(grants, `${kind}=${name}`),
    ),
  );
  // A name without an underscore may be an ordinary word of the sentence.
  const names = new Set(others.map(({ name }) => name).filter((name) => name.includes("_")));
  const stacks = new Set(others.map(({ stack }) => stack));
  const hideIn = (text: string): string =>
    text.replaceAll(NAME, (match, prefix: string | undefined, name: string) =>
      names.has(name) || (prefix !== undefined && stacks.has(name)) ? `${prefix ?? ""}${HIDDEN_NAME}` : match,
    );
  const hide = (value: unknown): unknown => {
    if (typeof value === "string") return hideIn(value);
    if (Array.isArray(value)) return value.map(hide);
    if (typeof value !== "object" || value === null) return value;
    return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, hide(field)]));
  };
  return <Value>(value: Value) => hide(value) as Value;
}

function visibleGrants({ stackGrants = [] }: Cluster, pattern: string): NonNullable<Cluster["stackGrants"]> {
  return stackGrants.filter(({ stack }) => patternsOverlap(pattern, stack));
}

function visibleCluster(cluster: Cluster, pattern: string): Cluster {
  const { id, name, createdAtMs, addressPool, logRetention } = cluster;
  const stackGrants = visibleGrants(cluster, pattern);
  const limits = (cluster.limits ?? []).filter(({ stack }) => stack === undefined || patternsOverlap(pattern, stack));
  return { id, name, createdAtMs, addressPool, stackGrants, limits, ...(logRetention && { logRetention }) };
}

function visibleNode({ meshEndpoint: _meshEndpoint, ...node }: Node): Node {
  return { ...node, address: { host: "", port: 22 }, hostKey: "", agentKey: "", jump: [] };
}

function visibleNodeStatus(status: NodeStatus): NodeStatus {
  const { listeners: _listeners, networkError: _networkError, meshCheck: _meshCheck, ...rest } = status;
  return { ...rest, listening: [] };
}

// Builds the API's views of nodes. A node's view combines its record, its reported status and its current measurements.

import { createHash } from "node:crypto";
import type { JoiningHostView, NodeView, PeerCheckView, RemovedNodeView } from "#contract/nodes/nodes.ts";
import { byName } from "#core/base/compare.ts";
import { invariant } from "#core/base/invariant.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { ownValue } from "#core/base/own-value.ts";
import { clusterOf, isLost } from "#core/facts/nodes/nodes.ts";
import { gatewaysOf, hasReached, leaseMsOf } from "#core/facts/nodes/sites.ts";
import { hasTerminated } from "#core/facts/services/tasks.ts";
import { nodesWith, pinOf } from "#core/facts/volumes/copies.ts";
import { evaluatePeer, type PeerMeasurement } from "#core/mesh/evaluate-peer.ts";
import { formatMeshEndpoint } from "#core/model/network/mesh-endpoint.ts";
import type { RemovedNode } from "#core/model/nodes/host-leftovers.ts";
import { CONDITION_NAMES, describeCondition } from "#core/model/nodes/node-conditions.ts";
import { DEFAULT_MESH_PORT, type Node, type SshAddress, type Task } from "#core/model/records.ts";
import type { ResourceAmounts } from "#core/model/services/service-spec.ts";
import { type State, versionKey, type World } from "#core/model/world.ts";
import { genericResourceCount } from "#core/place/node-usage.ts";
import { DEREGISTRATION_TIMEOUT_MS } from "#core/plan/tasks/plan-builder.ts";
import { onlyGatewaysOf } from "#core/routes/choose-relay.ts";
import { meshNodeOf } from "#core/routes/cluster-routes.ts";
import type { JoiningHost, NodeSessionStatus } from "../../backend/backend.ts";
import type { ApiDependencies, ViewDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../base/view-helpers.ts";
import { keptVolumesOn } from "../volumes/volume-views.ts";

export function toNodeView(deps: ApiDependencies, node: Node): NodeView {
  const [firstView] = viewsOfNodes(deps, [node]);
  invariant(firstView !== undefined, `no view of ${node.name}`);
  return firstView;
}

function viewsOfNodes({ backend }: ViewDependencies, nodes: readonly Node[]): NodeView[] {
  const world = backend.world();
  const tasks = tasksByNode(world, nodes);
  return nodes.map((node) => nodeView(world, node, backend.nodeSessionStatus(node.id), tasks.get(node.id) ?? []));
}

/** Returns all nodes, sorted by name. */
export function nodeViews(deps: ViewDependencies): readonly NodeView[] {
  return viewsOfNodes(deps, [...deps.backend.world().state.node.values()]).sort(byName);
}

const NO_RESOURCES: ResourceAmounts = { cpus: 0, memoryBytes: 0, generic: {} };

/**
 * Builds the view of a connection check between two nodes: the measurements and their evaluation. For each ping size,
 * `back` counts the replies. `wayOut` is the old API name of `hint`.
 */
export function peerCheckView(from: Node, to: Node, measurement: PeerMeasurement): PeerCheckView {
  const { small: smallPings, full: fullSizePings, bitsPerSecond } = measurement;
  const evaluation = evaluatePeer(from.name, measurement, from.edge?.site);
  return {
    from: from.name,
    to: to.name,
    endpoint: measurement.endpoint,
    ...evaluation,
    wayOut: evaluation.hint,
    loss: 1 - smallPings.back / smallPings.sent,
    mtu: fullSizePings.bytes,
    carriesFullPackets: fullSizePings.back > 0,
    ...optionalField("latencyMs", smallPings.medianMs),
    ...optionalField("bitsPerSecond", bitsPerSecond),
  };
}

/** Returns, for each of these nodes, the tasks that should run on it. Makes one pass over all tasks. */
function tasksByNode(world: World, nodes: readonly Node[]): ReadonlyMap<string | undefined, readonly Task[]> {
  const groups = new Map<string | undefined, Task[]>(nodes.map(({ id }) => [id, []]));
  for (const task of world.state.task.values()) if (task.desired === "running") groups.get(task.nodeId)?.push(task);
  return groups;
}

/**
 * Builds the view of one node. `tasks` are the tasks that should run on it. The field `engineTrouble` holds an error
 * message. `refusal` says why the node refuses this coordinator. `unseenSince` is when a lost node was last seen.
 */
function nodeView(world: World, node: Node, sessionStatus: NodeSessionStatus, tasks: readonly Task[]): NodeView {
  const status = world.state.nodeStatus.get(node.id);
  const mesh = meshNodeOf(world.state, node);
  const conditions = conditionViews(world, node);
  const engineFailure = conditions.find(({ name }) => name === "engine");
  const engineError = engineFailure === undefined ? undefined : describeCondition("engine", engineFailure);
  const routesStale = sessionStatus.routesLagMs > DEREGISTRATION_TIMEOUT_MS;
  const fault = faultOf(world, node, routesStale);
  // The message has the network error unless the session has one of its own, and stale routes are more than a wait.
  const isOnlyWaiting = status?.ingressFault === "awaits_reload";
  const showsIngressFault = fault === "network" && sessionStatus.message === "" && !(isOnlyWaiting && routesStale);
  return {
    id: node.id,
    index: node.index,
    name: node.name,
    address: formatAddress(node.address),
    availability: node.availability,
    role: node.isManager === true ? "manager" : "worker",
    ...(node.defaultManager === undefined ? {} : { isDefaultManager: true as const }),
    ...optionalField("drainUntil", node.drainUntilMs === undefined ? undefined : toIsoTime(node.drainUntilMs)),
    ...optionalField("isBeingRemoved", sessionStatus.isBeingRemoved),
    presence: presenceOf(world, node),
    message: prependConditionTexts(
      conditions,
      statusMessage(sessionStatus, status?.networkError, world.shuttingDown?.has(node.id) === true),
    ),
    ...optionalField("fault", fault),
    ...optionalField("ingressFault", showsIngressFault ? status?.ingressFault : undefined),
    ...optionalField("conditions", conditions.length === 0 ? undefined : conditions),
    ...optionalField("growth", status?.growth),
    ...optionalField("engineTrouble", engineError),
    ...(sessionStatus.needsUpgrade ? { needsUpgrade: true as const } : {}),
    ...optionalField("connectionFailure", sessionStatus.failure),
    ...optionalField("refusal", sessionStatus.rejectionReason),
    routesStale,
    ...optionalField("unseenSince", status?.lastSeenAtMs === undefined ? undefined : toIsoTime(status.lastSeenAtMs)),
    labels: node.labels,
    engineLabels: status?.engineLabels ?? {},
    platform: status?.platform ?? { os: "", arch: "" },
    kernel: status?.kernel ?? "",
    engineVersion: status?.engineVersion ?? "",
    agentVersion: status?.agentVersion ?? "",
    ...optionalField("protocol", status?.protocol),
    bootId: status?.bootId ?? "",
    subnet: node.subnet,
    meshAddress: mesh?.meshAddress ?? "",
    meshEndpoint: mesh === undefined ? "" : `${mesh.endpoint.host}:${mesh.endpoint.port}`,
    ...edgeFieldsOf(world, node, sessionStatus),
    // For a confined token, the address and the host key have already been blanked.
    hostKeyFingerprint: node.address.host === "" ? "" : fingerprintOf(node.hostKey),
    agentKey: node.agentKey,
    resources: withGenericResources(status?.resources ?? NO_RESOURCES, node.generic),
    ...optionalField("genericIds", genericResourceIds(node.generic)),
    reservedByTasks: reservedBy(world, tasks),
    ...optionalField("keptVolumes", keptVolumesOn(world, node)),
    ...optionalField("measured", isLost(world, node.id) ? undefined : world.metrics.get(node.id)),
    tasks: tasks.length,
    joinedAt: toIsoTime(node.joinedAtMs),
  };
}

function reservedBy({ state }: World, tasks: readonly Task[]): NodeView["reservedByTasks"] {
  const reservations = tasks
    .filter((task) => !hasTerminated(state.taskStatus.get(task.id)))
    .map(
      (task) =>
        state.serviceVersion.get(versionKey(task.serviceId, task.specVersion))?.spec.template.resources.reservations ??
        NO_RESOURCES,
    );
  return reservations.reduce(addResources, NO_RESOURCES);
}

function edgeFieldsOf(
  world: World,
  node: Node,
  { upgradeProgress }: NodeSessionStatus,
): Pick<NodeView, "gateway" | "edge"> {
  const { gateway, edge } = node;
  if (edge === undefined) return optionalField("gateway", gateway && formatMeshEndpoint(gateway));
  const gateways = gatewaysOf(world.state).flatMap((other) => (hasReached(world.state, node, other) ? other.name : []));
  const { site, bitsPerSecond } = edge;
  const upgrade = edge.upgrade && {
    hasFailed: edge.upgrade.error !== undefined,
    message: edge.upgrade.error ?? upgradeProgress ?? "waiting for the node, or for another node of its site",
  };
  const optionalFields = {
    ...optionalField("missedGateways", missedGatewaysOf(world, node)),
    ...optionalField("bitsPerSecond", bitsPerSecond),
    ...optionalField("upgrade", upgrade),
  };
  return { edge: { site, leaseMs: leaseMsOf(node), gateways, ...optionalFields } };
}

function missedGatewaysOf({ state, presence }: World, node: Node): NonNullable<NodeView["edge"]>["missedGateways"] {
  const reachedIds = onlyGatewaysOf(state, node);
  if (reachedIds === undefined || presence.get(node.id) !== "ready") return undefined;
  const port = clusterOf(state).meshPort ?? DEFAULT_MESH_PORT;
  const missed = gatewaysOf(state).flatMap(({ id, name, gateway }) =>
    gateway === undefined || reachedIds.includes(id) || presence.get(id) !== "ready"
      ? []
      : { name, address: formatMeshEndpoint({ port, ...gateway }) },
  );
  return missed.length === 0 ? undefined : missed;
}

type ConditionViews = NonNullable<NodeView["conditions"]>;

/**
 * Returns the node's conditions (health problems such as a full disk). Returns none for a disconnected node, because
 * its last report may be stale.
 */
function conditionViews({ state, presence }: World, { id }: Node): ConditionViews {
  if (presence.get(id) !== "ready") return [];
  return CONDITION_NAMES.flatMap((name) => {
    const { reason, isReadOnly, sinceMs } = state.nodeStatus.get(id)?.conditions?.[name] ?? {};
    if (reason === undefined) return [];
    const since = sinceMs === undefined ? undefined : toIsoTime(sinceMs);
    return [{ name, reason, ...optionalField("isReadOnly", isReadOnly), ...optionalField("since", since) }];
  });
}

function prependConditionTexts(conditions: ConditionViews, message: string): string {
  const descriptions = conditions.map((condition) => describeCondition(condition.name, condition));
  return [...descriptions, message].filter((text) => text !== "").join("; ");
}

/** Adds the generic resources that a user configured. They take precedence over those that the agent detected. */
function withGenericResources(detected: ResourceAmounts, configured: Node["generic"]): ResourceAmounts {
  if (configured === undefined) return detected;
  const counts = Object.entries(configured).map(([kind, countOrIds]): [string, number] => [
    kind,
    genericResourceCount(countOrIds),
  ]);
  return { ...detected, generic: { ...detected.generic, ...Object.fromEntries(counts) } };
}

/** Returns the generic resources that are configured as lists of IDs, or undefined if there are none. */
function genericResourceIds(configured: Node["generic"] = {}): NodeView["genericIds"] {
  const withIds = Object.entries(configured).filter(([, countOrIds]) => typeof countOrIds !== "number");
  return withIds.length === 0 ? undefined : (Object.fromEntries(withIds) as NonNullable<NodeView["genericIds"]>);
}

function faultOf({ state, presence, shuttingDown }: World, { id }: Node, routesStale: boolean): NodeView["fault"] {
  if (shuttingDown?.has(id) === true) return "shutting_down";
  const hasNetworkFault = routesStale || state.nodeStatus.get(id)?.networkError !== undefined;
  return hasNetworkFault && presence.get(id) === "ready" ? "network" : undefined;
}

function statusMessage(
  { message, routesLagMs }: NodeSessionStatus,
  networkError: string | undefined,
  isShuttingDown: boolean,
): string {
  if (isShuttingDown) return message === "" ? "its host is shutting down" : `its host was shut down: ${message}`;
  if (message !== "") return message;
  const staleRoutesMessage =
    routesLagMs > DEREGISTRATION_TIMEOUT_MS
      ? `its routes are out of date: it has not applied a change made ${Math.round(routesLagMs / 1_000)} s ago`
      : undefined;
  const networkMessage = networkError === undefined ? undefined : `network: ${networkError}`;
  return [staleRoutesMessage, networkMessage].filter((text) => text !== undefined).join("; ");
}

/** Returns the node's connection state. "silent" means that it is not responding, but is not considered lost yet. */
function presenceOf(world: World, node: Node): NodeView["presence"] {
  if (node.confirmedDeadAtMs !== undefined) return "confirmed dead";
  if (!world.state.nodeStatus.has(node.id)) return "joining";
  return world.presence.get(node.id) ?? "silent";
}

function addResources(a: ResourceAmounts, b: ResourceAmounts): ResourceAmounts {
  const generic: Record<string, number> = { ...a.generic };
  for (const [kind, amount] of Object.entries(b.generic)) generic[kind] = (ownValue(generic, kind) ?? 0) + amount;
  return { cpus: a.cpus + b.cpus, memoryBytes: a.memoryBytes + b.memoryBytes, generic };
}

/** Returns a key's fingerprint as `ssh-keygen` shows it: "SHA256:…". `hostKey` has the form "type base64". */
function fingerprintOf(hostKey: string): string {
  const blob = Buffer.from(hostKey.split(" ")[1] ?? "", "base64");
  return `SHA256:${createHash("sha256").update(blob).digest("base64").replace(/=+$/, "")}`;
}

/** Formats an SSH address, omitting the default port. */
function formatAddress({ host, port }: SshAddress): string {
  return port === 22 ? host : formatMeshEndpoint({ host, port });
}

export function joiningHostView({ address, name, startedAtMs, steps }: JoiningHost): JoiningHostView {
  return {
    address: formatAddress(address),
    ...optionalField("name", name),
    startedAt: toIsoTime(startedAtMs),
    steps: [...steps].map(([step, message]) => ({ step, message })),
  };
}

/**
 * Builds the view of a removed node, including whether its host has been cleaned up.
 */
export function removedNodeView(state: State, removed: RemovedNode, lastCleanupError: string): RemovedNodeView {
  const { id, name, address, removedAtMs, cleanup } = removed;
  const volumes = [...state.volume.values()].filter(({ id: volume }) =>
    nodesWith(pinOf(state, volume), "current").includes(id),
  );
  return {
    id,
    name,
    address: formatAddress(address),
    removedAt: toIsoTime(removedAtMs),
    state: cleanup === undefined ? "clean" : cleanup.abortReason === undefined ? "cleaning" : "given_up",
    message: cleanup === undefined ? "" : (cleanup.abortReason ?? lastCleanupError),
    volumes: volumes.map((volume) => volume.name).sort(),
  };
}

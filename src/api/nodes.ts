// Handles the API endpoints for nodes and builds their views. A node's view combines its record, its reported status
// and its current measurements.

import { createHash } from "node:crypto";
import { checkRecordVersion } from "../core/commands/change-set.ts";
import { ifUnchanged } from "../core/commands/if-match.ts";
import { openInvitationsOf, revokeInvitation } from "../core/commands/invitations.ts";
import { cancelHostCleanup, confirmDead, confirmUnknownHostDead, updateNode } from "../core/commands/nodes.ts";
import { findByNameOrId } from "../core/commands/resolve.ts";
import { clusterOf, isLost } from "../core/facts/nodes.ts";
import { hasTerminated, isDesiredOrNotTerminated } from "../core/facts/tasks.ts";
import { evaluatePeer, type PeerMeasurement } from "../core/mesh/evaluate-peer.ts";
import { byName } from "../core/model/compare.ts";
import { optionalField } from "../core/model/optional-field.ts";
import { ownValue } from "../core/model/own-value.ts";
import { DavitError } from "../core/model/errors.ts";
import { invariant } from "../core/model/invariant.ts";
import type { RemovedNode } from "../core/model/host-leftovers.ts";
import { CONDITION_NAMES, describeCondition } from "../core/model/node-conditions.ts";
import type { JoiningHostView, JoinProgress, NodeView, PeerCheckView, RemovedNodeView } from "../contract/nodes.ts";
import { DEFAULT_MESH_PORT, type Node, type SshAddress, type Task } from "../core/model/records.ts";
import type { ResourceAmounts } from "../core/model/service-spec.ts";
import { type State, versionKey, type World } from "../core/model/world.ts";
import { genericResourceCount } from "../core/place/node-usage.ts";
import { DEREGISTRATION_TIMEOUT_MS } from "../core/plan/plan-builder.ts";
import { gatewaysOf, hasReached, leaseMsOf } from "../core/facts/sites.ts";
import { formatMeshEndpoint } from "../core/model/mesh-endpoint.ts";
import { onlyGatewaysOf } from "../core/routes/choose-relay.ts";
import { meshNodeOf } from "../core/routes/cluster-routes.ts";
import type { JoiningHost, NodeSessionStatus } from "./backend.ts";
import { type Handlers, mutate, writeAuditEntry } from "./bind.ts";
import type { Actor } from "./context.ts";
import { asDavitError, problemOf } from "./errors.ts";
import { type EventSink, eventStream } from "./event-stream.ts";
import type { ApiDependencies, ViewDependencies } from "./dependencies.ts";
import type * as contract from "../contract/nodes.ts";
import { compareTasks, taskView } from "./tasks.ts";
import { toIsoTime } from "./view-helpers.ts";
import { requestEdgeUpgrade } from "../core/commands/edge-upgrades.ts";
import { defaultAcceptedRisk, prepareDeletionCheck } from "./volumes/deletion-guard.ts";
import { keptVolumesOn } from "./volumes/volume-views.ts";
import { nodesWith, pinOf } from "../core/facts/copies.ts";

export function nodeHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  return {
    ...nodeRecordHandlers(deps),
    ...removedNodeHandlers(deps),
    ...invitationHandlers(deps),
    ...hostOperationHandlers(deps),
  };
}

export function findNode({ backend }: ApiDependencies, ref: string): Node {
  return findByNameOrId("node", backend.world().state.node.values(), ref);
}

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

/** Returns the handlers that read, check or update existing nodes and answer with JSON. */
function nodeRecordHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "GET /v1/nodes": () => nodeViews(deps),
    "GET /v1/nodes/{ref}": ({ params }) => toNodeView(deps, findNode(deps, params.ref)),
    "GET /v1/nodes/{ref}/tasks": ({ params }) => {
      const world = backend.world();
      const { id } = findNode(deps, params.ref);
      const tasks = [...world.state.task.values()].filter(
        (task) => task.nodeId === id && isDesiredOrNotTerminated(world.state, task),
      );
      return tasks.map((task) => taskView(world, task)).sort(compareTasks);
    },
    "GET /v1/nodes/{ref}/state": ({ params }) => backend.nodeState(findNode(deps, params.ref).id),
    "POST /v1/nodes/{ref}/check": async ({ params, query }) => {
      const [from, to] = [findNode(deps, params.ref), findNode(deps, query.peer)];
      if (from.id === to.id)
        throw new DavitError("invalid_input", `cannot check ${from.name}: a node cannot be checked against itself`, {
          hint: "name two nodes",
        });
      const measurement = await backend.measurePeer(from.id, to.id, query.throughput ?? false);
      return peerCheckView(from, to, measurement);
    },
    "PATCH /v1/nodes/{ref}": async ({ params: { ref }, body: patch, actor, ifMatch }) => {
      const hostKeys =
        patch.hostKeyFingerprint === undefined
          ? undefined
          : await backend.verifyHostKey(findNode(deps, ref).id, patch.hostKeyFingerprint, patch.address);
      const command = updateNode({ ref, patch, hostKeys, ifMatch, coordinatorNodeId: backend.ownNodeId() });
      return toNodeView(deps, (await mutate(deps, actor, "node.update", command)).result);
    },
    "POST /v1/nodes/{ref}/confirm-dead": async ({ params, actor, ifMatch }) => {
      const { id, name } = findNode(deps, params.ref);
      const isConnected = backend.world().presence.get(id) === "ready";
      const confirm = confirmDead({ ref: id, isConnected });
      const command = ifUnchanged(name, ifMatch, (state) => state.node.get(id), confirm);
      return toNodeView(deps, (await mutate(deps, actor, "node.confirm_dead", command)).result);
    },
    "POST /v1/unknown-hosts/{ref}/confirm-dead": async ({ params, actor }) => {
      await mutate(deps, actor, "node.confirm_dead", confirmUnknownHostDead(params.ref));
      return undefined;
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/** Returns the handlers for nodes that were removed from the cluster. */
function removedNodeHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "GET /v1/removed-nodes": () => {
      const { state } = backend.world();
      const viewOf = (removed: RemovedNode) =>
        removedNodeView(state, removed, backend.nodeSessionStatus(removed.id).message);
      return [...state.removedNode.values()].map(viewOf).sort((a, b) => (a.removedAt < b.removedAt ? 1 : -1));
    },
    "DELETE /v1/removed-nodes/{ref}": async ({ params, actor }) => {
      await mutate(deps, actor, "node.abandon", cancelHostCleanup(params.ref));
      return undefined;
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

function invitationHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "POST /v1/node-invitations": ({ body, actor }) => backend.inviteNode(body, actor.name),
    "GET /v1/node-invitations": () =>
      openInvitationsOf(backend.world().state, backend.nowMs())
        .filter(({ usedBy }) => usedBy === undefined)
        .map(({ name, site, expiresAtMs }) => ({ name, site, expiresAt: toIsoTime(expiresAtMs) })),
    "DELETE /v1/node-invitations/{name}": async ({ params, actor }) => {
      await mutate(deps, actor, "node.revoke_invitation", revokeInvitation(params.name));
      return undefined;
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/** Returns the handlers for long operations on hosts (join, upgrade, removal), which stream their progress. */
function hostOperationHandlers(deps: ApiDependencies) {
  const { backend } = deps;

  return {
    "GET /v1/joins": () => backend.joiningHosts().map(joiningHostView),
    "POST /v1/nodes": ({ body, actor }) =>
      progressStream(deps, actor, async (onProgress, signal) => {
        const id = await backend.joinNode(body, onProgress, signal, actor.name);
        const node = backend.world().state.node.get(id);
        invariant(node !== undefined, "a joined node has no record");
        return { node: toNodeView(deps, node) };
      }),
    "POST /v1/nodes/{ref}/upgrade": ({ params, body, actor, ifMatch }) => {
      const node = findNode(deps, params.ref);
      const { id, name } = node;
      checkRecordVersion(name, node, ifMatch);
      if (body.inBackground === true && (body.previous === true || body.login !== undefined))
        throw new DavitError("invalid_input", "inBackground cannot be combined with previous or login");
      return progressStream(deps, actor, async (onProgress, signal) => {
        if (body.inBackground === true) await mutate(deps, actor, "node.upgrade", requestEdgeUpgrade(id));
        else {
          await backend.upgradeNode(id, body, onProgress, signal);
          await writeAuditEntry(deps, actor, "node.upgrade", name, body.previous === true ? "went back" : "upgraded");
        }
        return { node: toNodeView(deps, findNode(deps, id)) };
      });
    },
    "DELETE /v1/nodes/{ref}": async ({ params, query, actor, ifMatch, c }) => {
      const node = findNode(deps, params.ref);
      checkRecordVersion(node.name, node, ifMatch);
      const { force = false, volumes = false, accept = defaultAcceptedRisk(c) } = query;
      const checkData = async (): Promise<void> => {
        if (!volumes) return;
        const check = await prepareDeletionCheck(deps, actor, { kind: "node", node: node.name }, accept);
        check(backend.world().state);
      };
      await checkData();
      return progressStream(deps, actor, async (onProgress, signal) => {
        const viewBeforeRemoval = toNodeView(deps, node);
        await backend.removeNode(node.id, { force, volumes, checkData }, onProgress, signal);
        await writeAuditEntry(
          deps,
          actor,
          "node.remove",
          node.name,
          query.force === true ? "removed by force" : "removed",
        );
        return { node: viewBeforeRemoval };
      });
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/** Runs a long operation on a host. Streams its steps as `progress` events and its outcome as a `result` event. */
export function progressStream(
  deps: ApiDependencies,
  actor: Actor,
  operation: (
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
  ) => Promise<{ readonly node: NodeView }>,
): Response {
  return eventStream(deps, actor, async (sink: EventSink) => {
    try {
      sink.send("result", await operation((progress) => sink.send("progress", progress), sink.signal));
    } catch (error) {
      sink.send("result", { problem: problemOf(asDavitError(error, deps.options.log)) });
    }
  });
}

const NO_RESOURCES: ResourceAmounts = { cpus: 0, memoryBytes: 0, generic: {} };

/**
 * Builds the view of a connection check between two nodes: the measurements and their evaluation. For each ping size,
 * `back` counts the replies. `wayOut` is the old API name of `hint`.
 */
function peerCheckView(from: Node, to: Node, measurement: PeerMeasurement): PeerCheckView {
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
    ...optionalField("fault", faultOf(world, node, routesStale)),
    ...optionalField("conditions", conditions.length === 0 ? undefined : conditions),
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

function joiningHostView({ address, name, startedAtMs, steps }: JoiningHost): JoiningHostView {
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
function removedNodeView(state: State, removed: RemovedNode, lastCleanupError: string): RemovedNodeView {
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

// Joins a host to the cluster. The code in `ssh/bootstrap` sets up the host itself. This file reserves a name,
// commits the node record and waits for the first session (the coordinator's connection to the node's agent). Several
// joins can run at once, and they never get the same name.

import { isIP } from "node:net";
import type { JoiningHost } from "#api/backend/backend.ts";
import type { JoinProgress, JoinRequest } from "#contract/nodes/nodes.ts";
import { deepEqual } from "#core/base/canonical.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId, ID_BYTES, idFromBytes, type NodeId } from "#core/base/ids.ts";
import { withBrackets } from "#core/base/ip-address.ts";
import type { Command, CommandContext } from "#core/commands/base/command.ts";
import {
  type AddedNode,
  addNode,
  checkNewNodeName,
  hasUnreportedVolumes,
  nodeNameOfHost,
  checkIsNewHost,
  type HostData,
  type NewNode,
} from "#core/commands/nodes/add-node.ts";
import { volumesOnRemovedNodes } from "#core/commands/nodes/node-data.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { clusterOf, hasIpv6Endpoint, nodesAtSameAddress } from "#core/facts/nodes/nodes.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import { type AuditDraft, DEFAULT_MESH_PORT, type Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import type { Random } from "#ports/random.ts";
import type { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { joinHost, type JoinInput, type JoinOutcome } from "#ssh/install/join-host.ts";
import { fingerprintOfKeyLine } from "#ssh/keys/host-keys.ts";
import type { NodeLinks } from "#ssh/links/node-links.ts";
import type { CommitQueue } from "../base/commit-queue.ts";
import type { Coordinator } from "../control/coordinator.ts";
import { ActiveJoins } from "./active-joins.ts";
import type { AgentBinaryProvider } from "./agent-binary.ts";
import { type MeshWaitInput, waitForMesh } from "./wait-for-mesh.ts";

/**
 * Timeout from committing the node record to the first heartbeat. The agent has already responded, so only the session
 * is missing. The time is enough for several SSH logins on a slow host.
 */
const READY_TIMEOUT_MS = 90_000;
/**
 * How long to watch an open session to find out whether its host is alive. If the host is dead, failed keep-alives
 * close the connection within this time.
 */
const DEAD_CONNECTION_MS = 7_000;
/** How long a ready node may take to set up its network and its ingress. */
const ROUTES_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 50;

export type NodeJoinerInput = {
  readonly queue: CommitQueue;
  readonly clock: Clock;
  readonly random: Random;
  readonly commandContext: () => CommandContext;
  readonly dialPolicy: DialPolicy;
  readonly links: Pick<NodeLinks, "keepSpareConnection">;
  readonly issuerKeys: () => readonly string[];
  readonly clusterKey: { readonly publicKey: string; readonly privateKey: string };
  readonly binaryFor: AgentBinaryProvider;
  readonly measurePeer: MeshWaitInput["measurePeer"];
  readonly connections: Pick<Coordinator, "isReady" | "isConnected" | "connectionStatusOf" | "statusMessageOf">;
  /**
   * Pauses the cleanup of removed hosts, because the joining host may be one of them. Returns a function that resumes
   * the cleanup.
   */
  readonly pauseCleanup: () => Promise<() => void>;
};

/** Makes a join take the place of a dead node. */
export type Replacement = {
  readonly node: Node;
  /** Called when the host is set up. Returns the command that is committed instead of `addNode`. */
  readonly prepareCommit: (fields: NewNode, data: HostData) => Promise<Command<AddedNode>>;
};

/** The name that a running join has reserved, and the host key that it has accepted. */
type JoinAttempt = { name?: string; hostKey?: string; readonly replacement: Replacement | undefined };

export class NodeJoiner {
  readonly #input: NodeJoinerInput;
  readonly #reservedNames = new Set<string>();
  readonly #activeJoins = new ActiveJoins();

  constructor(input: NodeJoinerInput) {
    this.#input = input;
  }

  /**
   * Resolves with the node's ID when the node is ready. Rejects with a `DavitError`. After a failure, another call
   * continues where the join stopped. `actor` is the caller's name for the audit log.
   */
  async join(
    request: JoinRequest,
    report: (progress: JoinProgress) => void,
    signal: AbortSignal,
    actor: string,
    replacement?: Replacement,
  ): Promise<NodeId> {
    const host = `${request.host}:${request.port}`;
    if (this.#activeJoins.has(host))
      throw new DavitError("conflict", `cannot join ${host}: another command is adding this host right now`, {
        hint: "wait until it is done",
      });
    if (request.name !== undefined) this.#checkName(request.name, replacement?.node);
    const trackProgress = this.#activeJoins.begin(host, {
      address: { host: request.host, port: request.port },
      name: request.name,
      startedAtMs: this.#input.clock.nowMs(),
    });
    const onProgress = (progress: JoinProgress): void => {
      trackProgress(progress);
      report(progress);
    };
    const attempt: JoinAttempt = { replacement };
    const resumeCleanup = await this.#input.pauseCleanup();
    try {
      return await this.#bootstrap(request, attempt, onProgress, signal, actor);
    } catch (error) {
      // If the host is already a node and the user has accepted a new host key for it, only replace the key.
      const node = existingNodeFromError(this.#input.queue.state, request, error);
      if (node === undefined || attempt.hostKey === undefined || attempt.hostKey === node.hostKey) throw error;
      return await this.#replaceHostKey(node, attempt.hostKey, onProgress, actor);
    } finally {
      resumeCleanup();
      this.#activeJoins.end(host);
      if (attempt.name !== undefined) this.#reservedNames.delete(attempt.name);
    }
  }

  /** Lists the hosts that are currently joining. */
  joiningHosts(): readonly JoiningHost[] {
    return this.#activeJoins.list();
  }

  async #bootstrap(
    request: JoinRequest,
    attempt: JoinAttempt,
    report: (progress: JoinProgress) => void,
    signal: AbortSignal,
    actor: string,
  ): Promise<NodeId> {
    const { queue, clock, random, dialPolicy, issuerKeys, clusterKey, binaryFor } = this.#input;
    const id = idFromBytes<"node">(random.bytes(ID_BYTES));
    const startedMs = clock.bootMs();
    const { name: _name, labels: _labels, meshEndpoint, ...access } = request;
    const replaced = attempt.replacement?.node;
    const outcome = await joinHost({
      request: access,
      ...clusterFactsOf(queue.state),
      nodeId: id,
      chooseNodeName: (hostName) => (attempt.name = this.#reserveName(request.name ?? hostName, replaced)),
      ...(meshEndpoint === undefined ? {} : { meshHost: meshEndpoint.host }),
      connectedNodes: this.#snapshotConnections(),
      onHostKey: (key) => (attempt.hostKey = key),
      checkCanJoin: (hostKey) => checkIsNewHost(queue.state, { address: request, hostKey }, replaced?.id),
      removedNodes: {
        ids: new Set(queue.state.removedNode.keys()),
        volumes: volumesOnRemovedNodes(queue.state, replaced?.id),
      },
      issuerKeys: issuerKeys(),
      clusterKey,
      binaryFor,
      dialPolicy,
      keepConnection: (connection) => this.#input.links.keepSpareConnection(id, connection),
      wallNowMs: () => clock.nowMs(),
      monotonicNowMs: () => clock.bootMs(),
      report: (progress) => {
        throwIfStopped(signal, request);
        report(progress);
      },
    });
    const { node, dataMessage: message } = await this.#commitNode(id, request, outcome, actor, attempt);
    if (message !== "") report({ step: "volumes", state: "done", message, elapsedMs: 0 });
    for (const text of describeReplacedNodes(queue.state, id))
      report({ step: "address", state: "done", message: text, elapsedMs: 0 });
    await this.#waitUntilReady(id, outcome.nodeName);
    if (outcome.hasVolumesOfOtherCluster) await this.#waitForVolumes(id, report);
    report({ step: "ready", state: "started", message: "wait until the node's network works", elapsedMs: 0 });
    const problem = await this.#waitForNetwork(node);
    report({
      step: "ready",
      state: problem === undefined ? "done" : "failed",
      message: problem ?? `${node.name} is ready; its containers get addresses from ${node.subnet}`,
      note: problem ?? "",
      elapsedMs: clock.bootMs() - startedMs,
    });
    return id;
  }

  /**
   * Records which nodes are connected now. `isAlive` waits, and then checks that the node still has the same session.
   */
  #snapshotConnections(): NonNullable<JoinInput["connectedNodes"]> {
    const { queue, clock, connections } = this.#input;
    const sessionOf = (id: NodeId): number | undefined =>
      connections.isConnected(id) ? connections.connectionStatusOf(id).sessionCount : undefined;
    const ids = [...queue.state.node.keys()].filter((id) => connections.isConnected(asId(id)));
    const sessions = new Map<string, number | undefined>(ids.map((id) => [id, sessionOf(asId(id))]));
    return {
      ids: new Set(ids),
      isAlive: async (id) => {
        await clock.sleep(DEAD_CONNECTION_MS);
        return sessionOf(asId(id)) === sessions.get(id);
      },
    };
  }

  /** Stores the new SSH host key of an existing node. The user has already accepted the key. */
  async #replaceHostKey(
    { id, name, jump }: Node,
    hostKey: string,
    report: (progress: JoinProgress) => void,
    actor: string,
  ): Promise<NodeId> {
    const { queue, commandContext } = this.#input;
    const message = `${name} has a new host key: ${fingerprintOfKeyLine(hostKey)}`;
    await queue.commit((state) => ({
      ...updateNode({ ref: id, patch: {}, hostKeys: { hostKey, jump } })(state, commandContext()),
      audit: [{ actor, action: "node.update", subject: name, outcome: "ok", message }],
    }));
    await this.#waitUntilReady(id, name);
    report({ step: "ready", state: "done", message, elapsedMs: 0 });
    return id;
  }

  async #commitNode(
    id: NodeId,
    request: JoinRequest,
    outcome: JoinOutcome,
    actor: string,
    { replacement }: JoinAttempt,
  ): Promise<AddedNode> {
    const { queue, commandContext } = this.#input;
    const { nodeName: name, hostKey, agentKey, jumpHosts: jump } = outcome;
    const { host, meshHost } = outcome.address;
    const meshEndpoint = request.meshEndpoint ?? (meshHost === undefined ? undefined : { host: meshHost });
    const address = { host, port: request.port };
    const labels = request.labels ?? {};
    const command = await (replacement?.prepareCommit ?? addNode)(
      { id, name, address, hostKey, agentKey, jump, labels, ...(meshEndpoint && { meshEndpoint }) },
      outcome,
    );
    const audit = [auditEntryOf(request, name, actor, replacement?.node)];
    return (await queue.commit((state) => ({ ...command(state, commandContext()), audit }))).result;
  }

  async #waitUntilReady(id: NodeId, name: string): Promise<void> {
    const { clock, connections, queue } = this.#input;
    const deadlineMs = clock.bootMs() + READY_TIMEOUT_MS;
    while (!connections.isReady(id) || !queue.state.nodeStatus.has(id)) {
      if (clock.bootMs() > deadlineMs) {
        throw new DavitError(
          "timeout",
          `cannot join ${name}: its agent is running, but did not connect within ${READY_TIMEOUT_MS / 1_000} s: ${connections.statusMessageOf(id) || "no heartbeat arrived"}`,
          {
            hint: `\`davit node ls\` shows when it is ready; on the host: \`journalctl -u davit-agent\``,
          },
        );
      }
      await clock.sleep(POLL_INTERVAL_MS);
    }
  }

  /**
   * Waits until the node can serve requests, or returns the problem. A problem does not fail the join,
   * because its remedy may be a command for this node, such as a new endpoint.
   */
  async #waitForNetwork(node: Node): Promise<string | undefined> {
    const { clock, connections, queue } = this.#input;
    const { id, name } = node;
    const deadlineMs = clock.bootMs() + ROUTES_TIMEOUT_MS;
    while (!connections.connectionStatusOf(id).isReadyWithRoutes) {
      if (clock.bootMs() > deadlineMs)
        return `${name} has joined, but has not set up its network; see why: \`davit node inspect ${name}\``;
      await clock.sleep(POLL_INTERVAL_MS);
    }
    // A node that joins at the same time, and is not this far yet, will wait for this one.
    const peers = mainSiteNodes(queue.state).filter(
      (peer) =>
        peer.id !== id && connections.isReady(peer.id) && connections.connectionStatusOf(peer.id).isReadyWithRoutes,
    );
    const problem = await waitForMesh(this.#input, node, peers);
    return problem && `${name} has joined, but does not reach all nodes: ${problem}`;
  }

  /**
   * Waits until the host's volumes are recorded. If a user deployed before then, a service could start on another node,
   * without its data.
   */
  async #waitForVolumes(id: NodeId, report: (progress: JoinProgress) => void): Promise<void> {
    const { clock, queue } = this.#input;
    const startedMs = clock.bootMs();
    const isAwaited = (): boolean => hasUnreportedVolumes(queue.state, id);
    report({ step: "volumes", state: "started", message: "read the histories of its volumes", elapsedMs: 0 });
    while (isAwaited() && clock.bootMs() - startedMs < READY_TIMEOUT_MS) await clock.sleep(POLL_INTERVAL_MS);
    const message = isAwaited()
      ? "it has volumes of another cluster, and has not reported them yet: do not deploy until `davit volume ls` lists them"
      : "it has volumes of another cluster: `davit volume ls` lists them, and a deployment uses their newest data";
    report({ step: "volumes", state: "done", message, elapsedMs: clock.bootMs() - startedMs });
  }

  #checkName(name: string, replaced: Node | undefined): void {
    if (name !== replaced?.name) checkNewNodeName(name, "cannot join the host");
    if (this.#isNameTaken(name, replaced))
      throw new DavitError("already_exists", `cannot join the host: there is already a node '${name}'`, {
        hint: "choose another with --name",
      });
  }

  #isNameTaken(name: string, replaced: Node | undefined): boolean {
    return (
      this.#reservedNames.has(name) ||
      [...this.#input.queue.state.node.values()].some((node) => node.name === name && node.id !== replaced?.id)
    );
  }

  /** Reserves the requested name, or the first free one of name-2, name-3, and so on. */
  #reserveName(requested: string, replaced: Node | undefined): string {
    const base = requested === replaced?.name ? requested : nodeNameOfHost(requested);
    let name = base;
    for (let number = 2; this.#isNameTaken(name, replaced); number++) name = `${base}-${number}`;
    this.#reservedNames.add(name);
    return name;
  }
}

function clusterFactsOf(
  state: State,
): Pick<
  JoinInput,
  "clusterId" | "addressPool" | "mesh" | "servicesByPublishedPort" | "ipv6NodeNames" | "nodeNamesById"
> {
  const cluster = clusterOf(state);
  return {
    clusterId: cluster.id,
    addressPool: cluster.addressPool,
    mesh: { port: cluster.meshPort ?? DEFAULT_MESH_PORT, encryption: cluster.encryption ?? "wireguard" },
    servicesByPublishedPort: servicesByPublishedPort(state),
    ipv6NodeNames: mainSiteNodes(state)
      .filter(hasIpv6Endpoint)
      .map(({ name }) => name),
    nodeNamesById: new Map([...state.node.values()].map((node) => [node.id as string, node.name])),
  };
}

function throwIfStopped(signal: AbortSignal, { host }: JoinRequest): void {
  if (signal.aborted)
    throw new DavitError("unavailable", `joining ${host} was stopped on request`, {
      hint: "run the same command again: it continues where it stopped",
    });
}

/** If the join failed because the host at this address is already a node, returns that node. */
function existingNodeFromError(state: State, { host, port }: JoinRequest, error: unknown): Node | undefined {
  const details = error instanceof DavitError ? error.details : [];
  const name = details.find(({ kind }) => kind === "already_node")?.node;
  return [...state.node.values()].find((node) => node.name === name && deepEqual(node.address, { host, port }));
}

/** Returns a hint for each older node whose address is now used by the node that has just joined. */
export function describeReplacedNodes(state: State, id: NodeId): readonly string[] {
  const joined = state.node.get(id);
  return (joined === undefined ? [] : nodesAtSameAddress(state, joined)).map(
    ({ name }) => `${name} had this address before. If this host replaces it, run \`davit node rm --force ${name}\``,
  );
}

/** Maps each published port, such as "tcp/8100", to the name of its service. */
export function servicesByPublishedPort({ service: services }: State): ReadonlyMap<string, string> {
  return new Map(
    [...services.values()].flatMap(({ name, ports = [] }) =>
      ports.map(({ protocol, published }) => [`${protocol}/${published}`, name] as const),
    ),
  );
}

function auditEntryOf(
  { user, host, port }: JoinRequest,
  subject: string,
  actor: string,
  replaced: Node | undefined,
): AuditDraft {
  const address = isIP(host) === 0 ? host : `${withBrackets(host)}:${port}`;
  const remark = replaced === undefined ? "" : `, and removed the node ${replaced.name} that it replaces`;
  const message = `joined ${user}@${address}${remark}`;
  return { actor, action: "node.add", subject, outcome: "ok", message, sshUser: user };
}

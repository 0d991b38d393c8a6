// Maintains one session (a connection to the agent) with each node, and reconnects with backoff. When a node's lease
// (its time-limited right to run its tasks) is about to expire, tries to reach the node through other nodes. After
// commits, sends the changed assignments (the tasks to run) and routes (the network configuration).

import { versionChangeOf } from "#core/assignments/version-changes.ts";
import { type ConnectionFailure, DavitError, NodeConnectionError, reasonOf } from "#core/base/errors.ts";
import { asId, type NodeId, type ServiceId } from "#core/base/ids.ts";
import { isEdgeNode, leaseMsOf } from "#core/facts/nodes/sites.ts";
import { requestsByNode } from "#core/facts/stacks/sleeping-stacks.ts";
import { nodesWith } from "#core/facts/volumes/copies.ts";
import { scaledTimeoutMs } from "#core/model/nodes/lease.ts";
import type { Change, Node, ServiceVersion } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Timer } from "#ports/clock.ts";
import type { AgentDialer, ControlStream } from "#ports/node-session.ts";
import type { Random } from "#ports/random.ts";
import { RoutesUpdateCache } from "../documents/routes-updates.ts";
import { AssignmentsThrottle } from "./assignments-throttle.ts";
import { NodeSession, type SessionContext } from "./node-session.ts";
import { PauseRelay } from "./pause-relay.ts";
import { RoutesThrottle } from "./routes-throttle.ts";

/**
 * Returns the delay before a connection attempt. Attempt 0 is the first after a disconnect. `jitterFraction`
 * (0 to 1) keeps the nodes from all reconnecting at once.
 */
export type ReconnectPolicy = (attempt: number, jitterFraction: number) => number;

/**
 * The number of other nodes through which an unresponsive node is probed at the same time. An edge node is probed
 * through all gateways, because it may reach only one of them.
 */
const MAX_INDIRECT_PROBES = 2;
/** Connections are spread over this time, because hundreds of handshakes at once would delay everything else. */
const SPREAD_PER_HUNDRED_NODES_MS = 100;
/** Updating this many nodes takes about one time slice. */
const MAX_NODES_TOLD_AT_ONCE = 50;
/** A handshake waits this long for an earlier one with the same node. That one's path may have failed halfway. */
export const MAX_TURN_WAIT_MS = 1_000;

type NodeConnection = {
  node: Node;
  session: NodeSession | undefined;
  /** The result of the last connection attempt. Users see it while the node is disconnected. */
  errorMessage: string;
  failure?: ConnectionFailure | undefined;
  needsUpgrade: boolean;
  attempt: number;
  timer: Timer | undefined;
  isDialing: boolean;
  /** The number of handshakes in which the agent has answered, and the next step is the coordinator's. */
  ownStepCount: number;
  /** Resolves at the end of the handshake in which the agent has answered last. */
  lastHandshakeEnded: Promise<void>;
};

export type SessionsInput = {
  readonly dialer: AgentDialer<Node>;
  /** Whether the node's host has answered, and the login waits for the dialer's limit on concurrent logins. */
  readonly isLoginQueued?: ((node: Node) => boolean) | undefined;
  readonly random: Random;
  readonly reconnectMs: ReconnectPolicy;
  readonly state: () => State;
  readonly context: Omit<SessionContext, "onReadyForRoutes" | "onPause" | "routesUpdateCache">;
  readonly onConnected: (id: NodeId) => void;
  /** Returns the reason why no session may stay open now, or undefined if sessions are allowed. */
  readonly pauseReason: () => string | undefined;
};

export class Sessions {
  readonly #input: SessionsInput;
  readonly #context: SessionContext;
  readonly #connections = new Map<NodeId, NodeConnection>();
  readonly #routesThrottle: RoutesThrottle;
  readonly #assignmentsThrottle: AssignmentsThrottle;
  #isStopped = false;

  constructor(input: SessionsInput) {
    this.#input = input;
    this.#routesThrottle = new RoutesThrottle(input.context.clock);
    this.#assignmentsThrottle = new AssignmentsThrottle(input.context.clock);
    const pauses = new PauseRelay(input.context.clock, (remainingMs) => this.#sendPause(remainingMs));
    this.#context = {
      ...input.context,
      events: {
        ...input.context.events,
        // Fail the handshake if no session may stay open now. This happens before the first heartbeat, so the node is
        // never marked as ready.
        onWelcome: (id, welcome) => {
          const welcomeResult = input.context.events.onWelcome(id, welcome);
          const reason = input.pauseReason();
          return reason === undefined ? welcomeResult : Promise.reject(new DavitError("unavailable", reason));
        },
      },
      routesUpdateCache: new RoutesUpdateCache(),
      onReadyForRoutes: (session) => this.#routesThrottle.add([session]),
      onPause: (id, remainingMs) => pauses.record(id, remainingMs),
    };
  }

  /**
   * Adds and removes connections to match the nodes in the state. Call it at start-up and after commits that change
   * nodes.
   */
  sync(): void {
    if (this.#isStopped) return;
    const { node: nodes } = this.#input.state();
    for (const node of nodes.values()) {
      const connection = this.#connections.get(node.id);
      if (connection === undefined) {
        this.#connections.set(node.id, {
          node,
          session: undefined,
          errorMessage: "not connected yet",
          needsUpgrade: false,
          attempt: 0,
          timer: undefined,
          isDialing: false,
          ownStepCount: 0,
          lastHandshakeEnded: Promise.resolve(),
        });
        this.#scheduleDial(node.id);
      } else if (connection.node !== node) {
        this.#replaceNode(connection, node);
      }
    }
    for (const [id, connection] of this.#connections) {
      if (nodes.has(id)) continue;
      this.#connections.delete(id);
      connection.timer?.cancel();
      connection.session?.close("the node was removed", true);
    }
  }

  #replaceNode(connection: NodeConnection, node: Node): void {
    const hasAddressChanged =
      JSON.stringify(connection.node.address) !== JSON.stringify(node.address) ||
      connection.node.hostKey !== node.hostKey;
    connection.node = node;
    if (!hasAddressChanged) return;
    connection.session?.close("the node's address changed");
    this.#retryNow(connection);
  }

  #retryNow(connection: NodeConnection): void {
    connection.timer?.cancel();
    connection.timer = undefined;
    connection.attempt = 0;
    this.#scheduleDial(connection.node.id);
  }

  /** Immediately retries all nodes that have no session. */
  retryAll(): void {
    for (const id of this.#connections.keys()) this.retry(id);
  }

  retry(id: NodeId): void {
    const connection = this.#connections.get(id);
    if (connection !== undefined && connection.session === undefined) this.#retryNow(connection);
  }

  /** Unlike `retry`, it does not spread the attempts of many nodes, and the backoff continues afterwards. */
  dialAtOnce(id: NodeId): void {
    const connection = this.#connections.get(id);
    if (connection === undefined) return;
    connection.timer?.cancel();
    connection.timer = undefined;
    void this.#dial(connection);
  }

  /** True while a new connection to the node waits for the coordinator, not for the node. */
  waitsForCoordinator(id: NodeId): boolean {
    const connection = this.#connections.get(id);
    if (connection === undefined) return false;
    return connection.ownStepCount > 0 || this.#input.isLoginQueued?.(connection.node) === true;
  }

  /** Returns error messages about assignments that cannot be sent to a connected node. */
  assignmentProblemsOf(id: NodeId): readonly string[] {
    return this.#connections.get(id)?.session?.assignmentProblems ?? [];
  }

  /** Returns the message to show for a disconnected node. */
  connectionErrorOf(id: NodeId): string {
    const connection = this.#connections.get(id);
    if (connection === undefined) return "not connected yet";
    return connection.session === undefined ? connection.errorMessage : "";
  }

  /** Returns why the last attempt to connect failed, if the cause is a known one with a specific fix. */
  connectionFailureOf(id: NodeId): ConnectionFailure | undefined {
    return this.#connections.get(id)?.failure;
  }

  /** True if the last attempt failed because the agent and coordinator versions are incompatible. */
  needsUpgrade(id: NodeId): boolean {
    const connection = this.#connections.get(id);
    return connection?.session === undefined && connection?.needsUpgrade === true;
  }

  isOpen(id: NodeId): boolean {
    return this.#connections.get(id)?.session !== undefined;
  }

  /** Sends changed assignments to these nodes. */
  pushAssignments(affectedNodes: ReadonlySet<NodeId>): void {
    this.#assignmentsThrottle.add([...affectedNodes].flatMap((id) => this.#connections.get(id)?.session ?? []));
  }

  /**
   * Like `pushAssignments`, for changes that nothing waits for. If they concern many nodes, each gets them with its next
   * update or heartbeat. An edge node's next heartbeat may be minutes away.
   */
  pushAssignmentsSoon(affectedNodes: ReadonlySet<NodeId>): void {
    if (affectedNodes.size <= MAX_NODES_TOLD_AT_ONCE) return this.pushAssignments(affectedNodes);
    for (const id of affectedNodes) {
      const { node, session } = this.#connections.get(id) ?? {};
      if (node === undefined || session === undefined) continue;
      if (isEdgeNode(node)) this.#assignmentsThrottle.add([session]);
      else session.markAssignmentsChanged();
    }
  }

  /** Reports to a node that is shutting down how many of its tasks are still moving to other nodes. */
  sendMovingTaskCount(id: NodeId, taskCount: number): void {
    this.#connections.get(id)?.session?.sendMovingTaskCount(taskCount);
  }

  /** Tells the nodes of stacks that sleep that connections are waiting for these services on the node `from`. */
  passOnRequests(state: State, from: NodeId, waiting: readonly ServiceId[]): void {
    for (const [id, serviceIds] of requestsByNode(state, waiting))
      if (id !== from) this.#connections.get(id)?.session?.sendRequested(serviceIds);
  }

  #sendPause(remainingMs: number): void {
    for (const { session } of this.#connections.values()) session?.sendPause(remainingMs);
  }

  /** Sends changed routes to all nodes. */
  pushRoutes(): void {
    this.#routesThrottle.add([...this.#connections.values()].flatMap(({ session }) => session ?? []));
  }

  /** Returns how long a connected node has been behind in applying route updates. */
  routesLagMs(id: NodeId): number {
    return this.#connections.get(id)?.session?.routesLagMs ?? 0;
  }

  isAnswerOverdue(id: NodeId): boolean {
    return this.#connections.get(id)?.session?.isAnswerOverdue === true;
  }

  /** Tries to reach an unresponsive node through connected nodes. Resolves with true if a session is then open. */
  async probeThrough(id: NodeId): Promise<boolean> {
    const connection = this.#connections.get(id);
    if (connection === undefined) return false;
    // The direct connection may work again by now.
    if (connection.session === undefined) this.#retryNow(connection);
    const relayConnections = this.#connections
      .values()
      .filter((other) => other.session !== undefined && canReach(other.node, connection.node))
      .take(isEdgeNode(connection.node) ? Infinity : MAX_INDIRECT_PROBES)
      .toArray();
    const sessionBefore = connection.session;
    const probes = relayConnections.map(async (other) => {
      const stream = await this.#input.dialer.openControlStream(connection.node, other.node);
      // All probes that began during an edge node's outage succeed when its link returns. One session is enough.
      if (isEdgeNode(connection.node) && connection.session !== undefined && connection.session !== sessionBefore)
        return stream.close("the node is connected already");
      await this.#openSession(connection, stream);
    });
    const results = await Promise.allSettled(probes);
    return results.some((result) => result.status === "fulfilled") || connection.session !== undefined;
  }

  /** Closes all sessions. They reconnect immediately. */
  reopen(reason: string): void {
    for (const connection of this.#connections.values()) connection.session?.close(reason);
  }

  /** Closes all sessions and opens no more. */
  stop(reason: string): void {
    this.#isStopped = true;
    for (const connection of this.#connections.values()) {
      connection.timer?.cancel();
      connection.session?.close(reason, true);
    }
  }

  /** Schedules a reconnect. Call it when a session has closed. */
  sessionClosed(session: NodeSession, reason: string): void {
    const connection = this.#connections.get(session.node.id);
    if (connection === undefined || connection.session !== session) return;
    connection.session = undefined;
    connection.errorMessage = `the connection ended: ${reason}`;
    connection.needsUpgrade = false;
    connection.attempt = 0;
    this.#scheduleDial(session.node.id);
  }

  #scheduleDial(id: NodeId): void {
    const connection = this.#connections.get(id);
    if (
      connection === undefined ||
      this.#isStopped ||
      connection.timer !== undefined ||
      connection.session !== undefined
    )
      return;
    const { random, reconnectMs, context } = this.#input;
    const jitter = random.fraction();
    const spreadMs = Math.floor(this.#connections.size / 100) * SPREAD_PER_HUNDRED_NODES_MS;
    const waitMs = Math.max(reconnectMs(connection.attempt, jitter), Math.round(spreadMs * jitter));
    connection.attempt += 1;
    connection.timer = context.clock.after(waitMs, () => {
      connection.timer = undefined;
      void this.#dial(connection);
    });
  }

  async #dial(connection: NodeConnection): Promise<void> {
    if (connection.isDialing || connection.session !== undefined || this.#isStopped) return;
    connection.isDialing = true;
    try {
      const stream = await this.#input.dialer.openControlStream(connection.node);
      await this.#openSession(connection, stream);
    } catch (error) {
      connection.errorMessage = reasonOf(error);
      connection.failure = error instanceof NodeConnectionError ? error.failure : undefined;
      connection.needsUpgrade = error instanceof DavitError && error.code === "not_supported";
      this.#input.context.log.debug("not connected", { node: connection.node.name, reason: connection.errorMessage });
    } finally {
      connection.isDialing = false;
    }
    if (this.#connections.get(connection.node.id) === connection) this.#scheduleDial(connection.node.id);
  }

  /** Opens a session on a stream and closes the node's previous session. The agent closes the previous session too. */
  async #openSession(connection: NodeConnection, stream: ControlStream): Promise<void> {
    const ended = Promise.withResolvers<void>();
    try {
      const session = await NodeSession.open(
        connection.node,
        stream,
        this.#context,
        (step) => {
          connection.ownStepCount += 1;
          return step.finally(() => (connection.ownStepCount -= 1));
        },
        () => this.#awaitTurn(connection, ended.promise),
      );
      this.#useSession(connection, session);
    } finally {
      ended.resolve();
    }
  }

  /**
   * Waits for the node's earlier handshakes, and rejects if one succeeds. Each side keeps the session that opened last.
   * Simultaneous handshakes can end in another order on each side, and each would then close the one that the other keeps.
   */
  async #awaitTurn(connection: NodeConnection, ended: Promise<void>): Promise<void> {
    const { node, session: sessionBefore, lastHandshakeEnded: earlier } = connection;
    connection.lastHandshakeEnded = ended;
    const turn = Promise.withResolvers<void>();
    const timer = this.#context.clock.after(scaledTimeoutMs(MAX_TURN_WAIT_MS, leaseMsOf(node)), turn.resolve);
    void earlier.then(turn.resolve);
    await turn.promise;
    timer.cancel();
    if (connection.session !== undefined && connection.session !== sessionBefore)
      throw new DavitError("unavailable", "the node is connected already");
  }

  #useSession(connection: NodeConnection, session: NodeSession): void {
    if (session.closeReason !== undefined) {
      // Its report may have overwritten a newer one of the open session. An agent repeats that only in a new handshake.
      connection.session?.close("an overlapping connection has ended");
      throw new DavitError("unavailable", `cannot connect: ${session.closeReason}`);
    }
    if (this.#isStopped || this.#connections.get(connection.node.id) !== connection)
      return session.close("the session is no longer needed");
    const pauseReason = this.#input.pauseReason();
    if (pauseReason !== undefined) {
      session.close(pauseReason);
      throw new DavitError("unavailable", pauseReason);
    }
    const previousSession = connection.session;
    connection.session = session;
    connection.errorMessage = "";
    connection.failure = undefined;
    connection.attempt = 0;
    previousSession?.close("replaced by a newer connection");
    this.#input.onConnected(connection.node.id);
    // Send the routes first. A container may start only after the node has applied routes that include the container.
    session.sendRoutes();
    session.sendAssignments();
  }
}

/** Whether the coordinator can connect to `target` through `relay`. Only gateways reach edge nodes. */
function canReach(relay: Node, target: Node): boolean {
  if (relay.id === target.id || isEdgeNode(relay)) return false;
  return !isEdgeNode(target) || relay.gateway !== undefined;
}

export type AffectedNodes = {
  readonly changed: ReadonlySet<NodeId>;
  /** Further nodes, whose tasks are only told that their version has worked. */
  readonly proven: ReadonlySet<NodeId>;
};

function nodesWithTasksOf(state: State, serviceIds: ReadonlySet<string>): ReadonlySet<NodeId> {
  const nodeIds = new Set<NodeId>();
  if (serviceIds.size > 0)
    for (const { serviceId, nodeId } of state.task.values())
      if (nodeId !== undefined && serviceIds.has(serviceId)) nodeIds.add(nodeId);
  return nodeIds;
}

/** Indexes tasks by node, to find the nodes whose assignments a commit affects. */
export class NodeTaskIndex {
  readonly #nodeOfTask = new Map<string, NodeId>();
  readonly #tasksOfNode = new Map<NodeId, Set<string>>();
  readonly #versions: Map<string, ServiceVersion>;

  constructor(state: State) {
    this.#versions = new Map(state.serviceVersion);
    for (const task of state.task.values()) if (task.nodeId !== undefined) this.#addTask(task.id, task.nodeId);
  }

  tasksOf(id: NodeId): ReadonlySet<string> {
    return this.#tasksOfNode.get(id) ?? new Set();
  }

  /** Updates the index with committed changes, and returns the nodes whose assignments may have changed. */
  trackChanges(changes: readonly Change[], state: State): AffectedNodes {
    const provenServiceIds = new Set<string>();
    const affectedNodes = new Set<NodeId>();
    const serviceIds = new Set<string>();
    for (const change of changes) {
      const key = change.op === "put" ? change.record.id : change.id;
      switch (change.kind) {
        case "task":
          this.#trackTask(change, affectedNodes);
          break;
        case "node":
          affectedNodes.add(asId(key));
          break;
        // The ports that an agent watches follow the routes of the service's current version.
        case "service":
          if (change.op === "put") serviceIds.add(change.record.id);
          break;
        case "serviceVersion": {
          if (change.op === "delete") {
            this.#versions.delete(key);
            break;
          }
          const effect = versionChangeOf(this.#versions.get(key), change.record);
          this.#versions.set(key, change.record);
          if (effect !== "none") (effect === "proven" ? provenServiceIds : serviceIds).add(change.record.serviceId);
          break;
        }
        // All four have a volume's ID as their key.
        case "volume":
        case "volumePin":
        case "volumeReplica":
        case "volumeBackup":
          for (const id of nodesWith(state.volumePin.get(key), "current")) affectedNodes.add(id);
          break;
        // Every node's assignments contain the cluster's limits on logs.
        case "cluster":
        case "knownFolder":
        case "keptHostname":
        case "registryLogin":
        case "issuerKey":
          for (const id of state.node.keys()) affectedNodes.add(asId(id));
          break;
        default:
      }
    }
    for (const id of nodesWithTasksOf(state, serviceIds)) affectedNodes.add(id);
    return { changed: affectedNodes, proven: nodesWithTasksOf(state, provenServiceIds).difference(affectedNodes) };
  }

  #trackTask(change: Extract<Change, { kind: "task" }>, affectedNodes: Set<NodeId>): void {
    const id = change.op === "put" ? change.record.id : change.id;
    const oldNodeId = this.#nodeOfTask.get(id);
    const newNodeId = change.op === "put" ? change.record.nodeId : undefined;
    if (oldNodeId !== undefined) affectedNodes.add(oldNodeId);
    if (newNodeId !== undefined) affectedNodes.add(newNodeId);
    if (oldNodeId === newNodeId) return;
    if (oldNodeId !== undefined) this.#tasksOfNode.get(oldNodeId)?.delete(id);
    this.#nodeOfTask.delete(id);
    if (newNodeId !== undefined) this.#addTask(id, newNodeId);
  }

  #addTask(taskId: string, nodeId: NodeId): void {
    this.#nodeOfTask.set(taskId, nodeId);
    const tasks = this.#tasksOfNode.get(nodeId) ?? new Set<string>();
    this.#tasksOfNode.set(nodeId, tasks.add(taskId));
  }
}

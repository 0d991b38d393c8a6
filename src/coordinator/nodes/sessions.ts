// Maintains one session with each node. Reconnects with backoff, tries to reach a node through other nodes when its
// lease is about to expire, and sends assignments and routes after commits that change them.

import { DavitError, reasonOf } from "../../core/model/errors.ts";
import { asId, type NodeId } from "../../core/model/ids.ts";
import type { Change, Node } from "../../core/model/records.ts";
import type { State } from "../../core/model/world.ts";
import type { Timer } from "../../ports/clock.ts";
import type { AgentDialer, ControlStream } from "../../ports/node-session.ts";
import type { Random } from "../../ports/random.ts";
import { RoutesChanges } from "../documents/routes-sender.ts";
import { NodeSession, type SessionContext } from "./node-session.ts";
import { RoutesThrottle } from "./routes-throttle.ts";

/**
 * Returns the delay before a connection attempt. Attempt 0 is the first after a disconnect. `fraction` (0 to 1) adds
 * jitter, so that nodes do not all reconnect at once.
 */
export type ReconnectPolicy = (attempt: number, fraction: number) => number;

/** The number of other nodes through which a silent node is probed at the same time. */
const MAX_INDIRECT_PROBES = 2;

type Link = {
  node: Node;
  session: NodeSession | undefined;
  /** The result of the last connection attempt. Users see it while the node is disconnected. */
  message: string;
  needsUpgrade: boolean;
  attempt: number;
  timer: Timer | undefined;
  dialing: boolean;
};

export type SessionsInput = {
  readonly dialer: AgentDialer<Node>;
  readonly random: Random;
  readonly reconnectMs: ReconnectPolicy;
  readonly state: () => State;
  readonly context: Omit<SessionContext, "isFreeForRoutes" | "routesChanges">;
  readonly onContact: (id: NodeId) => void;
  /** Returns the reason why no session may stay open now, or undefined if sessions are allowed. */
  readonly pauseReason: () => string | undefined;
};

export class Sessions {
  readonly #input: SessionsInput;
  readonly #context: SessionContext;
  readonly #links = new Map<NodeId, Link>();
  readonly #routes: RoutesThrottle;
  #stopped = false;

  constructor(input: SessionsInput) {
    this.#input = input;
    this.#routes = new RoutesThrottle(input.context.clock);
    this.#context = {
      ...input.context,
      events: {
        ...input.context.events,
        // Reject before the first heartbeat, so that the node does not become ready.
        welcomed: (id, welcome) => {
          const welcomed = input.context.events.welcomed(id, welcome);
          const reason = input.pauseReason();
          return reason === undefined ? welcomed : Promise.reject(new DavitError("unavailable", reason));
        },
      },
      routesChanges: new RoutesChanges(),
      isFreeForRoutes: (session) => this.#routes.add([session]),
    };
  }

  /**
   * Adds and removes connections to match the nodes in the state. Call it at start-up and after commits that change
   * nodes.
   */
  sync(): void {
    if (this.#stopped) return;
    const { node: nodes } = this.#input.state();
    for (const node of nodes.values()) {
      const link = this.#links.get(node.id);
      if (link === undefined) {
        this.#links.set(node.id, {
          node,
          session: undefined,
          message: "not connected yet",
          needsUpgrade: false,
          attempt: 0,
          timer: undefined,
          dialing: false,
        });
        this.#dialSoon(node.id);
      } else if (link.node !== node) {
        this.#replaceNode(link, node);
      }
    }
    for (const [id, link] of this.#links) {
      if (nodes.has(id)) continue;
      this.#links.delete(id);
      link.timer?.cancel();
      link.session?.close("the node was removed", true);
    }
  }

  #replaceNode(link: Link, node: Node): void {
    const moved =
      JSON.stringify(link.node.address) !== JSON.stringify(node.address) || link.node.hostKey !== node.hostKey;
    link.node = node;
    if (!moved) return;
    link.session?.close("the node's address changed");
    this.#retryNow(link);
  }

  #retryNow(link: Link): void {
    link.timer?.cancel();
    link.timer = undefined;
    link.attempt = 0;
    this.#dialSoon(link.node.id);
  }

  /** Immediately retries all nodes that have no session. */
  retryAll(): void {
    for (const link of this.#links.values()) if (link.session === undefined) this.#retryNow(link);
  }

  /** Returns error messages about assignments that cannot be sent to a connected node. */
  workProblemsOf(id: NodeId): readonly string[] {
    return this.#links.get(id)?.session?.workProblems ?? [];
  }

  /** Returns the message to show for a disconnected node. */
  messageOf(id: NodeId): string {
    const link = this.#links.get(id);
    if (link === undefined) return "not connected yet";
    return link.session === undefined ? link.message : "";
  }

  /** True if the last attempt failed because the agent and coordinator versions are incompatible. */
  needsUpgrade(id: NodeId): boolean {
    const link = this.#links.get(id);
    return link?.session === undefined && link?.needsUpgrade === true;
  }

  isOpen(id: NodeId): boolean {
    return this.#links.get(id)?.session !== undefined;
  }

  /** Sends changed assignments to these nodes. */
  pushWork(touched: ReadonlySet<NodeId>): void {
    for (const id of touched) this.#links.get(id)?.session?.sendWork();
  }

  /** Sends a node whose host is shutting down the number of its tasks that are still moving. */
  tellMoving(id: NodeId, tasks: number): void {
    this.#links.get(id)?.session?.sendMoving(tasks);
  }

  /** Sends changed routes to all nodes. */
  pushRoutes(): void {
    this.#routes.add([...this.#links.values()].flatMap(({ session }) => session ?? []));
  }

  /** Returns how long a connected node has had unapplied routes. */
  routesBehindMs(id: NodeId): number {
    return this.#links.get(id)?.session?.routesBehindMs ?? 0;
  }

  /** Tries to reach a silent node through connected ones. Resolves with true if it has a session afterwards. */
  async probeThrough(id: NodeId): Promise<boolean> {
    const link = this.#links.get(id);
    if (link === undefined) return false;
    // The direct connection may work again by now.
    if (link.session === undefined) this.#retryNow(link);
    const others = [...this.#links.values()]
      .filter((other) => other.node.id !== id && other.session !== undefined)
      .slice(0, MAX_INDIRECT_PROBES);
    const tries = others.map(async (other) => {
      const stream = await this.#input.dialer.control(link.node, other.node);
      await this.#adopt(link, stream);
    });
    const results = await Promise.allSettled(tries);
    return results.some((result) => result.status === "fulfilled") || link.session !== undefined;
  }

  /** Closes all sessions. They reconnect immediately. */
  reopen(reason: string): void {
    for (const link of this.#links.values()) link.session?.close(reason);
  }

  /** Closes all sessions and opens no more. */
  stop(reason: string): void {
    this.#stopped = true;
    for (const link of this.#links.values()) {
      link.timer?.cancel();
      link.session?.close(reason, true);
    }
  }

  /** Schedules a reconnect. Call it when a session has closed. */
  sessionClosed(session: NodeSession, reason: string): void {
    const link = this.#links.get(session.node.id);
    if (link === undefined || link.session !== session) return;
    link.session = undefined;
    link.message = `the connection ended: ${reason}`;
    link.needsUpgrade = false;
    link.attempt = 0;
    this.#dialSoon(session.node.id);
  }

  #dialSoon(id: NodeId): void {
    const link = this.#links.get(id);
    if (link === undefined || this.#stopped || link.timer !== undefined || link.session !== undefined) return;
    const { random, reconnectMs, context } = this.#input;
    const waitMs = reconnectMs(link.attempt, random.fraction());
    link.attempt += 1;
    link.timer = context.clock.after(waitMs, () => {
      link.timer = undefined;
      void this.#dial(link);
    });
  }

  async #dial(link: Link): Promise<void> {
    if (link.dialing || link.session !== undefined || this.#stopped) return;
    link.dialing = true;
    try {
      const stream = await this.#input.dialer.control(link.node);
      await this.#adopt(link, stream);
    } catch (error) {
      link.message = reasonOf(error);
      link.needsUpgrade = error instanceof DavitError && error.code === "not_supported";
      this.#input.context.log.debug("not connected", { node: link.node.name, reason: link.message });
    } finally {
      link.dialing = false;
    }
    if (this.#links.get(link.node.id) === link) this.#dialSoon(link.node.id);
  }

  /** Opens a session on a stream. It replaces an older session of the node, which the agent closes too. */
  async #adopt(link: Link, stream: ControlStream): Promise<void> {
    const session = await NodeSession.open(link.node, stream, this.#context);
    if (this.#stopped || this.#links.get(link.node.id) !== link) return session.close("no longer wanted");
    const pauseReason = this.#input.pauseReason();
    if (pauseReason !== undefined) {
      session.close(pauseReason);
      throw new DavitError("unavailable", pauseReason);
    }
    const older = link.session;
    link.session = session;
    link.message = "";
    link.attempt = 0;
    older?.close("replaced by a newer connection");
    this.#input.onContact(link.node.id);
    // Send the routes first, because a container may start only after the routes that include it are applied.
    session.sendRoutes();
    session.sendWork();
  }
}

/** Indexes tasks by node, to find the nodes whose assignments a commit affects. */
export class WorkIndex {
  readonly #nodeOfTask = new Map<string, NodeId>();
  readonly #tasksOfNode = new Map<NodeId, Set<string>>();

  constructor(state: State) {
    for (const task of state.task.values()) if (task.nodeId !== undefined) this.#place(task.id, task.nodeId);
  }

  tasksOf(id: NodeId): ReadonlySet<string> {
    return this.#tasksOfNode.get(id) ?? new Set();
  }

  /** Updates the index with committed changes, and returns the nodes whose assignments may have changed. */
  follow(changes: readonly Change[], state: State): ReadonlySet<NodeId> {
    const touched = new Set<NodeId>();
    for (const change of changes) {
      switch (change.kind) {
        case "task":
          this.#followTask(change, touched);
          break;
        case "node":
          touched.add(asId(change.op === "put" ? change.record.id : change.id));
          break;
        case "volumePin":
          if (change.op === "put") for (const id of change.record.nodeIds) touched.add(id);
          break;
        case "registryLogin":
        case "issuerKey":
          for (const id of state.node.keys()) touched.add(asId(id));
          break;
        default:
      }
    }
    return touched;
  }

  #followTask(change: Extract<Change, { kind: "task" }>, touched: Set<NodeId>): void {
    const id = change.op === "put" ? change.record.id : change.id;
    const before = this.#nodeOfTask.get(id);
    const after = change.op === "put" ? change.record.nodeId : undefined;
    if (before !== undefined) touched.add(before);
    if (after !== undefined) touched.add(after);
    if (before === after) return;
    if (before !== undefined) this.#tasksOfNode.get(before)?.delete(id);
    this.#nodeOfTask.delete(id);
    if (after !== undefined) this.#place(id, after);
  }

  #place(taskId: string, nodeId: NodeId): void {
    this.#nodeOfTask.set(taskId, nodeId);
    const tasks = this.#tasksOfNode.get(nodeId) ?? new Set<string>();
    this.#tasksOfNode.set(nodeId, tasks.add(taskId));
  }
}

// Keeps one session with each node of the state. It reconnects with growing waits, tries to reach a node through another one when its lease is about
// to end, and sends work after commits that changed it.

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

/** The wait before the next try. Attempt 0 is the first after a loss. `fraction` (0 to 1) spreads the tries of different nodes. */
export type ReconnectPolicy = (attempt: number, fraction: number) => number;

/** Through how many other nodes a silent node is tried at the same time. */
const MAX_INDIRECT_PROBES = 2;

type Link = {
  node: Node;
  session: NodeSession | undefined;
  /** The result of the last try. Users see it while the node is not connected. */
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
  /** Why no session may stay open now; undefined if they may. */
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
        // before the first heartbeat, so that the node does not become ready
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

  /** Adds and removes connections to match the nodes of the state. Call it at the start and after commits that changed nodes. */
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

  /** Tries all nodes without a session now. */
  retryAll(): void {
    for (const link of this.#links.values()) if (link.session === undefined) this.#retryNow(link);
  }

  /** Why assignments of a connected node are not sent. */
  workProblemsOf(id: NodeId): readonly string[] {
    return this.#links.get(id)?.session?.workProblems ?? [];
  }

  /** The message to show for a node that is not connected. */
  messageOf(id: NodeId): string {
    const link = this.#links.get(id);
    if (link === undefined) return "not connected yet";
    return link.session === undefined ? link.message : "";
  }

  /** Whether the last try failed because the versions of agent and coordinator do not work together. */
  needsUpgrade(id: NodeId): boolean {
    const link = this.#links.get(id);
    return link?.session === undefined && link?.needsUpgrade === true;
  }

  isOpen(id: NodeId): boolean {
    return this.#links.get(id)?.session !== undefined;
  }

  /** Sends changed work to these nodes. */
  pushWork(touched: ReadonlySet<NodeId>): void {
    for (const id of touched) this.#links.get(id)?.session?.sendWork();
  }

  /** Tells a node whose host is shutting down how many of its tasks are still moving. */
  tellMoving(id: NodeId, tasks: number): void {
    this.#links.get(id)?.session?.sendMoving(tasks);
  }

  /** Sends changed routes to all nodes. */
  pushRoutes(): void {
    this.#routes.add([...this.#links.values()].flatMap(({ session }) => session ?? []));
  }

  /** For how many milliseconds a connected node has had routes that it has not applied. */
  routesBehindMs(id: NodeId): number {
    return this.#links.get(id)?.session?.routesBehindMs ?? 0;
  }

  /** Tries to reach a silent node through connected ones. True if it has a session afterwards. */
  async probeThrough(id: NodeId): Promise<boolean> {
    const link = this.#links.get(id);
    if (link === undefined) return false;
    // the direct connection may work again by now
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

  /** Closes all sessions. They are opened again immediately. */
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

  /** Call it when a session has ended. It schedules the next try. */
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
    // before the work, because no container may start before the routes that contain it are applied
    session.sendRoutes();
    session.sendWork();
  }
}

/** Finds the nodes whose work is affected by committed changes. */
export class WorkIndex {
  readonly #nodeOfTask = new Map<string, NodeId>();
  readonly #tasksOfNode = new Map<NodeId, Set<string>>();

  constructor(state: State) {
    for (const task of state.task.values()) if (task.nodeId !== undefined) this.#place(task.id, task.nodeId);
  }

  tasksOf(id: NodeId): ReadonlySet<string> {
    return this.#tasksOfNode.get(id) ?? new Set();
  }

  /** Takes committed changes, and returns the nodes to send work to. */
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

// Runs one session with one agent: the handshake (challenge, open, welcome), heartbeats and lease renewals, and the
// sending of assignments and routes. The agent's reports are passed to `events`.

import { DavitError, type ErrorCode, reasonOf } from "../../core/model/errors.ts";
import type { NodeId, TaskId } from "../../core/model/ids.ts";
import { type EpochChain, LEASE_MS } from "../../core/model/lease.ts";
import type { Node, TaskStatus } from "../../core/model/records.ts";
import type { Work } from "../../core/model/work.ts";
import type { NodeProgress } from "../../core/model/world.ts";
import {
  type AgentFrame,
  type Called,
  type Challenge,
  CONFIG_PART_CHARS,
  type MeasuredFrame,
  type Observe,
  type Refuse,
  OPENING_VERSION,
  type WantConfig,
  type Welcome,
} from "../../core/protocol/frames.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { ControlStream } from "../../ports/node-session.ts";
import { type RoutesChanges, type RoutesNow, RoutesSender } from "../documents/routes-sender.ts";
import { WorkSender } from "../documents/work-sender.ts";

/** Timeout for the handshake. An agent that takes longer is hung, and a retry is cheap. */
export const OPENING_TIMEOUT_MS = 5_000;

/** The callbacks through which a session reports to its owner. */
export interface SessionEvents {
  heartbeat(id: NodeId): void;
  /**
   * Called when the node has connected. No further event for this node follows until the promise resolves. If it
   * rejects, the handshake fails.
   */
  welcomed(id: NodeId, welcome: Pick<Welcome, "node" | "tasks">): Promise<void>;
  observed(id: NodeId, frame: Observe): void;
  facts(id: NodeId, facts: Welcome["node"]): void;
  measured(id: NodeId, frame: MeasuredFrame): void;
  called(id: NodeId, frame: Called): void;
  progress(id: NodeId, progress: Partial<NodeProgress>): void;
  /** Called when the node's host starts or stops shutting down. */
  leaving(id: NodeId, isLeaving: boolean): void;
  closed(session: NodeSession, reason: string): void;
  /** Called when the agent refuses this coordinator because it follows a different epoch chain. */
  forked(id: NodeId, message: string): void;
}

/** Creates and checks the two tokens of a handshake. */
export interface SessionTrust {
  /**
   * Creates the coordinator's token for one node. It contains the agent's challenge and is signed with the newest key
   * that the agent trusts.
   */
  openToken(node: Node, challenge: string, knownKeys: readonly string[] | undefined): Promise<string>;
  /** Rejects with `unauthenticated` unless the node's key signed this challenge. */
  checkWelcome(node: Node, token: string, challenge: string): Promise<void>;
  /** Returns the public keys (JWK texts) that agents must trust from now on. */
  issuerKeys(): readonly string[];
}

export type SessionContext = {
  readonly clock: Clock;
  readonly log: Log;
  readonly trust: SessionTrust;
  readonly chain: EpochChain;
  readonly events: SessionEvents;
  /** Returns a new random nonce for the agent to sign. */
  readonly newNonce: () => string;
  /** Returns a config's content as Base64, if the node's assignments need it. */
  readonly configOf: (id: NodeId, config: string) => string | undefined;
  /** Returns the node's current assignments and their revision. */
  readonly sections: (id: NodeId) => { readonly revision: number; readonly sections: Work["sections"] };
  /** Returns the last reported status of a task. */
  readonly statusOf: (taskId: TaskId) => TaskStatus | undefined;
  /** Returns the current routes, which are the same for every node. */
  readonly routes: () => RoutesNow;
  readonly routesChanges: RoutesChanges;
  /** Called when the agent has received the last routes update. The owner should then call `sendRoutes` soon. */
  readonly isFreeForRoutes: (session: NodeSession) => void;
};

export class NodeSession {
  readonly node: Node;
  readonly #stream: ControlStream;
  readonly #context: SessionContext;
  #work: WorkSender | undefined;
  #routes: RoutesSender | undefined;
  #closed: string | undefined;

  private constructor(node: Node, stream: ControlStream, context: SessionContext) {
    this.node = node;
    this.#stream = stream;
    this.#context = context;
  }

  /** Opens a session on a new stream. Closes the stream if the handshake fails. */
  static async open(node: Node, stream: ControlStream, context: SessionContext): Promise<NodeSession> {
    const session = new NodeSession(node, stream, context);
    const inbox = new Inbox(stream, context.clock);
    try {
      const challenge = await inbox.next("challenge");
      await session.#answer(challenge);
      const welcome = await inbox.next("welcome");
      session.#begin(welcome);
      await session.#checkWelcome(welcome);
    } catch (error) {
      inbox.end();
      stream.close(reasonOf(error));
      if (error instanceof DavitError && error.code === "forked_history") context.events.forked(node.id, error.message);
      throw error;
    }
    inbox.handOver(
      (frame) => session.#receive(frame),
      (reason) => session.#end(reason),
    );
    if (session.#closed !== undefined) throw new DavitError("unavailable", `cannot connect: ${session.#closed}`);
    return session;
  }

  #nonce = "";

  async #answer(challenge: Challenge): Promise<void> {
    if (challenge.protocol !== OPENING_VERSION) throw otherOpening(this.node, challenge);
    if (challenge.nodeId !== this.node.id) {
      throw new DavitError(
        "unauthenticated",
        `cannot connect to ${this.node.name}: the agent at its address is node ${challenge.nodeId}`,
        {
          wayOut: `run davit node rm --force ${this.node.name}, then add the host again`,
        },
      );
    }
    const { chain, trust, newNonce } = this.#context;
    this.#nonce = newNonce();
    const token = await trust.openToken(this.node, challenge.nonce, challenge.knownKeys);
    this.#stream.send({
      type: "open",
      protocol: OPENING_VERSION,
      token,
      chain,
      nonce: this.#nonce,
      issuerKeys: trust.issuerKeys(),
    });
  }

  #begin(welcome: Welcome): void {
    const { chain, clock, log, sections, statusOf, routes, routesChanges, isFreeForRoutes, events } = this.#context;
    const epoch = chain.at(-1)?.epoch ?? 0;
    this.#work = new WorkSender(
      {
        epoch,
        log: log.with({ node: this.node.name }),
        now: () => sections(this.node.id),
        statusOf,
        isStreamFull: () => this.#stream.isFull === true,
        send: (frame) => this.#stream.send(frame),
      },
      welcome,
    );
    this.#routes = new RoutesSender(
      {
        epoch,
        now: routes,
        changes: routesChanges,
        isFree: () => isFreeForRoutes(this),
        bootMs: () => clock.bootMs(),
        send: (frame) => this.#stream.send(frame),
        applied: (routesApplied) => events.progress(this.node.id, { routesApplied }),
      },
      welcome.routes,
    );
  }

  async #checkWelcome(welcome: Welcome): Promise<void> {
    const { events, trust } = this.#context;
    await trust.checkWelcome(this.node, welcome.token, this.#nonce);
    events.leaving(this.node.id, false);
    await events.welcomed(this.node.id, welcome);
  }

  #receive(frame: AgentFrame): void {
    const { events } = this.#context;
    const { id } = this.node;
    switch (frame.type) {
      case "beat":
        return this.#grant(frame.seq);
      case "observe":
        return events.observed(id, frame);
      case "node":
        return events.facts(id, frame.node);
      case "measured":
        return events.measured(id, frame);
      case "called":
        return events.called(id, frame);
      case "leaving":
        return events.leaving(id, true);
      case "applied":
        events.progress(id, { workApplied: frame.applied.generation });
        this.#work?.confirm(frame.received);
        return frame.routes === undefined ? undefined : this.#routes?.progress(frame.routes);
      case "moreRoutes":
        return this.#routes?.more();
      case "resync":
        return (frame.of === "routes" ? this.#routes : this.#work)?.resync();
      case "wantConfig":
        return this.#sendConfigPart(frame);
      case "refuse":
        return this.close(`the agent refused the connection: ${frame.message}`);
      case "challenge":
      case "welcome":
        return this.close(`the agent sent ${frame.type} twice`);
      default:
        return this.#context.log.warn("unknown frame ignored", {
          node: this.node.name,
          frame: String((frame as { type: unknown }).type),
        });
    }
  }

  #grant(seq: number): void {
    const { clock, chain, events } = this.#context;
    const newest = chain.at(-1);
    if (newest === undefined) return;
    // The lease starts now, before the renewal is sent.
    events.heartbeat(this.node.id);
    const work = this.#work?.target;
    this.#stream.send({
      type: "grant",
      seq,
      epoch: newest.epoch,
      nonce: newest.nonce,
      leaseMs: LEASE_MS,
      issuerTimeMs: clock.nowMs(),
      ...(work === undefined ? {} : { work }),
    });
  }

  /** Sends a node whose host is shutting down the number of its tasks that are still moving. */
  sendMoving(tasks: number): void {
    if (this.#closed === undefined) this.#stream.send({ type: "moving", tasks });
  }

  /** Sends the assignments that the agent does not have yet. */
  sendWork(): void {
    if (this.#closed === undefined) this.#work?.sendChanges();
  }

  /** Error messages about assignments that cannot be sent to this node. */
  get workProblems(): readonly string[] {
    return this.#work?.problems ?? [];
  }

  /** Sends the routes that the agent does not have yet, unless an update is still in flight. */
  sendRoutes(): void {
    if (this.#closed === undefined) this.#routes?.look();
  }

  /** How long the node has had unapplied routes. */
  get routesBehindMs(): number {
    return this.#routes?.behindMs ?? 0;
  }

  #sendConfigPart({ config, offset }: WantConfig): void {
    const text = this.#context.configOf(this.node.id, config);
    if (text === undefined) return this.#stream.send({ type: "noConfig", config });
    const data = text.slice(offset, offset + CONFIG_PART_CHARS);
    this.#stream.send({ type: "config", config, offset, length: text.length, data });
  }

  /** Closes the session. With `sendBye`, first sends the reason to the agent. */
  close(reason: string, farewell = false): void {
    if (this.#closed !== undefined) return;
    if (farewell) this.#stream.send({ type: "bye", message: reason });
    this.#end(reason);
    this.#stream.close(reason);
  }

  #end(reason: string): void {
    if (this.#closed !== undefined) return;
    this.#closed = reason;
    this.#context.events.closed(this, reason);
  }
}

/** The advice is part of the message, because a node's status has no separate hint. */
function otherOpening({ name }: Node, { protocol, agentVersion }: Challenge): DavitError {
  const advice =
    protocol < OPENING_VERSION
      ? "is too old for this coordinator: run davit upgrade"
      : "is newer than this coordinator and does not work with it: run davit upgrade with the newest davit";
  return new DavitError("not_supported", `cannot connect to ${name}: its agent (version ${agentVersion}) ${advice}`);
}

const REFUSALS = {
  forked_history: "forked_history",
  protocol: "not_supported",
  unauthenticated: "unauthenticated",
  superseded: "unauthenticated",
} as const satisfies Readonly<Record<Refuse["code"], ErrorCode>>;

/** Buffers frames so that the handshake can await them one by one. Afterwards it forwards all frames to the session. */
class Inbox {
  readonly #frames: AgentFrame[] = [];
  #ended: string | undefined;
  #wake: (() => void) | undefined;
  #onFrame: ((frame: AgentFrame) => void) | undefined;
  #onClose: ((reason: string) => void) | undefined;
  readonly #timer;

  constructor(stream: ControlStream, clock: Clock) {
    this.#timer = clock.after(OPENING_TIMEOUT_MS, () =>
      this.#close(`no answer within ${OPENING_TIMEOUT_MS / 1_000} s`),
    );
    stream.onFrame((frame) => {
      if (this.#onFrame !== undefined) return this.#onFrame(frame);
      this.#frames.push(frame);
      this.#wake?.();
    });
    stream.onClose((reason) => this.#close(reason));
  }

  #close(reason: string): void {
    this.#ended ??= reason;
    this.#onClose?.(reason);
    this.#wake?.();
  }

  async next<Type extends "challenge" | "welcome">(type: Type): Promise<Extract<AgentFrame, { type: Type }>> {
    while (this.#frames.length === 0 && this.#ended === undefined)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    const frame = this.#frames.shift();
    if (frame === undefined) throw new DavitError("unavailable", `cannot connect: ${this.#ended ?? "closed"}`);
    if (frame.type === type) return frame as Extract<AgentFrame, { type: Type }>;
    if (frame.type === "refuse")
      throw new DavitError(REFUSALS[frame.code], `the agent refused the connection: ${frame.message}`);
    throw new DavitError("invalid_input", `cannot connect: expected ${type}, got ${frame.type}`);
  }

  end(): void {
    this.#timer.cancel();
  }

  handOver(onFrame: (frame: AgentFrame) => void, onClose: (reason: string) => void): void {
    this.#timer.cancel();
    this.#onClose = onClose;
    this.#onFrame = onFrame;
    for (const frame of this.#frames.splice(0)) onFrame(frame);
    if (this.#ended !== undefined) onClose(this.#ended);
  }
}

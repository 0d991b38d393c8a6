// Implements the agent's side of one session with a coordinator: the challenge and opening, heartbeats and lease
// renewals, incoming assignments and outgoing task statuses. State that outlives a session (lease, epoch, assignments)
// is in SessionShared. A newer session closes the older one.

import { reasonOf } from "../../../src/core/model/errors.ts";
import { type Epoch, HEARTBEAT_INTERVAL_MS } from "../../../src/core/model/lease.ts";
import type { TaskStatus } from "../../../src/core/model/records.ts";
import type { RoutesDelta } from "../../../src/core/model/routes.ts";
import type { WorkDelta } from "../../../src/core/model/work.ts";
import {
  type AskHeld,
  type CoordinatorFrame,
  type Grant,
  type Open,
  OPENING_VERSION,
  type Refuse,
  type RoutesFrame,
} from "../../../src/core/protocol/frames.ts";
import type { Timer } from "../../../src/ports/clock.ts";
import { ConfigFetcher } from "../held/config-fetcher.ts";
import { checkOpening } from "./check-token.ts";
import { HeldText } from "./held-text.ts";
import type { AgentStream, OpenSession, SessionShared } from "./shared.ts";

/** The minimum interval between `observe` frames. The first change is sent immediately, and later ones are batched. */
export const OBSERVE_BATCH_MS = 30;
/** The connection is closed if the coordinator does not open the session within this time. */
export const OPENING_TIMEOUT_MS = 10_000;

export class AgentSession implements OpenSession {
  readonly #stream: AgentStream;
  readonly #shared: SessionShared;
  readonly #nonce: string;
  readonly #configs: ConfigFetcher;
  #epoch: Epoch | undefined;
  #isOpen = false;
  #isClosed = false;
  #work: Promise<void> = Promise.resolve();
  readonly #heldText: HeldText;
  #openingTimer: Timer;
  #heartbeatTimer: Timer | undefined;
  #batchTimer: Timer | undefined;
  /** When the last `observe` frame was sent, in boot time. */
  #flushedAtMs = Number.NEGATIVE_INFINITY;
  readonly #changed = new Map<string, TaskStatus>();
  readonly #gone = new Set<string>();
  /** The parts of a routes delta that have arrived so far. */
  #routesParts: RoutesDelta[] = [];

  constructor(stream: AgentStream, shared: SessionShared) {
    this.#stream = stream;
    this.#shared = shared;
    this.#nonce = shared.newNonce();
    this.#configs = new ConfigFetcher((frame) => stream.send(frame), shared.clock);
    this.#heldText = new HeldText(shared, this.#nonce);
    this.#openingTimer = this.#awaitOpening();
    stream.onFrame((frame) => this.#receive(frame));
    stream.onClose((reason) => this.#end(reason));
    stream.send({
      type: "challenge",
      protocol: OPENING_VERSION,
      agentVersion: shared.agentVersion,
      nodeId: shared.nodeId,
      nonce: this.#nonce,
      knownKeys: shared.issuerKeys.ids,
      tellsHeld: true,
    });
  }

  #awaitOpening(): Timer {
    return this.#shared.clock.after(OPENING_TIMEOUT_MS, () => this.close("no opening in time"));
  }

  /** Reports changed and removed tasks, within OBSERVE_BATCH_MS. */
  observe(statuses: readonly TaskStatus[], gone: readonly string[]): void {
    if (!this.#isOpen || this.#isClosed) return;
    for (const status of statuses) {
      this.#changed.set(status.id, status);
      this.#gone.delete(status.id);
    }
    for (const id of gone) {
      this.#gone.add(id);
      this.#changed.delete(id);
    }
    const sinceMs = this.#shared.clock.bootMs() - this.#flushedAtMs;
    this.#batchTimer ??= this.#shared.clock.after(Math.max(0, OBSERVE_BATCH_MS - sinceMs), () => this.#flush());
  }

  /** Sends a frame. Does nothing unless the session is open. */
  tell(frame: Parameters<OpenSession["tell"]>[0]): void {
    if (this.#isOpen && !this.#isClosed) this.#stream.send(frame);
  }

  /**
   * Fetches the contents of a config that an assigned task mounts. Rejects with a DavitError: `not_found` or
   * `unavailable`.
   */
  fetchConfig(config: string): Promise<Uint8Array> {
    return this.#configs.fetch(config);
  }

  refuse(code: Refuse["code"], message: string): void {
    if (this.#isClosed) return;
    this.#shared.log.warn("coordinator refused", { code, message });
    this.#stream.send({ type: "refuse", code, message });
    this.close(message);
  }

  close(reason: string): void {
    this.#end(reason);
    this.#stream.close(reason);
  }

  #end(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#openingTimer.cancel();
    this.#heartbeatTimer?.cancel();
    this.#batchTimer?.cancel();
    this.#configs.end(reason);
    this.#shared.ended(this, reason);
  }

  /**
   * Lease renewals are handled immediately. Other frames are queued, so that each delta is on disk before the next one
   * is handled.
   */
  #receive(frame: CoordinatorFrame): void {
    if (this.#isClosed) return;
    if (frame.type === "grant") return this.#takeGrant(frame);
    this.#work = this.#work.then(() => this.#take(frame)).catch((error: unknown) => this.close(reasonOf(error)));
  }

  async #take(frame: Exclude<CoordinatorFrame, Grant>): Promise<void> {
    if (this.#isClosed) return;
    switch (frame.type) {
      case "open":
        return this.#open(frame);
      case "askHeld":
        return this.#tellHeld(frame);
      case "work":
        return this.#takeWork(frame.delta);
      case "routes":
        return this.#takeRoutes(frame);
      case "config":
      case "noConfig":
        return this.#configs.take(frame);
      case "moving":
        return this.#shared.moving(frame.tasks);
      case "bye":
        return this.close(`the coordinator closed the connection: ${frame.message}`);
      case "refuse":
        return this.close(`the coordinator refused: ${frame.message}`);
      default:
        this.#shared.log.warn("unknown frame ignored", { frame: String((frame as { readonly type: unknown }).type) });
    }
  }

  /** Sends a part of this node's state report. The coordinator does not need to open the session for this. */
  async #tellHeld({ token, offset }: AskHeld): Promise<void> {
    if (this.#isOpen) return this.refuse("protocol", "the session is open already");
    this.#openingTimer.cancel();
    this.#openingTimer = this.#awaitOpening();
    try {
      const part = await this.#heldText.part(token, offset);
      if (!this.#isClosed) this.#stream.send(part);
    } catch (error) {
      this.refuse("unauthenticated", reasonOf(error));
    }
  }

  async #open(frame: Open): Promise<void> {
    if (this.#isOpen) return this.refuse("protocol", "a session is opened once");
    if (frame.protocol !== OPENING_VERSION) return this.refuse("protocol", otherOpening(frame.protocol));
    const shared = this.#shared;
    let opening: Awaited<ReturnType<typeof checkOpening>>;
    try {
      opening = await checkOpening(shared.verifier, frame.token, shared.nodeId, this.#nonce);
    } catch (error) {
      return this.refuse("unauthenticated", reasonOf(error));
    }
    const obedience = await shared.epochs.obey(opening.epoch, frame.chain);
    if (obedience.kind === "forked") return this.refuse("forked_history", obedience.message);
    await shared.issuerKeys.replace(frame.issuerKeys);
    const token = await shared.signChallenge(frame.nonce);
    const node = await shared.nodeFacts();
    if (this.#isClosed) return;
    // During the awaits above, the epoch of a newer coordinator start may have been accepted.
    if (shared.epochs.newest?.nonce !== opening.epoch.nonce)
      return this.refuse("superseded", "a later start of the coordinator took its place");
    shared.issuerTime.learn(opening.issuedAtMs);
    this.#epoch = opening.epoch;
    this.#openingTimer.cancel();
    this.#isOpen = true;
    shared.opened(this);
    const { held, routes } = shared;
    this.#stream.send({
      type: "welcome",
      token,
      ...(held.position === undefined ? {} : { held: held.position }),
      heldHashes: held.hashes,
      ...(routes.position === undefined ? {} : { routes: { held: routes.position, hashes: routes.hashes } }),
      node,
      tasks: shared.statuses(),
    });
    if (shared.isLeaving) this.#stream.send({ type: "leaving" });
    this.observe([], shared.goneTasks());
    shared.sendProgress();
    this.#heartbeat();
  }

  #heartbeat(): void {
    if (this.#isClosed) return;
    const seq = this.#shared.lease.heartbeat();
    this.#stream.send({ type: "beat", seq });
    this.#heartbeatTimer = this.#shared.clock.after(HEARTBEAT_INTERVAL_MS, () => this.#heartbeat());
  }

  #takeGrant(grant: Grant): void {
    const epoch = this.#epoch;
    if (!this.#isOpen || epoch === undefined || grant.epoch !== epoch.epoch || grant.nonce !== epoch.nonce) return;
    this.#shared.issuerTime.learn(grant.issuerTimeMs);
    this.#shared.lease.granted(grant.seq, grant.leaseMs, grant.work, this.#shared.held.position);
  }

  async #takeWork(delta: WorkDelta): Promise<void> {
    if (!this.#isOpen) return this.refuse("protocol", "work before the opening");
    const receipt = await this.#shared.held.receive(delta);
    switch (receipt.kind) {
      case "kept":
        return this.#shared.workReceived(receipt.changed);
      case "stale":
        return this.#shared.log.warn("stale work ignored", { epoch: delta.epoch, generation: delta.generation });
      case "resync":
        if (!this.#isClosed) this.#stream.send({ type: "resync" });
    }
  }

  async #takeRoutes({ delta, more }: RoutesFrame): Promise<void> {
    if (!this.#isOpen) return this.refuse("protocol", "routes before the opening");
    this.#routesParts.push(delta);
    if (more === true) return this.#stream.send({ type: "moreRoutes" });
    const parts = this.#routesParts;
    this.#routesParts = [];
    const put = Object.assign({}, ...parts.map((part) => part.put)) as RoutesDelta["put"];
    const receipt = await this.#shared.routes.receive({ ...delta, put, drop: parts.flatMap((part) => part.drop) });
    switch (receipt.kind) {
      case "kept":
        return this.#shared.routesReceived();
      case "stale":
        return this.#shared.log.warn("stale routes ignored", { epoch: delta.epoch, generation: delta.generation });
      case "resync":
        if (!this.#isClosed) this.#stream.send({ type: "resync", of: "routes" });
    }
  }

  #flush(): void {
    this.#batchTimer = undefined;
    this.#flushedAtMs = this.#shared.clock.bootMs();
    if (this.#changed.size === 0 && this.#gone.size === 0) return;
    this.#stream.send({ type: "observe", tasks: [...this.#changed.values()], gone: [...this.#gone] });
    this.#changed.clear();
    this.#gone.clear();
  }
}

/** Returns the error for a protocol version mismatch. The coordinator shows it as the node's message. */
function otherOpening(protocol: number): string {
  return protocol < OPENING_VERSION
    ? "this coordinator is too old for the node's agent: run davit upgrade with the newest davit"
    : "the node's agent is too old for this coordinator: run davit upgrade";
}

// Sends this node's ready tasks to the other agents. It keeps one stream to each peer and reconnects when it closes or
// stops responding. The full list is sent immediately on a change, and also at every interval.

import { reasonOf } from "../../../src/core/model/errors.ts";
import type { NodeId } from "../../../src/core/model/ids.ts";
import type { MeshNode } from "../../../src/core/model/routes.ts";
import { textIn } from "../../../src/core/protocol/peer-frames.ts";
import type { Clock, Timer } from "../../../src/ports/clock.ts";
import type { Log } from "../../../src/ports/log.ts";
import type { PeerStream } from "../../../src/ports/peer-links.ts";

const FIRST_REDIAL_MS = 200;
const LAST_REDIAL_MS = 2_000;
/** The minimum time between reports, so that a burst of changes causes only a few. */
const CHANGES_MS = 50;
/** A stream counts as dead after this many intervals without a response. */
const DEAF_INTERVALS = 6;

export type SpeakingContext = {
  readonly clock: Clock;
  readonly log: Log;
  /** The time between two periodic reports. */
  readonly intervalMs: number;
  /** Returns a random number between 0 and 1, for jitter. */
  readonly fraction: () => number;
  readonly dial: (address: string) => Promise<PeerStream>;
  /** Returns the signed token that answers a peer's challenge. */
  readonly sign: (to: NodeId, challenge: string) => Promise<string>;
  /** Returns the ids of the ready tasks, or undefined while they are unknown. */
  readonly ready: () => readonly string[] | undefined;
};

export class SpeakingToPeers {
  readonly #context: SpeakingContext;
  readonly #lines = new Map<NodeId, { readonly line: Line; readonly address: string }>();
  #lastMs = Number.NEGATIVE_INFINITY;
  #soon: Timer | undefined;

  constructor(context: SpeakingContext) {
    this.#context = context;
  }

  /** Opens and closes connections to match the current peers. */
  retain(peers: readonly MeshNode[]): void {
    const wanted = new Map(peers.map((peer) => [peer.nodeId, peer]));
    for (const [id, { line, address }] of this.#lines) {
      if (wanted.get(id)?.meshAddress === address) continue;
      line.stop();
      this.#lines.delete(id);
    }
    for (const peer of peers) {
      if (this.#lines.has(peer.nodeId)) continue;
      const line = new Line(this.#context, peer);
      this.#lines.set(peer.nodeId, { line, address: peer.meshAddress });
      line.open();
    }
  }

  /** Call this when the set of ready tasks may have changed. */
  changed(): void {
    if (this.#soon !== undefined) return;
    const waitMs = this.#lastMs + CHANGES_MS - this.#context.clock.bootMs();
    if (waitMs <= 0) return this.speak();
    this.#soon = this.#context.clock.after(waitMs, () => {
      this.#soon = undefined;
      this.speak();
    });
  }

  /** Whether every connected peer has acknowledged the last report. */
  get isHeard(): boolean {
    return this.#soon === undefined && [...this.#lines.values()].every(({ line }) => line.isHeard);
  }

  stop(): void {
    this.#soon?.cancel();
    for (const { line } of this.#lines.values()) line.stop();
    this.#lines.clear();
  }

  /** Sends the report to every peer. Call it at every interval. */
  speak(): void {
    this.#lastMs = this.#context.clock.bootMs();
    for (const { line } of this.#lines.values()) line.speak();
  }
}

/** The connection to one peer, across reconnects. */
class Line {
  readonly #context: SpeakingContext;
  readonly #peer: MeshNode;
  #stream: PeerStream | undefined;
  #isProved = false;
  #isStopped = false;
  #heardMs = 0;
  /** The number of reports that the peer has not acknowledged yet. */
  #unheard = 0;
  #redialMs = FIRST_REDIAL_MS;
  #redial: Timer | undefined;

  constructor(context: SpeakingContext, peer: MeshNode) {
    this.#context = context;
    this.#peer = peer;
  }

  open(): void {
    const { dial, clock } = this.#context;
    dial(this.#peer.meshAddress).then(
      (stream) => {
        if (this.#isStopped) return stream.close("the agent stops");
        this.#stream = stream;
        this.#isProved = false;
        this.#unheard = 0;
        this.#heardMs = clock.bootMs();
        stream.onClose((reason) => this.#ended(stream, reason));
        stream.onFrame((frame) => this.#take(stream, frame));
      },
      (error: unknown) => this.#openLater(reasonOf(error)),
    );
  }

  speak(): void {
    const { ready, clock, intervalMs } = this.#context;
    const stream = this.#stream;
    if (stream === undefined) return;
    if (clock.bootMs() - this.#heardMs > intervalMs * DEAF_INTERVALS) return stream.close("the peer does not answer");
    const tasks = this.#isProved ? ready() : undefined;
    if (tasks === undefined) return;
    this.#unheard += 1;
    stream.send({ type: "ready", tasks });
  }

  /** Also true while there is no stream to the peer. */
  get isHeard(): boolean {
    return this.#stream === undefined || this.#unheard === 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#redial?.cancel();
    this.#stream?.close("the agent stops");
  }

  #take(stream: PeerStream, frame: { readonly type: string }): void {
    if (this.#stream !== stream) return;
    this.#heardMs = this.#context.clock.bootMs();
    if (frame.type === "heard") {
      this.#redialMs = FIRST_REDIAL_MS;
      if (this.#isProved) {
        this.#unheard -= 1;
        return;
      }
      this.#isProved = true;
      return this.speak();
    }
    const nonce = frame.type === "challenge" ? textIn(frame, "nonce") : undefined;
    if (nonce === undefined) return stream.close("the peer uses another protocol");
    this.#context
      .sign(this.#peer.nodeId, nonce)
      .then((token) => {
        if (this.#stream === stream) stream.send({ type: "speak", token });
      })
      .catch((error: unknown) => stream.close(reasonOf(error)));
  }

  #ended(stream: PeerStream, reason: string): void {
    if (this.#stream !== stream) return;
    this.#stream = undefined;
    this.#openLater(reason);
  }

  #openLater(reason: string): void {
    if (this.#isStopped) return;
    const { log, clock, fraction } = this.#context;
    log.debug("no stream to a peer", { peer: this.#peer.name, reason });
    this.#redial = clock.after(this.#redialMs * (0.5 + fraction() / 2), () => this.open());
    this.#redialMs = Math.min(this.#redialMs * 2, LAST_REDIAL_MS);
  }
}

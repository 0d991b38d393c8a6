// Sends the list of this node's ready tasks to the other agents (peers). Keeps one stream to each peer, and reconnects
// when the stream closes or stops responding. The full list (a report) is sent immediately on a change. In
// between, short heartbeats go to the peers that ask for them, and to older agents. In the protocol, a "speak" frame
// authenticates this node, "same" is a heartbeat, and "heard" is the peer's acknowledgement.

import { backoffMs } from "#core/base/backoff.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { MeshNode } from "#core/model/network/routes.ts";
import {
  type DataVersion,
  type PeerDataAnswer,
  type PeerHeartbeat,
  readDataVersions,
  readFlag,
  readTextField,
} from "#core/protocol/peer-frames.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { PeerStream } from "#ports/peer-links.ts";
import { HEARTBEAT_INTERVALS } from "./peer-health.ts";
import { peersToTest } from "./watch-plan.ts";

const FIRST_RECONNECT_MS = 200;
const MAX_RECONNECT_MS = 2_000;
/** The minimum time between reports, so that a burst of changes causes only a few reports. */
const MIN_REPORT_INTERVAL_MS = 50;
/** A stream counts as dead after this many times `intervalMs` without a response. */
const TIMEOUT_INTERVALS = 6;
/** A peer counts as unreachable when all new connections to it have failed for this long. */
const UNREACHABLE_AFTER_MS = 5_000;
/**
 * How often the link to each peer is tested with a new connection. A newly enabled firewall does not affect the established stream,
 * so only a new connection reveals the firewall. On an idle node it also reveals a broken link to a quiet peer.
 */
export const TEST_CONNECTION_INTERVAL_MS = { withTraffic: 10_000, idle: 30_000 } as const;
/**
 * A connection in either direction tests a link, so one of two idle nodes is enough. That node opens its connection
 * this much earlier than the other one would.
 */
const TESTER_LEAD_MS = 2_000;
/** The longest time for which a peer's connections replace this node's own test connection. */
const MAX_TEST_PAUSE_MS = 300_000;
const TEST_ANSWER_TIMEOUT_MS = 1_000;

export type HealthPublisherContext = {
  readonly clock: Clock;
  readonly log: Log;
  /** The time between two periodic reports to a peer that accepts no heartbeats. */
  readonly intervalMs: number;
  /** Returns a random number between 0 and 1, for jitter. */
  readonly randomFraction: () => number;
  readonly dial: (address: string) => Promise<PeerStream>;
  /** Returns the signed token that answers a peer's challenge. */
  readonly sign: (to: NodeId, challenge: string) => Promise<string>;
  /** Returns the ids of the ready tasks, or undefined while they are unknown. */
  readonly readyTaskIds: () => ReadonlySet<string> | undefined;
  /** Tells whether this node knows of newer data than a peer has. */
  readonly answerAboutData: (volumes: readonly DataVersion[]) => Promise<PeerDataAnswer>;
  /** Whether the peer's own report is valid, so that nothing suggests a fault between the two nodes. */
  readonly isLive: (peer: NodeId) => boolean;
  /** Whether this node is exchanging traffic with other nodes. */
  readonly hasTraffic: () => boolean;
};

export class HealthPublisher {
  readonly #context: HealthPublisherContext;
  readonly #connections = new Map<NodeId, { readonly connection: PeerConnection; readonly address: string }>();
  #publishedAtMs = Number.NEGATIVE_INFINITY;
  #throttleTimer: Timer | undefined;
  #announcedPeer: NodeId | undefined;

  constructor(context: HealthPublisherContext) {
    this.#context = context;
  }

  /** Opens and closes connections to match the current peers. */
  setPeers(peers: readonly MeshNode[]): void {
    const peersById = new Map(peers.map((peer) => [peer.nodeId, peer]));
    for (const [id, { connection, address }] of this.#connections) {
      if (peersById.get(id)?.meshAddress === address) continue;
      connection.stop();
      this.#connections.delete(id);
    }
    for (const peer of peers) {
      if (this.#connections.has(peer.nodeId)) continue;
      const connection = new PeerConnection(this.#context, peer);
      this.#connections.set(peer.nodeId, { connection, address: peer.meshAddress });
      connection.announce(this.#announcedPeer);
      connection.open();
    }
  }

  /** Tells all peers which node this one watches for them. */
  announce(peer: NodeId | undefined): void {
    if (peer === this.#announcedPeer) return;
    this.#announcedPeer = peer;
    for (const { connection } of this.#connections.values()) connection.announce(peer);
  }

  /** Sends a peer a heartbeat. If the peer has lost its end of the stream, as after a reboot, it resets the stream. */
  testStream(peer: NodeId): void {
    this.#connections.get(peer)?.connection.sendHeartbeat();
  }

  /** Records that a peer has opened a connection to this node, so the link between them works. */
  recordIncomingConnection(peer: NodeId): void {
    this.#connections.get(peer)?.connection.recordIncomingConnection();
  }

  /** Whether the last attempt to connect to a peer has failed. */
  isDialFailing(peer: NodeId): boolean {
    return this.#connections.get(peer)?.connection.isDialFailing === true;
  }

  /** Call this when the set of ready tasks may have changed. */
  readinessChanged(): void {
    if (this.#throttleTimer !== undefined) return;
    const waitMs = this.#publishedAtMs + MIN_REPORT_INTERVAL_MS - this.#context.clock.bootMs();
    if (waitMs <= 0) return this.#publish();
    this.#throttleTimer = this.#context.clock.after(waitMs, () => {
      this.#throttleTimer = undefined;
      this.#publish();
    });
  }

  /** The peers that accept no new connections, sorted by ID. */
  get unreachablePeers(): readonly NodeId[] {
    return [...this.#connections].flatMap(([id, { connection }]) => (connection.isUnreachable ? [id] : [])).sort();
  }

  /** Whether every connected peer has acknowledged the last report. */
  get isAcknowledged(): boolean {
    return (
      this.#throttleTimer === undefined &&
      [...this.#connections.values()].every(({ connection }) => connection.isAcknowledged)
    );
  }

  stop(): void {
    this.#throttleTimer?.cancel();
    for (const { connection } of this.#connections.values()) connection.stop();
    this.#connections.clear();
  }

  /** Sends the heartbeats and reports that are due. Returns the delay until the next call is due. */
  keepAlive(ring: readonly NodeId[]): number {
    const testedPeers = peersToTest(ring.filter((peer) => !this.isDialFailing(peer)));
    for (const [id, { connection }] of this.#connections) {
      connection.isTester = testedPeers.includes(id);
      connection.keepAlive();
    }
    const connections = [...this.#connections.values()].map(({ connection }) => connection);
    const hasOldPeer = connections.some((connection) => !connection.acceptsHeartbeats);
    return this.#context.intervalMs * (hasOldPeer ? 1 : HEARTBEAT_INTERVALS);
  }

  #publish(): void {
    this.#publishedAtMs = this.#context.clock.bootMs();
    for (const { connection } of this.#connections.values()) connection.publish();
  }
}

/** The connection to one peer, across reconnects. */
class PeerConnection {
  readonly #context: HealthPublisherContext;
  readonly #peer: MeshNode;
  #stream: PeerStream | undefined;
  #isAuthenticated = false;
  #isStopped = false;
  #isAnswering = false;
  /** Whether the peer understands heartbeats, as stated in its last `challenge` frame. */
  #acceptsHeartbeats = true;
  #heartbeat: PeerHeartbeat = { type: "same" };
  /** Whether the peer asks for heartbeats when it needs them, as stated in the same frame. */
  #hasHeartbeatsOnRequest = false;
  #areHeartbeatsRequested = false;
  #announcedPeer: NodeId | undefined;
  /** The last time at which the stream was known or assumed to work. */
  #lastResponseMs = 0;
  /** Whether a report was sent over the current stream. */
  #hasReported = false;
  #heartbeatAtMs = 0;
  #dialedAtMs = 0;
  /** When the peer last connected to this node. */
  #acceptedAtMs = 0;
  /** Whether this node tests the link to the peer, even if the peer does too. */
  isTester = true;
  #dialFailingSinceMs: number | undefined;
  #isUnreachable = false;
  /** The number of reports that the peer has not acknowledged yet. */
  #unacknowledgedCount = 0;
  #reconnects = 0;
  #reconnectTimer: Timer | undefined;

  constructor(context: HealthPublisherContext, peer: MeshNode) {
    this.#context = context;
    this.#peer = peer;
  }

  get isUnreachable(): boolean {
    return this.#isUnreachable;
  }

  get isDialFailing(): boolean {
    return this.#dialFailingSinceMs !== undefined;
  }

  get acceptsHeartbeats(): boolean {
    return this.#acceptsHeartbeats;
  }

  async #dial(): Promise<PeerStream> {
    const { dial, clock } = this.#context;
    this.#dialedAtMs = clock.bootMs();
    try {
      const stream = await dial(this.#peer.meshAddress);
      this.#dialFailingSinceMs = undefined;
      this.#isUnreachable = false;
      return stream;
    } catch (error) {
      this.#dialFailingSinceMs ??= clock.bootMs();
      this.#isUnreachable = clock.bootMs() - this.#dialFailingSinceMs >= UNREACHABLE_AFTER_MS;
      throw error;
    }
  }

  recordIncomingConnection(): void {
    this.#acceptedAtMs = this.#context.clock.bootMs();
  }

  /** After a failure the interval is shorter, so that both an outage and the recovery are detected quickly. */
  #nextTestConnectionMs(): number {
    const { withTraffic, idle } = TEST_CONNECTION_INTERVAL_MS;
    if (this.isDialFailing) return this.#dialedAtMs + MAX_RECONNECT_MS;
    if (this.#context.hasTraffic()) return this.#dialedAtMs + withTraffic;
    if (this.isTester) return this.#dialedAtMs + idle - TESTER_LEAD_MS;
    return Math.min(Math.max(this.#dialedAtMs, this.#acceptedAtMs) + idle, this.#dialedAtMs + MAX_TEST_PAUSE_MS);
  }

  #testConnectionWhenDue(): void {
    if (this.#context.clock.bootMs() < this.#nextTestConnectionMs()) return;
    this.#dial().then(
      (stream) => this.#endTestConnection(stream),
      () => undefined,
    );
  }

  /** Waits for the peer's first frame. If the connection were reset earlier, the peer could not tell who opened it. */
  #endTestConnection(stream: PeerStream): void {
    const close = (): void => stream.close("the connection test has ended");
    const timer = this.#context.clock.after(TEST_ANSWER_TIMEOUT_MS, close);
    stream.onClose(() => timer.cancel());
    stream.onFrame(close);
  }

  open(): void {
    const { clock } = this.#context;
    this.#dial().then(
      (stream) => {
        if (this.#isStopped) return stream.close("the agent is stopping");
        this.#stream = stream;
        this.#isAuthenticated = false;
        this.#unacknowledgedCount = 0;
        this.#hasReported = false;
        this.#areHeartbeatsRequested = false;
        this.#lastResponseMs = this.#heartbeatAtMs = clock.bootMs();
        stream.onClose((reason) => this.#handleClose(stream, reason));
        stream.onFrame((frame) => this.#handleFrame(stream, frame));
      },
      (error: unknown) => this.#scheduleReconnect(reasonOf(error)),
    );
  }

  /** Sends a heartbeat if the peer expects one. Sends a full report instead if the stream may have stopped working. */
  keepAlive(): void {
    const { clock, isLive, hasTraffic } = this.#context;
    const isReportCurrent = this.#hasReported && this.#unacknowledgedCount === 0;
    if (this.#stream === undefined || !this.#acceptsHeartbeats || !isReportCurrent || !isLive(this.#peer.nodeId))
      return this.publish();
    this.#lastResponseMs = clock.bootMs();
    this.#testConnectionWhenDue();
    // An occasional heartbeat reveals a quiet stream that only the peer has closed.
    const isQuietForLong =
      clock.bootMs() - this.#heartbeatAtMs >= TEST_CONNECTION_INTERVAL_MS[hasTraffic() ? "withTraffic" : "idle"];
    if (isQuietForLong || this.#areHeartbeatsRequested || !this.#hasHeartbeatsOnRequest) this.sendHeartbeat();
  }

  sendHeartbeat(): void {
    this.#heartbeatAtMs = this.#context.clock.bootMs();
    if (this.#hasReported && this.#acceptsHeartbeats) this.#stream?.send(this.#heartbeat);
  }

  announce(nodeId: NodeId | undefined): void {
    this.#announcedPeer = nodeId;
    if (this.#isAuthenticated && this.#hasHeartbeatsOnRequest)
      this.#stream?.send({ type: "watching", ...(nodeId === undefined ? {} : { nodeId }) });
  }

  publish(): void {
    const { readyTaskIds, clock, intervalMs } = this.#context;
    const stream = this.#stream;
    if (stream === undefined) return;
    if (clock.bootMs() - this.#lastResponseMs > intervalMs * TIMEOUT_INTERVALS)
      return stream.close("the peer does not answer");
    this.#testConnectionWhenDue();
    const tasks = this.#isAuthenticated ? readyTaskIds() : undefined;
    if (tasks === undefined) return;
    this.#unacknowledgedCount += 1;
    this.#hasReported = true;
    stream.send({ type: "ready", tasks: [...tasks] });
  }

  /** Also true while there is no stream to the peer. */
  get isAcknowledged(): boolean {
    return this.#stream === undefined || this.#unacknowledgedCount === 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#reconnectTimer?.cancel();
    this.#stream?.close("the agent is stopping");
  }

  #handleFrame(stream: PeerStream, frame: { readonly type: string }): void {
    if (this.#stream !== stream) return;
    this.#lastResponseMs = this.#context.clock.bootMs();
    if (frame.type === "heard") {
      this.#reconnects = 0;
      if (this.#isAuthenticated) {
        this.#unacknowledgedCount -= 1;
        return;
      }
      this.#isAuthenticated = true;
      if (this.#announcedPeer !== undefined) this.announce(this.#announcedPeer);
      return this.publish();
    }
    if (frame.type === "watch" && this.#isAuthenticated) {
      this.#areHeartbeatsRequested = readFlag(frame, "isOn");
      return this.#areHeartbeatsRequested ? this.sendHeartbeat() : undefined;
    }
    if (frame.type === "dataQuestion" && this.#isAuthenticated) return void this.#answerAboutData(stream, frame);
    const nonce = frame.type === "challenge" ? readTextField(frame, "nonce") : undefined;
    if (nonce === undefined) return stream.close("the peer uses another protocol");
    this.#acceptsHeartbeats = readFlag(frame, "acceptsHeartbeats");
    this.#heartbeat = { type: readFlag(frame, "acceptsShortHeartbeats") ? "" : "same" };
    this.#hasHeartbeatsOnRequest = readFlag(frame, "heartbeatsOnRequest");
    this.#context
      .sign(this.#peer.nodeId, nonce)
      .then((token) => {
        if (this.#stream === stream)
          stream.send({ type: "speak", token, heartbeatsOnRequest: true, answersAboutData: true });
      })
      .catch((error: unknown) => stream.close(reasonOf(error)));
  }

  /** Answers one question at a time. The peer repeats a question that gets no answer. */
  async #answerAboutData(stream: PeerStream, frame: object): Promise<void> {
    if (this.#isAnswering) return;
    this.#isAnswering = true;
    try {
      stream.send(await this.#context.answerAboutData(readDataVersions(frame, "volumes")));
    } catch (error) {
      this.#context.log.debug("cannot answer a peer about data", { peer: this.#peer.name, reason: reasonOf(error) });
    } finally {
      this.#isAnswering = false;
    }
  }

  #handleClose(stream: PeerStream, reason: string): void {
    if (this.#stream !== stream) return;
    this.#stream = undefined;
    this.#scheduleReconnect(reason);
  }

  #scheduleReconnect(reason: string): void {
    if (this.#isStopped) return;
    const { log, clock, randomFraction } = this.#context;
    log.debug("no stream to a peer", { peer: this.#peer.name, reason });
    const delayMs = backoffMs(FIRST_RECONNECT_MS, ++this.#reconnects, MAX_RECONNECT_MS);
    this.#reconnectTimer = clock.after(delayMs * (0.5 + randomFraction() / 2), () => this.open());
  }
}

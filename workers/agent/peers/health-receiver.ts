// Receives task readiness reports from other agents. A peer authenticates with a "speak" frame, which carries a signed
// token. The token and each report are acknowledged with a "heard" frame. A heartbeat ("same") repeats the last report.
// This side asks for heartbeats ("watch"), and a peer says whose heartbeats it receives ("watching").
// Streams, message sizes and rates are limited, so a compromised peer can do little more than send false reports about
// its own tasks, or claim to know of newer data while no coordinator is there.

import { checkClaims } from "#auth/claims.ts";
import { reasonOf } from "#core/base/errors.ts";
import { asId, isId, type NodeId } from "#core/base/ids.ts";
import type { MeshNode } from "#core/model/network/routes.ts";
import {
  type DataVersion,
  PEER_SCOPE,
  type PeerDataAnswer,
  parseReadyTasks,
  readDataVersions,
  readFlag,
  readTextField,
} from "#core/protocol/peer-frames.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { PeerStream } from "#ports/peer-links.ts";
import type { Verifier } from "#ports/signer.ts";

/** Maximum number of streams per peer: one in use, one that replaces it, and two that are half closed. */
const MAX_STREAMS_PER_PEER = 4;
const AUTH_TIMEOUT_MS = 5_000;
/** The maximum number of frames that one stream may carry per second. A davit agent sends about 22 at most. */
const MAX_REPORTS_PER_WINDOW = 60;
const RATE_WINDOW_MS = 1_000;

export type HealthReceiverContext = {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly newNonce: () => string;
  /** Returns a verifier for one public key (a JWK string). */
  readonly verifierOf: (publicJwk: string) => Verifier;
  /** Returns the nodes that may connect. */
  readonly peers: () => readonly MeshNode[];
  /** Called for each report and heartbeat. `mayBeQuiet` is true if the peer sends heartbeats only on request. */
  readonly onReport: (nodeId: NodeId, readyTaskIds: ReadonlySet<string>, mayBeQuiet: boolean) => void;
  /** Called when a peer says which node it watches. `previous` is the node that it named before. */
  readonly onWatching: (previous: NodeId | undefined) => void;
  readonly onDataAnswer: (peer: MeshNode, answer: PeerDataAnswer) => void;
  /** Called for each connection from a peer's address, including test connections. */
  readonly onAccepted: (nodeId: NodeId) => void;
  /** Called when a peer has authenticated a new stream. */
  readonly onConnected: (nodeId: NodeId) => void;
  /** Called when a peer's authenticated stream has closed or was replaced. */
  readonly onDisconnected: (nodeId: NodeId) => void;
};

export class HealthReceiver {
  readonly #context: HealthReceiverContext;
  /** Open streams by source address. */
  readonly #streamsByAddress = new Map<string, Set<PeerStream>>();
  /** The current authenticated stream of each node. */
  readonly #activeStreams = new Map<NodeId, IncomingStream>();
  #watchedPeers: ReadonlySet<NodeId> = new Set();

  constructor(context: HealthReceiverContext) {
    this.#context = context;
  }

  /** Handles a new connection. */
  accept(stream: PeerStream, remoteAddress: string): void {
    const peer = this.#context.peers().find((node) => node.meshAddress === remoteAddress);
    const streams = this.#streamsByAddress.get(remoteAddress) ?? new Set();
    if (peer === undefined || streams.size >= MAX_STREAMS_PER_PEER)
      return stream.close(peer === undefined ? "not a peer" : "too many streams");
    this.#streamsByAddress.set(remoteAddress, streams.add(stream));
    this.#context.onAccepted(peer.nodeId);
    const incoming: IncomingStream = new IncomingStream(this.#context, peer, stream, {
      onAuthenticated: () => this.#activate(peer.nodeId, incoming),
      onClosed: () => {
        streams.delete(stream);
        if (streams.size === 0 && this.#streamsByAddress.get(remoteAddress) === streams)
          this.#streamsByAddress.delete(remoteAddress);
        if (this.#activeStreams.get(peer.nodeId) !== incoming) return;
        this.#activeStreams.delete(peer.nodeId);
        this.#context.onDisconnected(peer.nodeId);
      },
    });
    incoming.start();
  }

  /** Asks these peers for heartbeats, and all others to end theirs. */
  setWatchedPeers(peers: ReadonlySet<NodeId>): void {
    this.#watchedPeers = peers;
    for (const [id, stream] of this.#activeStreams) stream.requestHeartbeats(peers.has(id));
  }

  askAboutData(volumes: readonly DataVersion[]): void {
    for (const stream of this.#activeStreams.values()) stream.askAboutData(volumes);
  }

  /** Returns the node that a peer says it watches. */
  watchedBy(peer: NodeId): NodeId | undefined {
    return this.#activeStreams.get(peer)?.watchedNode;
  }

  /** Closes the streams of nodes that are no longer peers. */
  closeStreamsExcept(peers: ReadonlySet<NodeId>): void {
    for (const [id, stream] of this.#activeStreams) if (!peers.has(id)) stream.close("not a peer any more");
  }

  #activate(nodeId: NodeId, stream: IncomingStream): void {
    this.#activeStreams.get(nodeId)?.close("replaced by a newer stream");
    this.#activeStreams.set(nodeId, stream);
    stream.requestHeartbeats(this.#watchedPeers.has(nodeId));
    this.#context.onConnected(nodeId);
  }
}

/** Authenticates one incoming stream and reads its reports. */
class IncomingStream {
  readonly #context: HealthReceiverContext;
  readonly #peer: MeshNode;
  readonly #stream: PeerStream;
  readonly #events: { readonly onAuthenticated: () => void; readonly onClosed: () => void };
  readonly #nonce: string;
  #state: "unauthenticated" | "authenticating" | "authenticated" | "closed" = "unauthenticated";
  #lastReport: ReadonlySet<string> | undefined;
  #hasHeartbeatsOnRequest = false;
  #areHeartbeatsRequested = false;
  #answersAboutData = false;
  #watchedNode: NodeId | undefined;
  #reportCount = 0;
  #windowStartMs = 0;

  constructor(
    context: HealthReceiverContext,
    peer: MeshNode,
    stream: PeerStream,
    events: { readonly onAuthenticated: () => void; readonly onClosed: () => void },
  ) {
    this.#context = context;
    this.#peer = peer;
    this.#stream = stream;
    this.#events = events;
    this.#nonce = context.newNonce();
  }

  start(): void {
    const timer = this.#context.clock.after(AUTH_TIMEOUT_MS, () => {
      if (this.#state !== "authenticated") this.#disconnect("authentication timed out");
    });
    this.#stream.onClose(() => {
      this.#state = "closed";
      timer.cancel();
      this.#events.onClosed();
    });
    this.#stream.onFrame((frame) => this.#handleFrame(frame));
    this.#stream.send({
      type: "challenge",
      nonce: this.#nonce,
      acceptsHeartbeats: true,
      acceptsShortHeartbeats: true,
      heartbeatsOnRequest: true,
    });
  }

  get watchedNode(): NodeId | undefined {
    return this.#watchedNode;
  }

  /** Does nothing for an older agent, which always sends heartbeats. */
  requestHeartbeats(isOn: boolean): void {
    if (!this.#hasHeartbeatsOnRequest || isOn === this.#areHeartbeatsRequested) return;
    this.#areHeartbeatsRequested = isOn;
    this.#stream.send({ type: "watch", isOn });
  }

  /** Does nothing for an outdated agent, which would close the stream. */
  askAboutData(volumes: readonly DataVersion[]): void {
    if (this.#answersAboutData) this.#stream.send({ type: "dataQuestion", volumes });
  }

  close(reason: string): void {
    this.#stream.close(reason);
  }

  #handleFrame(frame: { readonly type: string }): void {
    if (this.#state === "closed") return;
    if (this.#state === "unauthenticated" && frame.type === "speak") {
      this.#state = "authenticating";
      this.#hasHeartbeatsOnRequest = readFlag(frame, "heartbeatsOnRequest");
      this.#answersAboutData = readFlag(frame, "answersAboutData");
      this.#authenticate(readTextField(frame, "token") ?? "").catch((error: unknown) =>
        this.#disconnect(reasonOf(error)),
      );
      return;
    }
    if (this.#exceedsRateLimit()) return this.#disconnect("too many messages");
    if (this.#state === "authenticated" && frame.type === "watching") return this.#handleWatching(frame);
    if (this.#state === "authenticated" && frame.type === "dataAnswer") return this.#handleDataAnswer(frame);
    const isHeartbeat = frame.type === "same" || frame.type === "";
    const report = this.#state === "authenticated" ? parseReadyTasks(frame) : undefined;
    const tasks = isHeartbeat ? this.#lastReport : report;
    if (tasks === undefined) return this.#disconnect(`unknown message: ${JSON.stringify(frame.type).slice(0, 40)}`);
    this.#lastReport = tasks;
    this.#context.onReport(this.#peer.nodeId, tasks, this.#hasHeartbeatsOnRequest);
    if (!isHeartbeat) this.#stream.send({ type: "heard" });
  }

  #handleDataAnswer(frame: object): void {
    this.#context.onDataAnswer(this.#peer, {
      type: "dataAnswer",
      current: readDataVersions(frame, "current"),
      superseded: readDataVersions(frame, "superseded"),
      hasCoordinator: readFlag(frame, "hasCoordinator"),
    });
  }

  #handleWatching(frame: object): void {
    const previous = this.#watchedNode;
    const id = readTextField(frame, "nodeId") ?? "";
    this.#watchedNode = isId(id) ? asId<"node">(id) : undefined;
    if (this.#watchedNode !== previous) this.#context.onWatching(previous);
  }

  async #authenticate(token: string): Promise<void> {
    const { verifierOf, nodeId } = this.#context;
    const { agentKey, nodeId: peerId } = this.#peer;
    if (agentKey === undefined) throw new Error("the peer's key is not in the routes from the coordinator");
    const claims = await verifierOf(agentKey).verify(token);
    checkClaims(claims, { audience: nodeId, issuer: peerId, scope: PEER_SCOPE, challenge: this.#nonce });
    if (this.#state !== "authenticating") return;
    // The peer may have left the cluster, or rejoined with another key, while its token was being verified.
    const isStillPeer = this.#context.peers().some((node) => node.nodeId === peerId && node.agentKey === agentKey);
    if (!isStillPeer) throw new Error("not a peer any more");
    this.#state = "authenticated";
    this.#stream.send({ type: "heard" });
    this.#events.onAuthenticated();
  }

  #exceedsRateLimit(): boolean {
    const nowMs = this.#context.clock.bootMs();
    if (nowMs - this.#windowStartMs >= RATE_WINDOW_MS) {
      this.#windowStartMs = nowMs;
      this.#reportCount = 0;
    }
    this.#reportCount += 1;
    return this.#reportCount > MAX_REPORTS_PER_WINDOW;
  }

  #disconnect(reason: string): void {
    if (this.#state === "closed") return;
    this.#context.log.warn("disconnected a peer", { peer: this.#peer.name, reason });
    this.#stream.close(reason);
  }
}

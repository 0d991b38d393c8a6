// Receives task readiness reports from other agents. A peer authenticates with a "speak" frame, which carries a signed
// token. The token and each report are acknowledged with a "heard" frame. A heartbeat ("same") repeats the last report.
// Streams, message sizes and rates are limited, so a compromised peer can do little more than send false reports about
// its own tasks.

import { checkClaims } from "../../../src/auth/claims.ts";
import { reasonOf } from "../../../src/core/model/errors.ts";
import type { NodeId } from "../../../src/core/model/ids.ts";
import type { MeshNode } from "../../../src/core/model/routes.ts";
import { PEER_SCOPE, parseReadyTasks, readTextField } from "../../../src/core/protocol/peer-frames.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { Log } from "../../../src/ports/log.ts";
import type { PeerStream } from "../../../src/ports/peer-links.ts";
import type { Verifier } from "../../../src/ports/signer.ts";

/** Maximum number of streams per peer: one in use, one that replaces it, and two that are half closed. */
const MAX_STREAMS_PER_PEER = 4;
const AUTH_TIMEOUT_MS = 5_000;
/** The maximum number of reports that one stream may carry per second. A davit agent sends at most 22. */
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
  readonly onReport: (nodeId: NodeId, readyTaskIds: ReadonlySet<string>) => void;
};

export class HealthReceiver {
  readonly #context: HealthReceiverContext;
  /** Open streams by source address. */
  readonly #streamsByAddress = new Map<string, Set<PeerStream>>();
  /** The current authenticated stream of each node. */
  readonly #activeStreams = new Map<NodeId, PeerStream>();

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
    new IncomingStream(this.#context, peer, stream, {
      onAuthenticated: () => this.#activate(peer.nodeId, stream),
      onClosed: () => {
        streams.delete(stream);
        if (streams.size === 0 && this.#streamsByAddress.get(remoteAddress) === streams)
          this.#streamsByAddress.delete(remoteAddress);
        if (this.#activeStreams.get(peer.nodeId) === stream) this.#activeStreams.delete(peer.nodeId);
      },
    }).start();
  }

  /** Closes the streams of nodes that are no longer peers. */
  closeStreamsExcept(peers: ReadonlySet<NodeId>): void {
    for (const [id, stream] of this.#activeStreams) if (!peers.has(id)) stream.close("not a peer any more");
  }

  #activate(nodeId: NodeId, stream: PeerStream): void {
    const previousStream = this.#activeStreams.get(nodeId);
    this.#activeStreams.set(nodeId, stream);
    if (previousStream !== stream) previousStream?.close("replaced by a newer stream");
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
    this.#stream.send({ type: "challenge", nonce: this.#nonce, acceptsHeartbeats: true });
  }

  #handleFrame(frame: { readonly type: string }): void {
    if (this.#state === "closed") return;
    if (this.#state === "unauthenticated" && frame.type === "speak") {
      this.#state = "authenticating";
      this.#authenticate(readTextField(frame, "token") ?? "").catch((error: unknown) =>
        this.#disconnect(reasonOf(error)),
      );
      return;
    }
    const isHeartbeat = frame.type === "same";
    const report = this.#state === "authenticated" ? parseReadyTasks(frame) : undefined;
    const tasks = isHeartbeat ? this.#lastReport : report;
    if (tasks === undefined) return this.#disconnect(`unknown message: ${JSON.stringify(frame.type).slice(0, 40)}`);
    if (this.#exceedsRateLimit()) return this.#disconnect("too many messages");
    this.#lastReport = tasks;
    this.#context.onReport(this.#peer.nodeId, tasks);
    if (!isHeartbeat) this.#stream.send({ type: "heard" });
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
    this.#events.onAuthenticated();
    this.#stream.send({ type: "heard" });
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

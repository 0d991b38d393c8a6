// Exchanges task readiness directly with the other agents. This supplements the readiness in the coordinator's network
// configuration (the routes). The agent exchanges reports with the other nodes of its site (peers), and asks some of
// them for heartbeats. If those stop (the peer is silent), the agent probes that peer's endpoints (the addresses of its
// tasks). Reports and probes determine each endpoint's state: "in" (ready), "waiting" (not ready) or "out" (draining).
// An endpoint's `standing` field is its state in the routes.

import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { Endpoint, MeshNode, MeshRoutes, EndpointState, Readiness } from "#core/model/network/routes.ts";
import { type DataVersion, PEER_SCOPE } from "#core/protocol/peer-frames.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { PeerLinks } from "#ports/peer-links.ts";
import type { Signer, Verifier } from "#ports/signer.ts";
import { HealthPublisher, type HealthPublisherContext } from "./health-publisher.ts";
import { HealthReceiver, type HealthReceiverContext } from "./health-receiver.ts";
import { MeshTraffic } from "./mesh-traffic.ts";
import { PeerHealth } from "./peer-health.ts";
import { planWatching, ringAfter } from "./watch-plan.ts";

/** How often the endpoints of a silent peer are probed. A peer that accepts no heartbeats needs a report this often. */
export const PEER_INTERVAL_MS = 500;
const ACK_POLL_MS = 50;
/** The limit on concurrent probes. */
const MAX_CONCURRENT_PROBES = 64;
/**
 * The lifetime of an agent's token. The token contains a challenge from the receiving peer, which already proves that
 * the token is fresh. The lifetime is only an extra precaution.
 */
const TOKEN_LIFETIME_SECONDS = 60;

export type PeerDeps = {
  readonly links: PeerLinks;
  /** Returns a verifier for one public key (a JWK string). */
  readonly verifierOf: (publicJwk: string) => Verifier;
  /** Default: PEER_INTERVAL_MS. */
  readonly intervalMs?: number;
};

export type PeersContext = PeerDeps & {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly signer: Signer;
  readonly newNonce: () => string;
  readonly randomFraction: () => number;
  readonly hasCoordinatorLease: () => boolean;
  /** Returns the ids of this node's ready tasks, or undefined while they are unknown. */
  readonly readyTaskIds: () => ReadonlySet<string> | undefined;
  /** Returns the endpoints in the current routes. */
  readonly endpoints: () => readonly Endpoint[];
  readonly answerAboutData: HealthPublisherContext["answerAboutData"];
  readonly onDataAnswer: HealthReceiverContext["onDataAnswer"];
  /** Called when an endpoint's state has changed. */
  readonly onChange: () => void;
};

export class Peers {
  readonly #context: PeersContext;
  readonly #intervalMs: number;
  readonly #health: PeerHealth;
  readonly #receiver: HealthReceiver;
  readonly #publisher: HealthPublisher;
  readonly #traffic = new MeshTraffic();
  #mesh: MeshRoutes | undefined;
  #self: MeshNode | undefined;
  #peers: readonly MeshNode[] = [];
  #ring: readonly NodeId[] = [];
  /** The nodes with an endpoint that is not "out". */
  #servingNodes: ReadonlySet<NodeId> = new Set();
  /** The nodes with an endpoint whose state differed from the routes at the last comparison. */
  #overridingNodes: ReadonlySet<NodeId> = new Set();
  /** The peers that this node watches even if another node does. */
  #requiredPeers: ReadonlySet<NodeId> = new Set();
  #timer: Timer | undefined;
  #probeTimer: Timer | undefined;
  /** The time of the last round of probes, even if it had nothing to probe. */
  #probedAtMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;
  readonly #addressesBeingProbed = new Set<string>();
  /** The IDs of the tasks whose state differed from the routes at the last comparison, joined by commas. */
  #overriddenTasks = "";
  /** Where the next round of probes starts, if there are more endpoints than can be probed at once. */
  #probeOffset = 0;

  constructor(context: PeersContext) {
    const { nodeId, clock, log, verifierOf, newNonce, links, signer, readyTaskIds, randomFraction } = context;
    this.#context = context;
    this.#intervalMs = context.intervalMs ?? PEER_INTERVAL_MS;
    this.#health = new PeerHealth(this.#intervalMs);
    this.#receiver = new HealthReceiver({
      nodeId,
      clock,
      log,
      newNonce,
      verifierOf,
      peers: () => this.#peers,
      onReport: (from, tasks, mayBeQuiet) => {
        if (!this.#health.recordReport(from, tasks, mayBeQuiet, clock.bootMs())) return this.#scheduleProbes();
        this.#notifyIfChanged();
        this.#updateWatching();
      },
      onDataAnswer: context.onDataAnswer,
      onWatching: (previous) => this.#updateWatching(previous),
      onAccepted: (peer) => this.#publisher.recordIncomingConnection(peer),
      onConnected: (peer) => this.#publisher.testStream(peer),
      onDisconnected: (peer) => {
        this.#health.recordStreamEnd(peer, clock.bootMs());
        this.#updateWatching();
      },
    });
    this.#publisher = new HealthPublisher({
      clock,
      log,
      intervalMs: this.#intervalMs,
      randomFraction,
      dial: (address) => links.dial(address),
      sign: (to, challenge) => signer.sign(claimsFor(nodeId, to, challenge, clock.nowMs())),
      readyTaskIds,
      answerAboutData: context.answerAboutData,
      isLive: (peer) => this.#health.hasValidReport(peer, clock.bootMs()),
      hasTraffic: () => this.#traffic.isActive(clock.bootMs()),
    });
  }

  /** Updates the peers after the mesh has been applied. */
  update(mesh: MeshRoutes): void {
    if (this.#isStopped || this.#mesh === mesh) return;
    this.#mesh = mesh;
    const { clock, nodeId: ownId } = this.#context;
    const self = mesh.nodes.find(({ nodeId }) => nodeId === ownId);
    // Links between sites may be slow and metered, so they carry no reports, heartbeats or probes.
    const peers = mesh.nodes.filter((node) => node !== self && node.site === self?.site);
    const ids = new Set(peers.map(({ nodeId }) => nodeId));
    this.#self = self;
    this.#peers = peers;
    this.#ring = ringAfter(ownId, [...ids]);
    this.#health.setPeers(ids, clock.bootMs());
    this.#receiver.closeStreamsExcept(ids);
    this.#publisher.setPeers(peers);
    this.#timer ??= clock.after(0, () => void this.#runInterval());
    this.routesChanged();
  }

  /** Asks the connected peers whether they know of newer data. */
  askAboutData(volumes: readonly DataVersion[]): void {
    this.#receiver.askAboutData(volumes);
  }

  /** Whether each peer with an endpoint that is not "out" has reported at least once. */
  get haveAllServingReported(): boolean {
    return this.#ring.every((peer) => !this.#servingNodes.has(peer) || this.#health.hasReported(peer));
  }

  get unreachablePeers(): readonly NodeId[] {
    return this.#publisher.unreachablePeers;
  }

  /** Call this when the node's set of ready tasks may have changed. */
  readinessChanged(): void {
    this.#publisher.readinessChanged();
    this.#notifyIfChanged();
  }

  /** Resolves when every peer has acknowledged the last change, or after `timeoutMs`. */
  async waitForAcks(timeoutMs: number): Promise<void> {
    const { clock } = this.#context;
    const deadlineMs = clock.bootMs() + timeoutMs;
    while (!this.#publisher.isAcknowledged && clock.bootMs() < deadlineMs) await clock.sleep(ACK_POLL_MS);
  }

  /**
   * Call this when the routes have changed. It records which tasks now have a different state than in the routes, so
   * that later changes can be detected. It does not call `onChange`, because the caller reads the new states anyway.
   */
  routesChanged(): void {
    const endpoints = this.#context.endpoints();
    this.#health.recordRoutes(endpoints, this.#context.clock.bootMs());
    this.#servingNodes = new Set(endpoints.flatMap(({ nodeId, standing }) => (standing === "out" ? [] : [nodeId])));
    this.#compareWithRoutes(endpoints);
    this.#updateWatching();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#probeTimer?.cancel();
    this.#publisher.stop();
    this.#context.links.close();
  }

  /** Returns an endpoint's state, which decides whether it gets new connections from this node. */
  stateOf(endpoint: Endpoint): EndpointState {
    const { clock, hasCoordinatorLease, nodeId, readyTaskIds } = this.#context;
    if (endpoint.nodeId === nodeId) {
      const readyTasks = endpoint.standing === "out" ? undefined : readyTaskIds();
      return readyTasks === undefined ? endpoint.standing : readyTasks.has(endpoint.taskId) ? "in" : "waiting";
    }
    return this.#health.stateOf(endpoint, clock.bootMs(), hasCoordinatorLease());
  }

  /** Judges a task of another node. Until the mesh is up, no node can have answered. */
  readinessOf(endpoint: Endpoint): Readiness {
    return this.#mesh === undefined ? "unheard" : this.#health.readinessOf(endpoint, this.#context.clock.bootMs());
  }

  #compareWithRoutes(endpoints: readonly Endpoint[]): void {
    const overridden = endpoints.filter((endpoint) => this.stateOf(endpoint) !== endpoint.standing);
    this.#overriddenTasks = overridden.map((endpoint) => `${endpoint.taskId} ${this.stateOf(endpoint)}`).join();
    this.#overridingNodes = new Set(overridden.map(({ nodeId }) => nodeId));
  }

  async #runInterval(): Promise<void> {
    const { clock, links, log } = this.#context;
    const self = this.#self;
    // Listening can fail briefly while the node's mesh address is missing.
    const listening =
      self === undefined
        ? Promise.resolve()
        : links.listenAt(self.meshAddress, (stream, from) => this.#receiver.accept(stream, from));
    await listening.catch((error: unknown) => log.warn("cannot listen to peers", { reason: reasonOf(error) }));
    if (this.#isStopped) return;
    this.#traffic.record(links.countOtherPackets(), this.#mesh?.nodes.length ?? 0, clock.bootMs());
    this.#requiredPeers = new Set(this.#ring.filter((peer) => this.#mustWatch(peer)));
    this.#updateWatching();
    const delayMs = this.#publisher.keepAlive(this.#ring);
    // A node without peers stops the timer until it gets some.
    this.#timer = this.#peers.length === 0 ? undefined : clock.after(delayMs, () => void this.#runInterval());
  }

  /**
   * Whether this node needs a serving peer's heartbeats itself: its traffic may go there, its link to the peer may be
   * broken, or the peer's report contradicts the routes.
   */
  #mustWatch(peer: NodeId): boolean {
    if (!this.#servingNodes.has(peer)) return false;
    const hasTraffic = this.#traffic.isActive(this.#context.clock.bootMs());
    return hasTraffic || this.#publisher.isDialFailing(peer) || this.#overridingNodes.has(peer);
  }

  /** `suspect` is a peer that another node has just stopped watching, probably because its heartbeats have stopped. */
  #updateWatching(suspect?: NodeId): void {
    if (this.#isStopped) return;
    const nowMs = this.#context.clock.bootMs();
    const { watchedPeers, announcedPeer } = planWatching({
      ring: this.#ring,
      servingPeers: this.#servingNodes,
      requiredPeers: this.#requiredPeers,
      isSilent: (peer) => nowMs >= this.#health.silentFromMs(peer),
      watchedBy: (peer) => this.#receiver.watchedBy(peer),
    });
    this.#health.setWatchedPeers(watchedPeers, nowMs, suspect);
    this.#receiver.setWatchedPeers(watchedPeers);
    this.#publisher.announce(announcedPeer);
    this.#scheduleProbes();
  }

  /**
   * Schedules a round of probes for the time at which a peer will count as silent. While a peer is silent, a round runs
   * after each interval. Each report postpones the first round, so the timer does not fire in a healthy cluster.
   */
  #scheduleProbes(): void {
    const { clock } = this.#context;
    this.#probeTimer?.cancel();
    const nextRoundMs = this.#probedAtMs + this.#intervalMs;
    const times = this.#ring
      .map((peer) => this.#health.silentFromMs(peer))
      .filter((silentFromMs) => silentFromMs !== Infinity)
      .map((silentFromMs) => (silentFromMs > this.#probedAtMs ? silentFromMs : nextRoundMs));
    const deadlineMs = this.#health.reportDeadlinesMs.find((atMs) => atMs > this.#probedAtMs);
    if (deadlineMs !== undefined) times.push(Math.max(deadlineMs, nextRoundMs));
    // When a silent peer reports again, one more round discards the results of the probes.
    if (this.#addressesBeingProbed.size > 0 || this.#health.hasFailedProbes) times.push(nextRoundMs);
    if (times.length === 0 || this.#isStopped) return;
    this.#probeTimer = clock.after(Math.max(1, Math.ceil(Math.min(...times) - clock.bootMs())), () => {
      this.#probeUnresponsivePeers();
      this.#updateWatching();
    });
  }

  #probeUnresponsivePeers(): void {
    const { clock, endpoints } = this.#context;
    const nowMs = clock.bootMs();
    this.#probedAtMs = nowMs;
    const unresponsivePeers = new Set(this.#ring.filter((peer) => nowMs >= this.#health.silentFromMs(peer)));
    const candidates =
      unresponsivePeers.size === 0
        ? []
        : endpoints().filter((endpoint) => endpoint.standing === "in" && unresponsivePeers.has(endpoint.nodeId));
    this.#health.retainProbes(new Set(candidates.map(({ address }) => address)));
    const startIndex = candidates.length === 0 ? 0 : this.#probeOffset % candidates.length;
    const batch = [...candidates.slice(startIndex), ...candidates.slice(0, startIndex)].slice(
      0,
      MAX_CONCURRENT_PROBES - this.#addressesBeingProbed.size,
    );
    this.#probeOffset = startIndex + batch.length;
    for (const { address } of batch) this.#probe(address);
    // Reports expire, so states can change without any event.
    this.#notifyIfChanged();
  }

  #probe(address: string): void {
    if (this.#addressesBeingProbed.has(address)) return;
    this.#addressesBeingProbed.add(address);
    this.#isReachable(address)
      .then((isReachable) => {
        this.#addressesBeingProbed.delete(address);
        if (this.#health.recordProbe(address, isReachable)) this.#notifyIfChanged();
        return undefined;
      })
      .catch((error: unknown) => this.#context.log.error("cannot probe an endpoint", { reason: reasonOf(error) }));
  }

  #isReachable(address: string): Promise<boolean> {
    return this.#context.links.isReachable(address).catch(() => false);
  }

  #notifyIfChanged(): void {
    if (this.#isStopped) return;
    const previousOverrides = this.#overriddenTasks;
    this.#compareWithRoutes(this.#context.endpoints());
    if (this.#overriddenTasks !== previousOverrides) this.#context.onChange();
  }
}

function claimsFor(self: string, to: NodeId, challenge: string, nowMs: number): Parameters<Signer["sign"]>[0] {
  const iat = Math.floor(nowMs / 1_000);
  return { iss: self, sub: self, aud: to, scope: PEER_SCOPE, iat, exp: iat + TOKEN_LIFETIME_SECONDS, challenge };
}

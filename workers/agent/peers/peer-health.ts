// Decides whether the endpoints (tasks that receive a service's traffic) on other nodes are ready. Each other node
// (peer) reports its ready tasks, and the last report is kept here. If an expected heartbeat is missing (the peer is
// silent), its endpoints are probed, and those results are kept too. Reports and probes can override the readiness in
// the coordinator's network configuration (the routes), but never add an endpoint.
// Does no I/O; times are milliseconds since this node's boot.

import type { NodeId } from "#core/base/ids.ts";
import type { Endpoint, EndpointState, Readiness } from "#core/model/network/routes.ts";

/**
 * A peer sends a heartbeat after this many intervals (`intervalMs` in the constructor). A heartbeat counts as a report.
 */
export const HEARTBEAT_INTERVALS = 2;
/** A peer counts as silent when a heartbeat is this many intervals late. A false alarm only costs some probes. */
const LATE_INTERVALS = 0.5;
/** A silent peer's report stays valid for this many intervals. TCP can resend a lost heartbeat in that time. */
const EXPIRY_INTERVALS = 1;
/**
 * How long a silent peer's last report can keep a task marked as not ready. The limit applies only while the
 * coordinator is connected and can provide newer state.
 */
export const STALE_REPORT_TTL_MS = 10_000;
/** News about a task comes both from its node and through the coordinator. One may be this much later than the other. */
export const MAX_NEWS_DELAY_MS = 3_000;
/** This many failed probes in a row mark an endpoint as unreachable. */
const FAILURE_THRESHOLD = 2;

type PeerState = {
  readyTaskIds: ReadonlySet<string> | undefined;
  /** The last time at which the report was known to be true. Not updated while no heartbeat is expected. */
  confirmedAtMs: number;
  /** Infinity while no heartbeat is expected. */
  silentFromMs: number;
  /** Whether the peer has reported over a stream that is still open, and sends heartbeats only on request. */
  mayBeQuiet: boolean;
  isWatched: boolean;
};

export class PeerHealth {
  readonly #intervalMs: number;
  readonly #peers = new Map<NodeId, PeerState>();
  /** The number of failed probes in a row, by endpoint address. Only endpoints of silent peers are probed. */
  readonly #failures = new Map<string, number>();
  /** The tasks that are "in" according to the routes. */
  #routedTaskIds: ReadonlySet<string> = new Set();
  /** The tasks that the routes called ready before their node did, each with the time by which its node should. */
  readonly #awaitedUntilMs = new Map<string, number>();
  /** When each task was last dropped from its node's report. Only recent entries are kept. */
  readonly #droppedAtMs = new Map<string, number>();

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  /** Sets the current peers and discards the reports of all other nodes. A new peer is expected to report soon. */
  setPeers(ids: ReadonlySet<NodeId>, nowMs: number): void {
    for (const id of this.#peers.keys()) if (!ids.has(id)) this.#peers.delete(id);
    const times = { confirmedAtMs: nowMs, silentFromMs: this.#nextHeartbeatDueMs(nowMs) };
    for (const id of ids)
      if (!this.#peers.has(id))
        this.#peers.set(id, { ...times, readyTaskIds: undefined, mayBeQuiet: false, isWatched: false });
  }

  /** Records a peer's report. Returns true if the report differs from the previous one, or if the peer was silent. */
  recordReport(nodeId: NodeId, readyTaskIds: ReadonlySet<string>, mayBeQuiet: boolean, nowMs: number): boolean {
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) return false;
    const previous = peer.readyTaskIds;
    const isNew = previous !== readyTaskIds && previous?.symmetricDifference(readyTaskIds).size !== 0;
    const wasSilent = nowMs >= peer.silentFromMs;
    if (isNew) {
      for (const id of readyTaskIds) this.#awaitedUntilMs.delete(id);
      for (const id of previous?.difference(readyTaskIds) ?? []) this.#droppedAtMs.set(id, nowMs);
      this.#forgetOldDrops(nowMs);
    }
    peer.readyTaskIds = readyTaskIds;
    peer.confirmedAtMs = nowMs;
    peer.mayBeQuiet = mayBeQuiet;
    peer.silentFromMs = mayBeQuiet && !peer.isWatched ? Infinity : this.#nextHeartbeatDueMs(nowMs);
    return isNew || wasSilent;
  }

  /** Records that a peer's stream has ended. The peer becomes silent unless it soon reports over a new one. */
  recordStreamEnd(nodeId: NodeId, nowMs: number): void {
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) return;
    peer.mayBeQuiet = false;
    expectHeartbeat(peer, this.#nextHeartbeatDueMs(nowMs), nowMs);
  }

  /**
   * Records which peers are asked for heartbeats. A peer answers that request at once. `suspect` is a peer whose
   * heartbeats another node has missed. If it was not watched here, it counts as silent until its answer arrives.
   */
  setWatchedPeers(ids: ReadonlySet<NodeId>, nowMs: number, suspect?: NodeId): void {
    for (const [id, peer] of this.#peers) {
      peer.isWatched = ids.has(id);
      if (peer.isWatched)
        expectHeartbeat(peer, id === suspect ? nowMs : nowMs + LATE_INTERVALS * this.#intervalMs, nowMs);
      else if (peer.mayBeQuiet) peer.silentFromMs = Infinity;
    }
  }

  /**
   * Records new routes. If they newly call a task ready that its node's report lacks, the routes are the newer news,
   * unless the node has only just dropped the task.
   */
  recordRoutes(endpoints: readonly Endpoint[], nowMs: number): void {
    const routed = endpoints.filter(({ standing }) => standing === "in");
    this.#forgetOldDrops(nowMs);
    for (const { taskId, nodeId } of routed) {
      const isNew = !this.#routedTaskIds.has(taskId) && !this.#droppedAtMs.has(taskId);
      if (isNew && this.#peers.get(nodeId)?.readyTaskIds?.has(taskId) === false)
        this.#awaitedUntilMs.set(taskId, nowMs + MAX_NEWS_DELAY_MS);
    }
    this.#routedTaskIds = new Set(routed.map(({ taskId }) => taskId));
    for (const id of this.#awaitedUntilMs.keys()) if (!this.#routedTaskIds.has(id)) this.#awaitedUntilMs.delete(id);
  }

  /** The times at which the wait for a task's report ends. The task's state may then change without any event. */
  get reportDeadlinesMs(): readonly number[] {
    return [...this.#awaitedUntilMs.values()];
  }

  hasReported(nodeId: NodeId): boolean {
    return this.#peers.get(nodeId)?.readyTaskIds !== undefined;
  }

  hasValidReport(nodeId: NodeId, nowMs: number): boolean {
    const peer = this.#peers.get(nodeId);
    return peer?.readyTaskIds !== undefined && nowMs < peer.silentFromMs + EXPIRY_INTERVALS * this.#intervalMs;
  }

  /**
   * Returns what an endpoint's own node says about it. Unlike `stateOf`, it does not believe the routes about a silent
   * peer, because after a power failure they are those from before it.
   */
  readinessOf({ nodeId, taskId, standing }: Endpoint, nowMs: number): Readiness {
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) return standing === "in" ? "ready" : "starting";
    if (!this.hasValidReport(nodeId, nowMs)) return "unheard";
    return peer.readyTaskIds?.has(taskId) === true ? "ready" : "starting";
  }

  /** Returns the time from which a peer's endpoints should be probed, unless it reports again. */
  silentFromMs(nodeId: NodeId): number {
    return this.#peers.get(nodeId)?.silentFromMs ?? Infinity;
  }

  get hasFailedProbes(): boolean {
    return this.#failures.size > 0;
  }

  /** Records the result of a probe. Returns true if the endpoint's reachability changed. */
  recordProbe(address: string, isReachable: boolean): boolean {
    const wasUnreachable = this.isUnreachable(address);
    if (isReachable) this.#failures.delete(address);
    else this.#failures.set(address, Math.min(FAILURE_THRESHOLD, (this.#failures.get(address) ?? 0) + 1));
    return this.isUnreachable(address) !== wasUnreachable;
  }

  isUnreachable(address: string): boolean {
    return this.#failures.get(address) === FAILURE_THRESHOLD;
  }

  /** Discards the probe results of all other addresses. */
  retainProbes(addresses: ReadonlySet<string>): void {
    for (const address of this.#failures.keys()) if (!addresses.has(address)) this.#failures.delete(address);
  }

  /**
   * Returns an endpoint's state: "in" (ready), "waiting" (not ready) or "out" (draining or dead). Combines the
   * routes' `standing` with reports and probes. `hasLease` means that this node is in contact with a coordinator.
   * An endpoint on a node that is no peer, such as a node of another site, has the state that the routes give it.
   */
  stateOf(endpoint: Endpoint, nowMs: number, hasLease: boolean): EndpointState {
    const { standing: routedState, nodeId, taskId, address } = endpoint;
    if (routedState === "out") return "out";
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) return routedState;
    const isReady = peer.readyTaskIds?.has(taskId);
    const awaitedUntilMs = this.#awaitedUntilMs.get(taskId) ?? Number.NEGATIVE_INFINITY;
    if (this.hasValidReport(nodeId, nowMs)) {
      const confirmedAtMs = nowMs < peer.silentFromMs ? nowMs : peer.confirmedAtMs;
      return isReady === true || confirmedAtMs < awaitedUntilMs ? "in" : "waiting";
    }
    if (routedState === "waiting") return "waiting";
    // A waiting endpoint may get connections from its own stack, which would hang here.
    if (this.isUnreachable(address)) return "out";
    const isReportInForce = !hasLease || nowMs - peer.confirmedAtMs < STALE_REPORT_TTL_MS;
    return isReady === false && isReportInForce && peer.confirmedAtMs >= awaitedUntilMs ? "waiting" : "in";
  }

  #nextHeartbeatDueMs(nowMs: number): number {
    return nowMs + (HEARTBEAT_INTERVALS + LATE_INTERVALS) * this.#intervalMs;
  }

  #forgetOldDrops(nowMs: number): void {
    for (const [id, atMs] of this.#droppedAtMs) if (nowMs - atMs >= MAX_NEWS_DELAY_MS) this.#droppedAtMs.delete(id);
  }
}

/** Starts to expect a heartbeat from a quiet peer. Does nothing if one is expected already. */
function expectHeartbeat(peer: PeerState, dueMs: number, nowMs: number): void {
  if (peer.silentFromMs !== Infinity) return;
  peer.confirmedAtMs = nowMs;
  peer.silentFromMs = dueMs;
}

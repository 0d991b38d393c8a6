// Decides whether the endpoints (tasks that receive a service's traffic) on other nodes are ready. Each other node
// (peer) reports its ready tasks, and the last report is kept here. If a peer stops reporting (is silent), its
// endpoints are probed, and those results are kept too. Reports and probes can override the readiness in the
// coordinator's network configuration (the routes), but never add an endpoint.
// Does no I/O; times are milliseconds since this node's boot.

import type { NodeId } from "../../../src/core/model/ids.ts";
import type { Endpoint, EndpointState } from "../../../src/core/model/routes.ts";

/**
 * A peer sends a heartbeat after this many intervals (`intervalMs` in the constructor). A heartbeat counts as a report.
 */
export const HEARTBEAT_INTERVALS = 2;
/** A peer counts as silent after this many intervals without a report. TCP can resend a lost heartbeat in that time. */
const SILENCE_INTERVALS = HEARTBEAT_INTERVALS + 1.5;
/**
 * How long a silent peer's last report can keep a task marked as not ready. The limit applies only while the
 * coordinator is connected and can provide newer state.
 */
export const STALE_REPORT_TTL_MS = 10_000;
/** This many failed probes in a row mark an endpoint as unreachable. */
const FAILURE_THRESHOLD = 2;

type HealthReport = { readonly readyTaskIds: ReadonlySet<string>; readonly receivedAtMs: number };

export class PeerHealth {
  readonly #reportTimeoutMs: number;
  readonly #reports = new Map<NodeId, HealthReport>();
  /** When each peer was added. Its silence is measured from then until its first report. */
  readonly #addedAtMs = new Map<NodeId, number>();
  /** The number of failed probes in a row, by endpoint address. Only endpoints of silent peers are probed. */
  readonly #failures = new Map<string, number>();

  constructor(intervalMs: number) {
    this.#reportTimeoutMs = intervalMs * SILENCE_INTERVALS;
  }

  /** Records a peer's report. Returns true if the report differs from the previous one, or if the peer was silent. */
  recordReport(nodeId: NodeId, readyTaskIds: ReadonlySet<string>, nowMs: number): boolean {
    const previousReport = this.#reports.get(nodeId);
    const hasChanged =
      !this.hasRecentReport(nodeId, nowMs) ||
      previousReport === undefined ||
      (previousReport.readyTaskIds !== readyTaskIds &&
        previousReport.readyTaskIds.symmetricDifference(readyTaskIds).size > 0);
    this.#reports.set(nodeId, { readyTaskIds, receivedAtMs: nowMs });
    return hasChanged;
  }

  /** Sets the current peers and discards the reports of all other nodes. */
  setPeers(peers: ReadonlySet<NodeId>, nowMs: number): void {
    for (const id of this.#reports.keys()) if (!peers.has(id)) this.#reports.delete(id);
    for (const id of this.#addedAtMs.keys()) if (!peers.has(id)) this.#addedAtMs.delete(id);
    for (const id of peers) if (!this.#addedAtMs.has(id)) this.#addedAtMs.set(id, nowMs);
  }

  hasRecentReport(nodeId: NodeId, nowMs: number): boolean {
    const report = this.#reports.get(nodeId);
    return report !== undefined && nowMs < report.receivedAtMs + this.#reportTimeoutMs;
  }

  /** Returns the time from which a peer's endpoints should be probed, unless it reports again. */
  silentFromMs(nodeId: NodeId): number {
    return (this.#reports.get(nodeId)?.receivedAtMs ?? this.#addedAtMs.get(nodeId) ?? Infinity) + this.#reportTimeoutMs;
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
   * Returns an endpoint's state: "in" (ready), "waiting" (not ready) or "out" (draining). Combines the state in the
   * routes (`standing`) with reports and probes. `hasLease` means that this node is in contact with a coordinator.
   */
  stateOf(endpoint: Endpoint, nowMs: number, hasLease: boolean): EndpointState {
    const { standing: routedState, nodeId, taskId, address } = endpoint;
    if (routedState === "out") return "out";
    const report = this.#reports.get(nodeId);
    if (report !== undefined && this.hasRecentReport(nodeId, nowMs))
      return report.readyTaskIds.has(taskId) ? "in" : "waiting";
    if (routedState === "waiting" || this.isUnreachable(address)) return "waiting";
    const isReportValid = report !== undefined && (!hasLease || nowMs - report.receivedAtMs < STALE_REPORT_TTL_MS);
    return isReportValid && !report.readyTaskIds.has(taskId) ? "waiting" : "in";
  }
}

// Tracks each peer's last report of its ready tasks, and probe results for the endpoints of silent peers. From these it
// derives whether an endpoint is ready. It can override the readiness of endpoints that the routes list, but never adds
// one. Does no I/O; times are milliseconds since this node's boot.

import type { NodeId } from "../../../src/core/model/ids.ts";
import type { Endpoint, Standing } from "../../../src/core/model/routes.ts";

/**
 * A peer counts as silent after this many intervals without a report: two missed reports, plus half an interval for
 * delays.
 */
const LIVE_INTERVALS = 2.5;
/**
 * How long a silent peer's report that a task is not ready stays valid while the coordinator is connected and can
 * provide newer state.
 */
export const REMEMBERED_MS = 10_000;
/** This many failed probes in a row mark an endpoint as unreachable. */
const FAILURES = 2;

type Word = { readonly tasks: ReadonlySet<string>; readonly heardMs: number };

export class PeerWords {
  readonly #liveMs: number;
  readonly #words = new Map<NodeId, Word>();
  /** When each peer was added. Its silence is measured from then until its first report. */
  readonly #sinceMs = new Map<NodeId, number>();
  /** The number of failed probes in a row, by endpoint address. Only endpoints of silent peers are probed. */
  readonly #failures = new Map<string, number>();

  constructor(intervalMs: number) {
    this.#liveMs = intervalMs * LIVE_INTERVALS;
  }

  /** Records a peer's report. Returns true if it differs from the previous one or ends a silence. */
  take(nodeId: NodeId, tasks: ReadonlySet<string>, nowMs: number): boolean {
    const before = this.#words.get(nodeId);
    const isNews =
      !this.isLive(nodeId, nowMs) || before === undefined || before.tasks.symmetricDifference(tasks).size > 0;
    this.#words.set(nodeId, { tasks, heardMs: nowMs });
    return isNews;
  }

  /** Sets the current peers and discards the reports of all other nodes. */
  retain(peers: ReadonlySet<NodeId>, nowMs: number): void {
    for (const id of this.#words.keys()) if (!peers.has(id)) this.#words.delete(id);
    for (const id of this.#sinceMs.keys()) if (!peers.has(id)) this.#sinceMs.delete(id);
    for (const id of peers) if (!this.#sinceMs.has(id)) this.#sinceMs.set(id, nowMs);
  }

  isLive(nodeId: NodeId, nowMs: number): boolean {
    const word = this.#words.get(nodeId);
    return word !== undefined && nowMs - word.heardMs < this.#liveMs;
  }

  /** Whether a peer has not reported for long enough that its endpoints should be probed. */
  isSilent(nodeId: NodeId, nowMs: number): boolean {
    const lastMs = this.#words.get(nodeId)?.heardMs ?? this.#sinceMs.get(nodeId);
    return lastMs !== undefined && nowMs - lastMs >= this.#liveMs;
  }

  /** Records the result of a probe. Returns true if the endpoint's reachability changed. */
  tried(address: string, answered: boolean): boolean {
    const before = this.isHidden(address);
    if (answered) this.#failures.delete(address);
    else this.#failures.set(address, Math.min(FAILURES, (this.#failures.get(address) ?? 0) + 1));
    return this.isHidden(address) !== before;
  }

  isHidden(address: string): boolean {
    return this.#failures.get(address) === FAILURES;
  }

  /** Discards the probe results of all other addresses. */
  keepTried(addresses: ReadonlySet<string>): void {
    for (const address of this.#failures.keys()) if (!addresses.has(address)) this.#failures.delete(address);
  }

  /**
   * Returns an endpoint's state from the routes, reports and probes. `hasLease` means that this node is in contact with
   * a coordinator.
   */
  standingOf(endpoint: Endpoint, nowMs: number, isGranted: boolean): Standing {
    const { standing, nodeId, taskId, address } = endpoint;
    if (standing === "out") return "out";
    const word = this.#words.get(nodeId);
    if (word !== undefined && this.isLive(nodeId, nowMs)) return word.tasks.has(taskId) ? "in" : "waiting";
    if (standing === "waiting" || this.isHidden(address)) return "waiting";
    const isRemembered = word !== undefined && (!isGranted || nowMs - word.heardMs < REMEMBERED_MS);
    return isRemembered && !word.tasks.has(taskId) ? "waiting" : "in";
  }
}

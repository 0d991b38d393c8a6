// Decides from a packet counter whether this node is exchanging traffic with other nodes. Such a node cannot leave the
// watching of its peers to others, because only its own link to a peer may be broken. Does no I/O.

const WINDOW_MS = 30_000;
/** More packets than this in one window count as traffic. A few short connections send as many. */
const IDLE_PACKETS = 20;
/** The counter includes WireGuard's keep-alives and handshakes. */
const IDLE_PACKETS_PER_NODE = 3;
/** Traffic must show in more readings than this. One burst is none: it may be the answers to other nodes' probes. */
const BURST_READINGS = 4;

export class MeshTraffic {
  #lastCount: number | undefined;
  #windowStartMs = Number.NEGATIVE_INFINITY;
  #packetsInWindow = 0;
  #activeUntilMs = Number.NEGATIVE_INFINITY;

  /** Records a reading of `PeerLinks.countOtherPackets`. */
  record(packetCount: number, nodeCount: number, nowMs: number): void {
    const limit = IDLE_PACKETS + IDLE_PACKETS_PER_NODE * nodeCount;
    this.#packetsInWindow += Math.min(packetCount - (this.#lastCount ?? packetCount), limit / BURST_READINGS);
    this.#lastCount = packetCount;
    const isActive = this.#packetsInWindow > limit;
    if (isActive) this.#activeUntilMs = nowMs + 2 * WINDOW_MS;
    if (!isActive && nowMs - this.#windowStartMs < WINDOW_MS) return;
    this.#windowStartMs = nowMs;
    this.#packetsInWindow = 0;
  }

  /** Stays true for a minute after the last traffic, also because a broken link ends the traffic. */
  isActive(nowMs: number): boolean {
    return nowMs < this.#activeUntilMs;
  }
}

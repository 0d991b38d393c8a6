// Decides from a packet counter whether this node is exchanging traffic with other nodes. Such a node cannot leave the
// watching of its peers to others, because only its own link to a peer may be broken. Does no I/O.

const WINDOW_MS = 30_000;
/** More packets than this in one window count as traffic. A few short connections send as many. */
const IDLE_PACKETS = 20;
/** The counter includes WireGuard's keep-alives and handshakes. */
const IDLE_PACKETS_PER_NODE = 3;

export class MeshTraffic {
  #window: { readonly startMs: number; readonly startCount: number } | undefined;
  #activeUntilMs = Number.NEGATIVE_INFINITY;

  /** Records a reading of `PeerLinks.countOtherPackets`. */
  record(packetCount: number, nodeCount: number, nowMs: number): void {
    const { startMs, startCount } = (this.#window ??= { startMs: nowMs, startCount: packetCount });
    const isActive = packetCount - startCount > IDLE_PACKETS + IDLE_PACKETS_PER_NODE * nodeCount;
    if (isActive) this.#activeUntilMs = nowMs + 2 * WINDOW_MS;
    if (isActive || nowMs - startMs >= WINDOW_MS) this.#window = { startMs: nowMs, startCount: packetCount };
  }

  /** Stays true for a minute after the last traffic, also because a broken link ends the traffic. */
  isActive(nowMs: number): boolean {
    return nowMs < this.#activeUntilMs;
  }
}

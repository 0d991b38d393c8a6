// Decides which other nodes (peers) this node watches, that is, asks for a heartbeat every second. If all nodes watched
// each other, the traffic of each would grow with the cluster. So the nodes form a ring. Each watches the next one, and
// tells all others which node that is. When the heartbeats stop, it names another node, and everybody then checks the
// previous one. Pure.

import type { NodeId } from "#core/base/ids.ts";

export type WatchInput = {
  /** The peers in the order of the ring, beginning after this node. */
  readonly ring: readonly NodeId[];
  /** The peers with a task that gets connections, or may get some. */
  readonly servingPeers: ReadonlySet<NodeId>;
  /** The peers that this node must watch itself, even if another node does. */
  readonly requiredPeers: ReadonlySet<NodeId>;
  readonly isSilent: (peer: NodeId) => boolean;
  /** Returns the node that a peer says it watches. */
  readonly watchedBy: (peer: NodeId) => NodeId | undefined;
};

export type WatchPlan = {
  readonly watchedPeers: ReadonlySet<NodeId>;
  /** The watched peer that the other nodes need not watch. */
  readonly announcedPeer: NodeId | undefined;
};

/** Returns the peers in the order of the ring, beginning after this node. */
export function ringAfter(self: string, peers: readonly NodeId[]): readonly NodeId[] {
  const sorted = peers.toSorted();
  return [...sorted.filter((id) => id > self), ...sorted.filter((id) => id < self)];
}

/**
 * Returns the peers to which an idle node opens test connections: the next half of the ring. The other half tests this
 * node. So each link is tested, and so is each node's firewall.
 */
export function peersToTest(ring: readonly NodeId[]): readonly NodeId[] {
  return ring.slice(0, Math.ceil(ring.length / 2));
}

/**
 * A peer is left to another only if that one comes earlier in the ring and is not silent. So a chain of heartbeats leads
 * from every serving peer to this node, and two dead peers cannot cover for each other. A silent peer is always watched,
 * so that its return is noticed.
 */
export function planWatching({ ring, servingPeers, requiredPeers, isSilent, watchedBy }: WatchInput): WatchPlan {
  const chain = ring.slice(0, ring.findLastIndex((peer) => servingPeers.has(peer)) + 1);
  const watchedPeers = new Set(ring.filter((peer) => requiredPeers.has(peer) || isSilent(peer)));
  const watchedByOthers = new Set<NodeId | undefined>();
  for (const peer of chain) {
    if (!watchedByOthers.has(peer)) watchedPeers.add(peer);
    if (!isSilent(peer)) watchedByOthers.add(watchedBy(peer));
  }
  return { watchedPeers, announcedPeer: chain.find((peer) => !isSilent(peer)) };
}

// Defines coordinator epochs and the durations of leases. A lease is a node's right to run its tasks, and heartbeats
// renew it. docs/internals.md explains the rules, and core/lease implements them. Pure.

/** Identifies one period of a coordinator's operation. Each start, restore or takeover begins a new epoch. */
export type Epoch = { readonly epoch: number; readonly nonce: string };
/** All epochs, oldest first. Each start of a coordinator stores a new epoch on disk before it grants any lease. */
export type EpochHistory = readonly Epoch[];

/**
 * Duration of a node's lease in the main site. Until it expires, none of the node's tasks is replaced on another node.
 */
export const LEASE_MS = 6_000;
/** Interval between an agent's heartbeats in the main site. */
export const HEARTBEAT_INTERVAL_MS = 2_000;
/** Duration of an edge node's lease, unless the user sets another. */
export const EDGE_LEASE_MS = 60_000;
/**
 * An edge node counts as silent once a heartbeat or an answer is this late, even within its lease. It then keeps its
 * tasks, but nothing waits for it.
 */
export const EDGE_OVERDUE_MS = 20_000;
/** How long a task with `on_lease_lost: stop` may run without a lease renewal, unless its service sets a duration. */
export const DEFAULT_TASK_LEASE_MS = 60_000;

/** Returns the interval between heartbeats. A lease expires after three lost heartbeats. */
export function heartbeatIntervalMsOf(leaseMs: number): number {
  return Math.max(HEARTBEAT_INTERVAL_MS, Math.floor(leaseMs / 3));
}

/**
 * Scales a timeout that suits the main site to a node with this lease. It grows at most tenfold, because a longer lease
 * means longer outages, not slower answers.
 */
export function scaledTimeoutMs(timeoutMs: number, leaseMs: number): number {
  return Math.round((timeoutMs * Math.min(Math.max(leaseMs, LEASE_MS), EDGE_LEASE_MS)) / LEASE_MS);
}

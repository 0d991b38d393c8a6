// Defines coordinator epochs and the durations of leases. A lease is a node's right to run its tasks, and heartbeats
// renew it. docs/internals.md explains the rules, and core/lease implements them. Pure.

/** Identifies one period of a coordinator's operation. Each start, restore or takeover begins a new epoch. */
export type Epoch = { readonly epoch: number; readonly nonce: string };
/** All epochs, oldest first. Each start of a coordinator stores a new epoch on disk before it grants any lease. */
export type EpochHistory = readonly Epoch[];

/**
 * Duration of a node's lease. Until it expires, none of the node's tasks is replaced on another node.
 */
export const LEASE_MS = 6_000;
/** Interval between an agent's heartbeats. A lease expires after three lost heartbeats. */
export const HEARTBEAT_INTERVAL_MS = 2_000;
/** Duration of an edge node's lease, unless the user sets another. */
export const EDGE_LEASE_MS = 60_000;
/** How long a task with `on_lease_lost: stop` may run without a lease renewal, unless its service sets a duration. */
export const DEFAULT_TASK_LEASE_MS = 60_000;

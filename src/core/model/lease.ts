// Defines coordinator epochs and the durations of leases. docs/internals.md explains the rules, and core/lease
// implements them. Pure.

/** One start, restore or takeover of a coordinator. */
export type Epoch = { readonly epoch: number; readonly nonce: string };
/** All epochs, oldest first. Each start of a coordinator stores a new epoch on disk before it grants any lease. */
export type EpochChain = readonly Epoch[];

/** Duration of a node's lease. Until it expires, the node owns its tasks with `on_lease_lost: keep`. */
export const LEASE_MS = 6_000;
/** Interval between an agent's heartbeats. A lease expires after three lost heartbeats. */
export const HEARTBEAT_INTERVAL_MS = 2_000;
/** Default lease of a task that must never run twice, used if its service sets none. */
export const DEFAULT_TASK_LEASE_MS = 60_000;

// Tracks node leases in the coordinator and decides which nodes are ready, silent (not responding, but not lost yet) or
// lost. A lease is a node's time-limited right to run its tasks, and each heartbeat renews it. While more than half of
// the nodes are silent, failover is suspended and no node counts as lost. The coordinator measures a lease from the
// arrival of the heartbeat. The agent measures from the moment of sending, so the agent's lease expires first (Gray and
// Cheriton, 1989). After the coordinator starts, resumes or stalls, every node gets a full lease again.
// All times are milliseconds on the coordinator's boot clock. The functions are pure, except that they
// update single rows of the caller's table in place, because a thousand nodes send 500 heartbeats per second.

import type { NodeId } from "../model/ids.ts";
import { HEARTBEAT_INTERVAL_MS, LEASE_MS } from "../model/lease.ts";
import type { Presence } from "../model/world.ts";

/**
 * After this much silence, the coordinator tries to reach a node through another node (an indirect probe). The probe
 * starts this early so that its result is available when the lease expires.
 */
export const INDIRECT_PROBE_AFTER_MS = HEARTBEAT_INTERVAL_MS * 1.5;
/**
 * A node that is silent for this long counts towards suspending failover. Nodes that disconnect together must be
 * counted together, although their last heartbeats differ by up to one interval.
 */
export const SUSPEND_FAILOVER_SILENCE_MS = HEARTBEAT_INTERVAL_MS * 1.75;
/** An indirect probe that has not finished this long after the lease expired counts as failed. */
export const INDIRECT_PROBE_GRACE_MS = 1_000;

export type IndirectProbe = "none" | "pending" | "failed";

export type NodeLease = {
  /** When the lease began: the time of the last heartbeat, or the time at which the node was given a full lease. */
  readonly renewedAtMs: number;
  /** The node has sent a heartbeat since the coordinator started, and its session is open. */
  readonly isConnected: boolean;
  readonly indirectProbe: IndirectProbe;
  /** The node has sent no heartbeat since it joined, or since the coordinator started, stalled or resumed failover. */
  readonly isConnecting?: true;
};

export type LeaseTable = {
  readonly nodes: Map<NodeId, NodeLease>;
  readonly failoverSuspended: boolean;
  readonly lastTickMs: number;
};

export type LeaseTick = {
  readonly table: LeaseTable;
  readonly presence: ReadonlyMap<NodeId, Presence>;
  /** Silent nodes that are due for a probe through another node. */
  readonly nodesToProbe: readonly NodeId[];
  /** Nodes whose first heartbeat is still expected. A node stays in this set for at most one lease duration. */
  readonly connecting: ReadonlySet<NodeId>;
};

/** Creates the lease table when a coordinator starts, restores or resumes. Every node gets a full lease. */
export function startLeases(nodeIds: Iterable<NodeId>, bootMs: number): LeaseTable {
  const nodes = new Map<NodeId, NodeLease>();
  for (const id of nodeIds) nodes.set(id, initialLease(bootMs));
  return { nodes, failoverSuspended: false, lastTickMs: bootMs };
}

/** Returns a full lease for a node that is not connected yet. The node gets no new tasks until its first heartbeat. */
function initialLease(bootMs: number): NodeLease {
  return { renewedAtMs: bootMs, isConnected: false, indirectProbe: "none", isConnecting: true };
}

/** Renews a node's lease after a heartbeat. */
export function heartbeatReceived(table: LeaseTable, id: NodeId, bootMs: number): LeaseTable {
  return setLease(table, id, { renewedAtMs: bootMs, isConnected: true, indirectProbe: "none" });
}

/** Records that a node's session has ended. The lease continues, but the node gets no new tasks until it reconnects. */
export function recordDisconnect(table: LeaseTable, id: NodeId): LeaseTable {
  const lease = table.nodes.get(id);
  return lease === undefined ? table : setLease(table, id, { ...lease, isConnected: false });
}

/** Records that a node could not be reached through another node either. */
export function indirectProbeFailed(table: LeaseTable, id: NodeId): LeaseTable {
  const lease = table.nodes.get(id);
  return lease?.indirectProbe === "pending" ? setLease(table, id, { ...lease, indirectProbe: "failed" }) : table;
}

function setLease(table: LeaseTable, id: NodeId, lease: NodeLease): LeaseTable {
  table.nodes.set(id, lease);
  return table;
}

/**
 * Whether the gap since the last tick shows that the process was suspended or stalled. The process may then have
 * missed heartbeats.
 */
function isStalled({ lastTickMs }: LeaseTable, bootMs: number): boolean {
  return bootMs - lastTickMs > HEARTBEAT_INTERVAL_MS;
}

/**
 * Updates the presence of all nodes. Call it at least every HEARTBEAT_INTERVAL_MS: after a longer gap every node gets a
 * full lease again. `nodeIds` lists the nodes to track, in any order. `deadNodeIds` holds the nodes that an operator
 * confirmed dead; they do not count as silent.
 */
export function tickLeases(
  previousTable: LeaseTable,
  nodeIds: Iterable<NodeId>,
  deadNodeIds: ReadonlySet<NodeId>,
  bootMs: number,
): LeaseTick {
  const stalled = isStalled(previousTable, bootMs);
  const nodes = new Map<NodeId, NodeLease>();
  for (const id of nodeIds) {
    const lease = previousTable.nodes.get(id) ?? initialLease(bootMs);
    nodes.set(id, stalled ? initialLease(bootMs) : lease);
  }

  const failoverSuspended = areMostUnresponsive(nodes, deadNodeIds, bootMs);
  if (previousTable.failoverSuspended && !failoverSuspended) renewUnresponsiveLeases(nodes, bootMs);

  const presence = new Map<NodeId, Presence>();
  const nodesToProbe: NodeId[] = [];
  const connecting = new Set<NodeId>();
  for (const [id, lease] of nodes) {
    const unresponsiveMs = bootMs - lease.renewedAtMs;
    if (lease.isConnecting === true && unresponsiveMs < LEASE_MS && !deadNodeIds.has(id)) connecting.add(id);
    if (unresponsiveMs >= INDIRECT_PROBE_AFTER_MS && lease.indirectProbe === "none") {
      nodesToProbe.push(id);
      nodes.set(id, { ...lease, indirectProbe: "pending" });
    }
    presence.set(id, presenceOf(nodes.get(id) ?? lease, unresponsiveMs, failoverSuspended));
  }
  return { table: { nodes, failoverSuspended, lastTickMs: bootMs }, presence, nodesToProbe, connecting };
}

/**
 * Returns how long a node has been silent in milliseconds, or 0 for an unknown node. The time since the last tick is
 * capped at one tick interval, because a longer gap may be a stall in which no heartbeat could arrive.
 */
export function unresponsiveMsOf(
  { nodes, lastTickMs }: LeaseTable,
  id: NodeId,
  bootMs: number,
  tickIntervalMs: number,
): number {
  const receivedMs = nodes.get(id)?.renewedAtMs;
  return receivedMs === undefined ? 0 : Math.max(0, Math.min(bootMs, lastTickMs + tickIntervalMs) - receivedMs);
}

function presenceOf(lease: NodeLease, unresponsiveMs: number, failoverSuspended: boolean): Presence {
  if (unresponsiveMs < LEASE_MS) return lease.isConnected ? "ready" : "silent";
  if (failoverSuspended) return "silent";
  const isProbePending = lease.indirectProbe === "pending" && unresponsiveMs < LEASE_MS + INDIRECT_PROBE_GRACE_MS;
  return isProbePending ? "silent" : "lost";
}

function areMostUnresponsive(
  nodes: ReadonlyMap<NodeId, NodeLease>,
  deadNodeIds: ReadonlySet<NodeId>,
  bootMs: number,
): boolean {
  let totalCount = 0;
  let unresponsiveCount = 0;
  for (const [id, lease] of nodes) {
    if (deadNodeIds.has(id)) continue;
    totalCount += 1;
    if (bootMs - lease.renewedAtMs >= SUSPEND_FAILOVER_SILENCE_MS) unresponsiveCount += 1;
  }
  return unresponsiveCount * 2 > totalCount;
}

function renewUnresponsiveLeases(nodes: Map<NodeId, NodeLease>, bootMs: number): void {
  for (const [id, lease] of nodes) {
    if (bootMs - lease.renewedAtMs >= SUSPEND_FAILOVER_SILENCE_MS) nodes.set(id, initialLease(bootMs));
  }
}

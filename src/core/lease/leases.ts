// Tracks node leases in the coordinator and decides which nodes are ready, silent (not responding, but not lost yet) or
// lost. A lease is a node's time-limited right to run its tasks, and each heartbeat renews it. While more than half of
// the main site's nodes are silent, failover is suspended and no node counts as lost. The coordinator measures a lease
// from the arrival of the heartbeat. The agent measures from the moment of sending, so the agent's lease expires first
// (Gray and Cheriton, 1989). After the coordinator starts, resumes or stalls, every node gets a full lease again.
// Time in which the coordinator's own work keeps it from hearing a node does not count against that node.
// All times are milliseconds on the coordinator's boot clock. The functions are pure, except that they
// update single rows of the caller's table in place, because a thousand nodes send 500 heartbeats per second.

import type { NodeId } from "../base/ids.ts";
import { isEdgeNode, leaseMsOf, longestLeaseMsOf } from "../facts/nodes/sites.ts";
import { EDGE_OVERDUE_MS, HEARTBEAT_INTERVAL_MS, heartbeatIntervalMsOf, LEASE_MS } from "../model/nodes/lease.ts";
import type { Node } from "../model/records.ts";
import type { Presence } from "../model/world.ts";

/**
 * After this many heartbeat intervals of silence, the coordinator tries to reach a node through another node (an
 * indirect probe). The probe starts this early so that its result is available when the lease expires.
 */
const INDIRECT_PROBE_AFTER_INTERVALS = 1.5;
/**
 * A node that is silent for this long counts towards suspending failover. Nodes that disconnect together must be
 * counted together, although their last heartbeats differ by up to one interval.
 */
export const SUSPEND_FAILOVER_SILENCE_MS = HEARTBEAT_INTERVAL_MS * 1.75;
/** An indirect probe that has not finished this long after the lease expired counts as failed. */
export const INDIRECT_PROBE_GRACE_MS = 1_000;
/**
 * The interval between the probes of a silent edge node. Its link may return at any time, and TCP waits longer after
 * each lost packet, so a new connection finds the node sooner than the old one.
 */
const EDGE_PROBE_INTERVAL_MS = 10_000;
/** The time in which the coordinator finds an edge node whose link has returned: one probe interval and a slow login. */
const EDGE_RECONNECT_MS = EDGE_PROBE_INTERVAL_MS + 10_000;
/**
 * The most time of one silence that is put down to the coordinator's own delay. Without a limit, a coordinator that is
 * always busy would never replace the tasks of a dead node.
 */
export const MAX_OWN_DELAY_MS = 60_000;
/**
 * A disconnected node is dialled this long before its lease expires, whatever the backoff says. That is enough for a
 * login in the main site.
 */
const LAST_DIAL_MS = 500;

export type IndirectProbe = "none" | "pending" | "failed";

/** The fields of a node that determine its lease. */
export type LeaseHolder = Pick<Node, "id" | "edge">;

export type NodeLease = {
  /** When the lease began: the time of the last heartbeat, or the time at which the node was given a full lease. */
  readonly renewedAtMs: number;
  /** How long the lease lasts from then. It exceeds the node's setting while an earlier, longer lease runs out. */
  readonly durationMs: number;
  /** The node has sent a heartbeat since the coordinator started, and its session is open. */
  readonly isConnected: boolean;
  /** When the heartbeats began that have since arrived without a gap. Absent before the first one. */
  readonly steadySinceMs?: number;
  readonly indirectProbe: IndirectProbe;
  /** When the last indirect probe began. */
  readonly probedAtMs?: number;
  /** The node has sent no heartbeat since it joined, or since the coordinator started, stalled or resumed failover. */
  readonly isConnecting?: true;
  /** How much of the time since `renewedAtMs` the coordinator could not hear the node because of its own work. */
  readonly ownDelayMs?: number;
  /** How often the node got a full lease again since its last heartbeat, although most other nodes were heard. */
  readonly restartCount?: number;
  readonly hadLastDial?: true;
};

/** What the coordinator knows beyond the heartbeats. */
export type LeaseObservations = {
  /** Whether an edge node has failed to confirm an update. */
  readonly isAnswerOverdue?: ((id: NodeId) => boolean) | undefined;
  /** The coordinator has so much work that it reads its connections late. */
  readonly isBusy?: boolean;
  /** Whether a connection to the node waits for the coordinator, not for the node. */
  readonly waitsForCoordinator?: ((id: NodeId) => boolean) | undefined;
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
  /** Disconnected nodes whose lease is about to expire. */
  readonly nodesToDial: readonly NodeId[];
  /**
   * Nodes whose first heartbeat is still expected. Placement waits for them, so even a node with a longer lease stays
   * in this set for at most LEASE_MS.
   */
  readonly connecting: ReadonlySet<NodeId>;
};

/** Creates the lease table when a coordinator starts, restores or resumes. Every node gets a full lease. */
export function startLeases(holders: Iterable<LeaseHolder>, bootMs: number): LeaseTable {
  const nodes = new Map<NodeId, NodeLease>();
  for (const node of holders) nodes.set(node.id, initialLease(node, bootMs));
  return { nodes, failoverSuspended: false, lastTickMs: bootMs };
}

/** Returns a full lease for a node that is not connected yet. The node gets no new tasks until its first heartbeat. */
function initialLease(node: LeaseHolder, bootMs: number): NodeLease {
  const durationMs = longestLeaseMsOf(node);
  return { renewedAtMs: bootMs, durationMs, isConnected: false, indirectProbe: "none", isConnecting: true };
}

/** Renews a node's lease after a heartbeat. A renewal never shortens the lease that the node holds. */
export function heartbeatReceived(table: LeaseTable, node: LeaseHolder, bootMs: number): LeaseTable {
  const previous = table.nodes.get(node.id);
  const remainingMs = previous === undefined ? 0 : previous.durationMs - (bootMs - previous.renewedAtMs);
  const durationMs = Math.max(leaseMsOf(node), remainingMs);
  const hasGap = previous?.isConnected !== true || previous.indirectProbe !== "none";
  const steadySinceMs = hasGap ? bootMs : (previous.steadySinceMs ?? bootMs);
  const lease = { renewedAtMs: bootMs, durationMs, steadySinceMs, isConnected: true, indirectProbe: "none" } as const;
  return setLease(table, node.id, lease);
}

/** Returns for how long a node had sent heartbeats without a gap, at its last one. */
export function steadyContactMsOf({ nodes }: LeaseTable, id: NodeId): number {
  const lease = nodes.get(id);
  return lease?.steadySinceMs === undefined ? 0 : lease.renewedAtMs - lease.steadySinceMs;
}

/** Whether a node is disconnected or is being probed, so that hearing it again takes a new connection. */
export function isAnyNodeMissing({ nodes }: LeaseTable): boolean {
  return nodes.values().some(({ isConnected, indirectProbe }) => !isConnected || indirectProbe !== "none");
}

/** Whether a node has a `formerLeaseMs` that is no longer needed, because its present lease lasts at least as long. */
export function hasFormerLeaseRunOut({ nodes }: LeaseTable, node: LeaseHolder): boolean {
  return node.edge?.formerLeaseMs !== undefined && (nodes.get(node.id)?.durationMs ?? Infinity) <= leaseMsOf(node);
}

/**
 * Returns the silence after which an edge node is lost. An outage that is shorter than the lease must move nothing. It
 * may begin just before a heartbeat, and after it the coordinator needs time to connect.
 */
export function edgeLostAfterMs(leaseMs: number): number {
  return leaseMs + heartbeatIntervalMsOf(leaseMs) + EDGE_RECONNECT_MS;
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
 * full lease again. `holders` lists the nodes to track, in any order. `deadNodeIds` holds the nodes that an operator
 * confirmed dead; they do not count as silent.
 */
export function tickLeases(
  previousTable: LeaseTable,
  holders: readonly LeaseHolder[],
  deadNodeIds: ReadonlySet<NodeId>,
  bootMs: number,
  { isAnswerOverdue = () => false, isBusy = false, waitsForCoordinator = () => false }: LeaseObservations = {},
): LeaseTick {
  const nodes = new Map<NodeId, NodeLease>();
  for (const node of holders) {
    const lease = previousTable.nodes.get(node.id) ?? initialLease(node, bootMs);
    const isDelayed = isBusy || waitsForCoordinator(node.id);
    nodes.set(node.id, isDelayed ? withOwnDelay(lease, previousTable.lastTickMs, bootMs) : lease);
  }
  if (isStalled(previousTable, bootMs)) restartLeases(holders, nodes, deadNodeIds, bootMs, () => true);

  const failoverSuspended = areMostUnresponsive(holders, nodes, deadNodeIds, bootMs);
  const isResumed = previousTable.failoverSuspended && !failoverSuspended;
  if (isResumed) restartLeases(holders, nodes, deadNodeIds, bootMs, (lease) => isUnresponsive(lease, bootMs));

  const presence = new Map<NodeId, Presence>();
  const nodesToProbe: NodeId[] = [];
  const nodesToDial: NodeId[] = [];
  const connecting = new Set<NodeId>();
  for (const node of holders) {
    const { id } = node;
    const lease = nodes.get(id) ?? initialLease(node, bootMs);
    const unresponsiveMs = bootMs - lease.renewedAtMs;
    if (lease.isConnecting === true && unresponsiveMs < LEASE_MS && !deadNodeIds.has(id)) connecting.add(id);
    const isOverdue = isEdgeNode(node) && (isHeartbeatOverdue(lease, unresponsiveMs) || isAnswerOverdue(id));
    // A probe would only lengthen the queue in which the node waits.
    if (isProbeDue(node, lease, bootMs, isOverdue) && !waitsForCoordinator(id)) {
      nodesToProbe.push(id);
      nodes.set(id, { ...lease, indirectProbe: "pending", probedAtMs: bootMs });
    } else if (isLastDialDue(node, lease, bootMs)) {
      nodesToDial.push(id);
      nodes.set(id, { ...lease, hadLastDial: true });
    }
    const byLease = presenceOf(node, nodes.get(id) ?? lease, countedSilenceMs(lease, bootMs), failoverSuspended);
    // The agent's own lease expires on time, whoever caused the delay.
    const isLate = isOverdue || unresponsiveMs >= lease.durationMs;
    presence.set(id, byLease === "ready" && isLate ? "silent" : byLease);
  }
  return { table: { nodes, failoverSuspended, lastTickMs: bootMs }, presence, nodesToProbe, nodesToDial, connecting };
}

function withOwnDelay(lease: NodeLease, fromMs: number, untilMs: number): NodeLease {
  const ownDelayMs = (lease.ownDelayMs ?? 0) + untilMs - Math.max(fromMs, lease.renewedAtMs);
  return { ...lease, ownDelayMs: Math.min(ownDelayMs, MAX_OWN_DELAY_MS) };
}

/** Returns the part of a node's silence that counts against it. */
function countedSilenceMs({ renewedAtMs, ownDelayMs = 0 }: NodeLease, bootMs: number): number {
  return bootMs - renewedAtMs - ownDelayMs;
}

/**
 * Gives the chosen nodes a full lease again. A coordinator that stalls again and again must still find a dead node. So
 * each restart stands for one missed heartbeat, and they end when those add up to the lease and MAX_OWN_DELAY_MS. A
 * restart says nothing about a node if most others were not heard either.
 */
function restartLeases(
  holders: readonly LeaseHolder[],
  nodes: Map<NodeId, NodeLease>,
  deadNodeIds: ReadonlySet<NodeId>,
  bootMs: number,
  isChosen: (lease: NodeLease) => boolean,
): void {
  const areMostUnheard = holdsForMost(holders, deadNodeIds, (id) => nodes.get(id)?.isConnecting === true);
  for (const node of holders) {
    const lease = nodes.get(node.id);
    if (lease === undefined || !isChosen(lease)) continue;
    const { restartCount = 0 } = lease;
    if (restartCount * HEARTBEAT_INTERVAL_MS >= lease.durationMs + MAX_OWN_DELAY_MS) continue;
    nodes.set(node.id, { ...restartLease(node, lease, bootMs), restartCount: restartCount + (areMostUnheard ? 0 : 1) });
  }
}

/**
 * Gives a node a full lease again. An edge node that was ready stays ready, because its next heartbeat may be minutes
 * away.
 */
function restartLease(node: LeaseHolder, lease: NodeLease, bootMs: number): NodeLease {
  const isReady = isEdgeNode(node) && lease.isConnected && bootMs - lease.renewedAtMs < lease.durationMs;
  return isReady
    ? { ...lease, renewedAtMs: bootMs, steadySinceMs: bootMs, indirectProbe: "none", ownDelayMs: 0 }
    : initialLease(node, bootMs);
}

function isHeartbeatOverdue({ durationMs }: NodeLease, unresponsiveMs: number): boolean {
  return unresponsiveMs >= heartbeatIntervalMsOf(durationMs) + EDGE_OVERDUE_MS;
}

/**
 * A node of the main site is probed once. An edge node is probed repeatedly until it is lost, and as soon as it is overdue,
 * because another gateway may reach it.
 */
function isProbeDue(node: LeaseHolder, lease: NodeLease, bootMs: number, isOverdue: boolean): boolean {
  const unresponsiveMs = bootMs - lease.renewedAtMs;
  if (!isOverdue && unresponsiveMs < heartbeatIntervalMsOf(lease.durationMs) * INDIRECT_PROBE_AFTER_INTERVALS)
    return false;
  if (lease.indirectProbe === "none") return true;
  if (!isEdgeNode(node) || countedSilenceMs(lease, bootMs) >= edgeLostAfterMs(durationMsOf(node, lease))) return false;
  return bootMs - (lease.probedAtMs ?? 0) >= EDGE_PROBE_INTERVAL_MS;
}

/** An edge node needs none, because its probes are repeated. */
function isLastDialDue(node: LeaseHolder, lease: NodeLease, bootMs: number): boolean {
  if (lease.isConnected || lease.hadLastDial === true || isEdgeNode(node)) return false;
  return countedSilenceMs(lease, bootMs) >= lease.durationMs - LAST_DIAL_MS;
}

/** A lease that the user has lengthened counts at once, even if the node's link is down. */
function durationMsOf(node: LeaseHolder, lease: NodeLease): number {
  return Math.max(lease.durationMs, leaseMsOf(node));
}

/**
 * Returns how long a node has been silent in milliseconds, without the coordinator's own delay, or 0 for an unknown
 * node. The time since the last tick is capped at one tick interval, because a longer gap may be a stall in which no
 * heartbeat could arrive.
 */
export function unresponsiveMsOf(
  { nodes, lastTickMs }: LeaseTable,
  id: NodeId,
  bootMs: number,
  tickIntervalMs: number,
): number {
  const lease = nodes.get(id);
  return lease === undefined ? 0 : Math.max(0, countedSilenceMs(lease, Math.min(bootMs, lastTickMs + tickIntervalMs)));
}

function presenceOf(node: LeaseHolder, lease: NodeLease, unresponsiveMs: number, failoverSuspended: boolean): Presence {
  const leaseMs = durationMsOf(node, lease);
  if (unresponsiveMs < lease.durationMs) return lease.isConnected ? "ready" : "silent";
  if (failoverSuspended) return "silent";
  if (isEdgeNode(node)) return unresponsiveMs < edgeLostAfterMs(leaseMs) ? "silent" : "lost";
  const isProbePending = lease.indirectProbe === "pending" && unresponsiveMs < leaseMs + INDIRECT_PROBE_GRACE_MS;
  return isProbePending ? "silent" : "lost";
}

/** The coordinator's own delay counts here, because suspending failover loses no node. */
function areMostUnresponsive(
  holders: readonly LeaseHolder[],
  nodes: ReadonlyMap<NodeId, NodeLease>,
  deadNodeIds: ReadonlySet<NodeId>,
  bootMs: number,
): boolean {
  return holdsForMost(holders, deadNodeIds, (id) => isUnresponsive(nodes.get(id), bootMs));
}

/** Edge nodes do not count: their links fail often, and that does not show that the coordinator is cut off. */
function holdsForMost(
  holders: readonly LeaseHolder[],
  deadNodeIds: ReadonlySet<NodeId>,
  holds: (id: NodeId) => boolean,
): boolean {
  let totalCount = 0;
  let count = 0;
  for (const node of holders) {
    if (deadNodeIds.has(node.id) || isEdgeNode(node)) continue;
    totalCount += 1;
    if (holds(node.id)) count += 1;
  }
  return count * 2 > totalCount;
}

function isUnresponsive(lease: NodeLease | undefined, bootMs: number): boolean {
  return lease !== undefined && bootMs - lease.renewedAtMs >= SUSPEND_FAILOVER_SILENCE_MS;
}

// Defines `World`, the planner's read-only input: all committed records in memory, plus live data about nodes that is
// never stored. Committed changes are applied only through `applyChange`, to the mutable state that the commit queue
// owns. Pure.

import type { NodeId, VolumeId } from "../base/ids.ts";
import { assertNever } from "../base/invariant.ts";
import { LIST_KINDS, type ListKind } from "./lists.ts";
import type { Change, Cluster, RecordKind, RecordKinds, Volume } from "./records.ts";

/** All records by kind, then by id. */
export type State = { readonly [Kind in RecordKind]: ReadonlyMap<string, RecordKinds[Kind]> };
/** A mutable view of the same maps, for the commit queue. */
export type MutableState = { readonly [Kind in RecordKind]: Map<string, RecordKinds[Kind]> };

/** A node's current reachability as the coordinator sees it. Computed by core/lease and never stored. */
export type Presence =
  /** Connected, with a valid lease. A lease is the node's right to run its tasks, and heartbeats renew it. */
  | "ready"
  /**
   * Not responding, but not lost yet: its lease is still valid, it is being probed through another node, or failover is
   * suspended.
   */
  | "silent"
  /** The node's lease has expired, and other nodes cannot reach it either. Failover of its tasks begins. */
  | "lost";

/** Metrics that a node reports every few seconds. Kept in memory only. */
export type NodeMetrics = {
  readonly cpuFraction: number;
  readonly memoryUsedBytes: number;
  readonly diskFreeBytes: number;
  readonly diskTotalBytes: number;
};

/** The generations (versions) of the routes and of the assignments (the tasks to run) that a node has applied. */
export type AppliedGenerations = {
  /** The generation of routes that the node has applied. A planned task stop waits for routes that omit the task. */
  readonly routesApplied: number;
  /** The generation of assignments that the node has applied. */
  readonly assignmentsApplied: number;
  /** The services with a route that the node serves only after the next reload of its ingress proxy. */
  readonly servicesAwaitingReload?: readonly string[];
  /** The services with a route that the proxy has rejected. */
  readonly servicesWithRejectedRoutes?: readonly string[];
  /** Whether the node serves no HTTP route at all. */
  readonly hasIngressFailed?: boolean;
};

export type World = {
  readonly state: State;
  readonly presence: ReadonlyMap<NodeId, Presence>;
  /** The latest metrics of each node. */
  readonly metrics: ReadonlyMap<NodeId, NodeMetrics>;
  /** The memory of each service's largest task at the last measurement, by the service's ID. */
  readonly taskMemoryBytes?: ReadonlyMap<string, number>;
  readonly appliedGenerations: ReadonlyMap<NodeId, AppliedGenerations>;
  /**
   * Nodes that have not connected since the coordinator started and are still in their grace period. Absent if there
   * are none.
   */
  readonly connecting?: ReadonlySet<NodeId>;
  /** Nodes whose agents last reported that the host is shutting down. Absent if there are none. */
  readonly shuttingDown?: ReadonlySet<NodeId>;
  /**
   * Returns for how many milliseconds a node has not responded, or 0 for an unknown node. The time comes from the clock
   * that counts since boot. The count restarts when the coordinator starts or stalls, and when failover resumes. It
   * leaves out the coordinator's own delay.
   */
  readonly unresponsiveMs: (id: NodeId) => number;
  /** Returns for how long a node had sent heartbeats without a gap, at its last one. */
  readonly steadyContactMs: (id: NodeId) => number;
  /** Returns the time since the sent files of a volume were last checked for writes, or Infinity. Absent means 0. */
  readonly fileCheckAgeMs?: (id: VolumeId) => number;
  /** Returns for how long a node has reported that Docker does not answer, or Infinity. Absent means Infinity. */
  readonly engineDownMs?: (id: NodeId) => number;
  /** True while more than half of the main site's nodes are not responding. No task is replaced then. */
  readonly failoverSuspended: boolean;
  /** The generation of the newest routes, or 0 if there are none yet. */
  readonly routesGeneration: number;
  /** A sequence number that increases with each start of the coordinator. */
  readonly epoch: number;
};

/** Creates a state without records. */
export function emptyState(): MutableState {
  return {
    ...(Object.fromEntries(LIST_KINDS.map((kind) => [kind, new Map()])) as Pick<MutableState, ListKind>),
    cluster: new Map(),
    service: new Map(),
    serviceVersion: new Map(),
    rollout: new Map(),
    deployment: new Map(),
    task: new Map(),
    taskStatus: new Map(),
    node: new Map(),
    nodeStatus: new Map(),
    volume: new Map(),
    volumePin: new Map(),
    removedNode: new Map(),
    volumeDeletion: new Map(),
    volumeTransfer: new Map(),
    volumeBackup: new Map(),
    volumeReplica: new Map(),
    image: new Map(),
    network: new Map(),
    quarantinedAddress: new Map(),
    configFile: new Map(),
    secret: new Map(),
    secretValue: new Map(),
    job: new Map(),
    run: new Map(),
    userToken: new Map(),
    registryLogin: new Map(),
    issuerKey: new Map(),
    certificate: new Map(),
    acmeAccount: new Map(),
    authority: new Map(),
    clusterKey: new Map(),
  };
}

export const RECORD_KINDS = Object.keys(emptyState()) as readonly RecordKind[];

/** Returns a shallow copy that a planner test or a dry run may change. The immutable records are shared. */
export function copyState(state: State): MutableState {
  // `new Map(map)` is much faster than copying record by record
  return Object.fromEntries(RECORD_KINDS.map((kind) => [kind, new Map<string, unknown>(state[kind])])) as MutableState;
}

/** Applies one committed change. */
export function applyChange(state: MutableState, change: Change): void {
  switch (change.op) {
    case "put":
      (state[change.kind] as Map<string, unknown>).set(change.record.id, change.record);
      return;
    case "delete":
      state[change.kind].delete(change.id);
      return;
    default:
      assertNever(change);
  }
}

/** Applies changes in order. */
export function applyChanges(state: MutableState, changes: readonly Change[]): void {
  for (const change of changes) applyChange(state, change);
}

/** Returns the key of a service version's record. */
export function versionKey(serviceId: string, version: number): string {
  return `${serviceId}/${version}`;
}

/** Returns undefined until the cluster is initialised. Code that runs only afterwards calls `clusterOf`. */
export function findCluster(state: Pick<State, "cluster">): Cluster | undefined {
  return state.cluster.values().next().value;
}

export function volumeByName(state: Pick<State, "volume">, name: string | undefined): Volume | undefined {
  for (const volume of state.volume.values()) if (volume.name === name) return volume;
  return undefined;
}

// Checks the lease invariants. S4: while an agent's lease is valid, its coordinator does not treat the node as lost.
// S20: while most nodes of the main site are silent no task is replaced, and afterwards each node that is still silent gets a full lease
// again. Time in which the coordinator was paused is no part of a lease.

import { asId, type NodeId } from "#core/base/ids.ts";
import { leaseMsOf } from "#core/facts/nodes/sites.ts";
import { nodesWith } from "#core/facts/volumes/copies.ts";
import { LEASE_MS } from "#core/model/nodes/lease.ts";
import type { Task } from "#core/model/records.ts";
import { type Presence, versionKey } from "#core/model/world.ts";
import type { AgentFrame } from "#core/protocol/frames.ts";
import type { Commit } from "#ports/store.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import type { ViolationRecorder } from "./violation.ts";

/** The maximum error over one lease of two clocks that each drift by 2000 ppm, plus rounding to milliseconds. */
const CLOCK_ERROR_MS = LEASE_MS * 0.004 + 2;
/**
 * After this time the coordinator must count a node as silent. It includes the coordinator's tick and the offset
 * between two heartbeats.
 */
const CLEARLY_SILENT_MS = 4_200;
/** The shortest time after which the coordinator may count a node as silent. */
const POSSIBLY_SILENT_MS = 3_500 - CLOCK_ERROR_MS;

const POLL_INTERVAL_MS = 250;

type LeaseTracking = {
  readonly coordinating: RunningCoordinator;
  readonly heardMs: Map<NodeId, number>;
  presence: ReadonlyMap<NodeId, Presence> | undefined;
  /**
   * The simulation time of the next check even if no presence changes, because an agent may renew its lease in between.
   */
  lookAgainMs: number;
  failoverSuspended: boolean;
  /** For nodes that were clearly silent when failover resumed, the time at which they got a full lease again. */
  readonly renewedMs: Map<NodeId, number>;
  /** The same for borderline nodes, which the coordinator may or may not have counted as silent. */
  readonly perhapsRenewedMs: Map<NodeId, number>;
};

export class LeaseChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #watches = new Map<string, LeaseTracking>();
  readonly #hostOf = new Map<NodeId, Host>();

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    for (const host of cluster.nodes) this.#hostOf.set(host.id, host);
  }

  override coordinatorStarted(coordinating: RunningCoordinator): void {
    this.#watches.set(coordinating.nonce, {
      coordinating,
      heardMs: new Map(),
      presence: undefined,
      lookAgainMs: 0,
      failoverSuspended: false,
      renewedMs: new Map(),
      perhapsRenewedMs: new Map(),
    });
  }

  /**
   * Records heartbeats. That of a lost node only perhaps renews its lease, because it counts as back only after its task
   * report is committed. A coordinator that has just started accepts heartbeats from all nodes, whatever the store says.
   */
  override coordinatorReceived(coordinating: RunningCoordinator, id: NodeId, frame: AgentFrame): void {
    const { coordinator, queue } = coordinating;
    const isLost = coordinator.worldOf(queue.state).presence.get(id) === "lost";
    if (frame.type !== "heartbeat") return;
    const watch = this.#watches.get(coordinating.nonce);
    const times = isLost && isMarkedLost(coordinating, id) ? watch?.perhapsRenewedMs : watch?.heardMs;
    times?.set(id, this.#cluster.simulation.nowMs);
  }

  /**
   * Runs after each event. Checks S4 for each coordinator whose view of the nodes changed or whose next check is due.
   */
  poll(): void {
    for (const [nonce, watch] of this.#watches) {
      const { coordinating } = watch;
      if (!coordinating.lifetime.isAlive) {
        this.#watches.delete(nonce);
        continue;
      }
      const { coordinator, queue } = coordinating;
      const { presence, failoverSuspended } = coordinator.worldOf(queue.state);
      const { nowMs } = this.#cluster.simulation;
      const isSame = presence === watch.presence && failoverSuspended === watch.failoverSuspended;
      if (isSame && nowMs < watch.lookAgainMs) continue;
      watch.presence = presence;
      watch.lookAgainMs = nowMs + POLL_INTERVAL_MS;
      if (watch.failoverSuspended && !failoverSuspended) this.#renew(watch);
      watch.failoverSuspended = failoverSuspended;
      for (const [id, now] of presence) if (now === "lost") this.#checkLeaseExpired(id, coordinating);
    }
  }

  #renew(watch: LeaseTracking): void {
    const nowMs = this.#cluster.simulation.nowMs;
    for (const id of watch.presence?.keys() ?? []) {
      const unresponsiveMs = nowMs - this.#silentSinceMs(watch.coordinating, id);
      const isPerhapsHeard = nowMs - (watch.perhapsRenewedMs.get(id) ?? -Infinity) <= CLEARLY_SILENT_MS;
      if (unresponsiveMs > CLEARLY_SILENT_MS && !isPerhapsHeard) watch.renewedMs.set(id, nowMs);
      else if (unresponsiveMs > POSSIBLY_SILENT_MS) watch.perhapsRenewedMs.set(id, nowMs);
    }
  }

  /** In a pair, the acting coordinator must also respect the leases that the other member has granted. */
  #checkLeaseExpired(id: NodeId, coordinating: RunningCoordinator): void {
    const host = this.#hostOf.get(id);
    const core = host?.core;
    if (host === undefined || core === undefined) return;
    const isActingMember = this.#cluster.pair !== undefined && coordinating === this.#cluster.running;
    if (core.epochs.newest?.nonce !== coordinating.nonce && !isActingMember) return;
    // A paused virtual machine does not notice that its lease has expired.
    if (
      this.#findings.exempts(
        "S4 machine stood still",
        host.clock.hasStoodStillWithin(host.plan.site === undefined ? LEASE_MS * 2 : Infinity),
      )
    )
      return;
    const leftMs = core.lease.endsBootMs - host.clock.bootMs();
    this.#findings.check(
      "S4 lease of a lost node",
      leftMs <= CLOCK_ERROR_MS,
      () => `${host.name} is called lost and has ${leftMs} ms of its lease left`,
    );
  }

  override commitSubmitted(coordinating: RunningCoordinator, commit: Commit): void {
    const { state } = coordinating.queue;
    for (const change of commit.changes) {
      if (change.op === "delete") continue;
      if (change.kind === "task") {
        const before = state.task.get(change.record.id);
        if (before === undefined) this.#checkReplacement(coordinating, change.record, commit);
        else this.#checkLeaseExpiryStop(coordinating, before, change.record);
      }
      if (change.kind === "nodeStatus" && change.record.lastSeenAtMs !== undefined) {
        if (state.nodeStatus.get(change.record.id)?.lastSeenAtMs === undefined)
          this.#checkDeclaredLost(coordinating, asId<"node">(change.record.id), change.record.lastSeenAtMs);
      }
    }
  }

  /**
   * Returns the time of the node's last heartbeat, or of the coordinator's start or resume if that is later. A pause in
   * which the boot clock stood still does not count, because the coordinator cannot detect it and restarts no lease.
   */
  #lastContactMs({ nonce, startedMs, machine }: RunningCoordinator, id: NodeId): number {
    const isUndetected = machine.clock.hasStoodStillWithin(this.#cluster.simulation.nowMs - machine.resumedMs + 1);
    return Math.max(this.#watches.get(nonce)?.heardMs.get(id) ?? 0, startedMs, isUndetected ? 0 : machine.resumedMs);
  }

  /** Returns when the node last had a full lease: at its last heartbeat, or when failover resumed. */
  #fullLeaseMs(coordinating: RunningCoordinator, id: NodeId): number {
    return Math.max(
      this.#lastContactMs(coordinating, id),
      this.#watches.get(coordinating.nonce)?.renewedMs.get(id) ?? 0,
    );
  }

  /** Returns since when the coordinator must have noticed a node's silence. It notices none during any kind of pause. */
  #silentSinceMs(coordinating: RunningCoordinator, id: NodeId): number {
    return Math.max(this.#fullLeaseMs(coordinating, id), coordinating.machine.resumedMs);
  }

  #checkReplacement(coordinating: RunningCoordinator, task: Task, commit: Commit): void {
    const { state } = coordinating.queue;
    const before = task.replaces === undefined ? undefined : state.task.get(task.replaces);
    if (before?.nodeId === undefined || !isMarkedLost(coordinating, before.nodeId)) return;
    if (task.startCause !== "node_lost") return;
    // There is no wait for a task that an update stopped. The update, or its rollback, continues on other nodes.
    const now = taskAfterCommit(commit, before);
    if (now.desired !== "running" && now.stopCause !== "lease_expired") return;
    // A task that was stopped earlier was already checked then.
    if (before.desired === "running") this.#checkFailoverDelay(coordinating, task, before.nodeId);
    // A task whose lease has expired is over in any case, so its replacement may be created and wait for the data.
    if (before.desired === "running" && (now.desired === "running" || task.nodeId !== undefined))
      this.#checkDataAvailable(coordinating, before, task);
    // The coordinator still counts a node that was removed since its last presence check.
    const judged = coordinating.coordinator.worldOf(state).presence.keys();
    const counted = [...judged].filter(
      (id) => state.node.get(id)?.confirmedDeadAtMs === undefined && this.#hostOf.get(id)?.plan.site === undefined,
    );
    const { nowMs } = this.#cluster.simulation;
    const perhapsRenewedMs = this.#watches.get(coordinating.nonce)?.perhapsRenewedMs;
    const unresponsiveMs = (id: NodeId): number =>
      nowMs - Math.max(this.#silentSinceMs(coordinating, id), perhapsRenewedMs?.get(id) ?? 0);
    const silent = counted.filter((id) => unresponsiveMs(id) > CLEARLY_SILENT_MS);
    this.#findings.check(
      "S20 silent majority",
      silent.length * 2 <= counted.length,
      () => `${silent.length} of ${counted.length} nodes are silent, and a task is made: ${task.desiredReason}`,
    );
  }

  /** A task whose data is only on lost nodes must not be replaced. */
  #checkDataAvailable(coordinating: RunningCoordinator, before: Task, task: Task): void {
    const { volume, volumePin } = coordinating.queue.state;
    const pins = [...volume.values()].flatMap(({ id, name }) =>
      before.volumes.includes(name) ? [nodesWith(volumePin.get(id), "current")] : [],
    );
    const isThere = (nodeIds: readonly NodeId[]): boolean =>
      nodeIds.length === 0 || nodeIds.some((id) => !isMarkedLost(coordinating, id));
    this.#findings.check(
      "S12 data on a lost node",
      pins.every(isThere),
      () => `a task is made without its data: ${task.desiredReason}`,
    );
  }

  #checkLeaseExpiryStop(coordinating: RunningCoordinator, before: Task, task: Task): void {
    const isEnd = before.desired === "running" && task.desired !== "running";
    if (isEnd && task.nodeId !== undefined && task.stopCause === "lease_expired")
      this.#checkFailoverDelay(coordinating, task, task.nodeId);
  }

  /** Checks that the coordinator waited for the service's failover delay. */
  #checkFailoverDelay(coordinating: RunningCoordinator, task: Task, id: NodeId): void {
    const { state } = coordinating.queue;
    const service = state.service.get(task.serviceId);
    const version = state.serviceVersion.get(versionKey(task.serviceId, service?.version ?? 0));
    const afterMs = version?.spec.replaceAfterMs ?? 0;
    const unresponsiveMs = this.#cluster.simulation.nowMs - this.#lastContactMs(coordinating, id);
    this.#findings.check(
      "S20 delay on a lost node",
      unresponsiveMs >= afterMs * 0.996 - 2,
      () =>
        `a task is replaced after ${Math.round(unresponsiveMs)} ms, and its service waits ${afterMs}: ${task.desiredReason}`,
    );
  }

  #checkDeclaredLost(coordinating: RunningCoordinator, id: NodeId, atWallMs: number): void {
    // A slow disk can delay the commit, so use the time of the decision.
    const { nowMs } = this.#cluster.simulation;
    const judgedMs = nowMs - Math.max(0, coordinating.clock.nowMs() - atWallMs);
    const fullLeaseMs = this.#fullLeaseMs(coordinating, id);
    if (judgedMs < fullLeaseMs) return;
    const unresponsiveMs = judgedMs - fullLeaseMs - coordinating.machine.delayMsBetween(fullLeaseMs, judgedMs);
    const name = this.#hostOf.get(id)?.name ?? id;
    this.#findings.check(
      "S20 full lease",
      unresponsiveMs >= leaseMsOf(coordinating.queue.state.node.get(id) ?? {}) - CLOCK_ERROR_MS,
      () =>
        `${name} is declared lost ${Math.round(unresponsiveMs)} ms after it had a full lease, without the coordinator's pauses`,
    );
  }
}

/**
 * Returns the task as it is after the commit. If a drain stops it in this commit, its replacement is not due to a lost
 * node.
 */
function taskAfterCommit({ changes }: Commit, task: Task): Task {
  const records = changes.flatMap((change) => (change.op === "put" && change.kind === "task" ? [change.record] : []));
  return records.findLast(({ id }) => id === task.id) ?? task;
}

/** Also checks the presence in memory, because the loss may be saved only in the current commit. */
function isMarkedLost({ coordinator, queue: { state } }: RunningCoordinator, id: NodeId): boolean {
  const isUnseen = state.nodeStatus.get(id)?.lastSeenAtMs !== undefined;
  return isUnseen || coordinator.worldOf(state).presence.get(id) === "lost";
}

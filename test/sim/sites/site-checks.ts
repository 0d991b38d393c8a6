// Checks the invariants of edge nodes. E1: an outage that is shorter than the lease loses no node. E2: a longer one
// replaces only tasks that another node can take. E3: nothing in the main site waits for an edge node.

import type { NodeId } from "#core/base/ids.ts";
import { gatewaysOf, leaseMsOf } from "#core/facts/nodes/sites.ts";
import type { Task } from "#core/model/records.ts";
import type { Commit } from "#ports/store.ts";
import { DeadlineCheck, type DeadlineRule } from "../checks/deadline-check.ts";
import { isOutOfAllRoutes } from "../checks/node-gone.ts";
import { nameOf, specOf } from "../checks/slot-facts.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import { GOOD_DISK } from "../fakes/agent-files.ts";
import { GOOD_STORE } from "../fakes/sim-store.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";

const POLL_INTERVAL_MS = 100;
/** A link must work for this long to end an outage, because the coordinator needs time to notice it. */
const RECONNECT_MS = 20_000;
/** A node that has returned takes the tasks of other lost edge nodes after a minute. This allows for a slow commit. */
const RETURNED_MS = 45_000;

type Outage = { readonly fromMs: number; readonly toMs: number };

export class SiteChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #edgeHosts: readonly Host[];
  /** The last period in which the coordinator could not have had a session with each edge node. */
  readonly #outages = new Map<NodeId, Outage>();
  readonly #returnedMs = new Map<string, number>();
  /** A stop waits ten seconds at most, so the occasional look at the other deadlines would miss it. */
  readonly #stops: DeadlineCheck;
  #polledMs = 0;

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    this.#stops = new DeadlineCheck(findings, cluster, STOP_RULE);
    this.#edgeHosts = cluster.nodes.filter(({ plan }) => plan.site !== undefined);
  }

  poll(): void {
    const { nowMs } = this.#cluster.simulation;
    if (nowMs - this.#polledMs < POLL_INTERVAL_MS) return;
    for (const host of this.#edgeHosts.filter((one) => !this.#isReachable(one))) {
      const last = this.#outages.get(host.id);
      const continues = last !== undefined && nowMs - last.toMs < RECONNECT_MS;
      this.#outages.set(host.id, { fromMs: continues ? last.fromMs : this.#polledMs, toMs: nowMs });
    }
    this.#stops.poll();
    this.#polledMs = nowMs;
  }

  #isReachable({ address, core, agentLife, frozenMs, files }: Host): boolean {
    const { simulation, machine, state } = this.#cluster;
    const { network, nowMs } = simulation;
    const isHostSlow = files.health.fault !== undefined || files.health.syncMs > GOOD_DISK.syncMs;
    const isStoreSlow = machine.file.health.fault !== undefined || machine.file.health.syncMs > GOOD_STORE.syncMs;
    if (core === undefined || Math.max(agentLife?.pausedUntilMs ?? 0, frozenMs) > nowMs) return false;
    if (isHostSlow || isStoreSlow || network.isDegraded) return false;
    return gatewaysOf(state).some(({ address: { host: gateway } }) =>
      network.isOpen([machine.address, gateway, address, gateway, machine.address]),
    );
  }

  override commitSubmitted(coordinating: RunningCoordinator, { changes }: Commit): void {
    if (coordinating.machine !== this.#cluster.machine) return;
    const { state } = coordinating.queue;
    for (const change of changes) {
      if (change.op !== "put") continue;
      if (change.kind === "task" && !state.task.has(change.record.id)) this.#checkReplacement(change.record);
      if (change.kind !== "nodeStatus") continue;
      const { id, lastSeenAtMs } = change.record;
      const wasLost = state.nodeStatus.get(id)?.lastSeenAtMs !== undefined;
      if (!wasLost && lastSeenAtMs !== undefined) this.#checkOutage(coordinating, id);
      if (wasLost && lastSeenAtMs === undefined) this.#returnedMs.set(id, this.#cluster.simulation.nowMs);
    }
  }

  #checkOutage({ coordinator }: RunningCoordinator, id: NodeId): void {
    const node = this.#cluster.state.node.get(id);
    if (node?.edge === undefined || coordinator.refusalReasonOf(id) !== undefined) return;
    const { fromMs = 0, toMs = 0 } = this.#outages.get(id) ?? {};
    this.#findings.check(
      "E1 short outage",
      toMs - fromMs >= leaseMsOf(node) - POLL_INTERVAL_MS * 10,
      () =>
        `${node.name} is lost after an outage of ${Math.round(toMs - fromMs)} ms, with a lease of ${leaseMsOf(node)}`,
    );
  }

  #checkReplacement(task: Task): void {
    const { state, simulation } = this.#cluster;
    const before = state.task.get(task.replaces ?? "");
    const node = state.node.get(before?.nodeId ?? "");
    if (before?.desired !== "running" || node?.edge === undefined || node.confirmedDeadAtMs !== undefined) return;
    if (task.startCause !== "node_lost" || specOf(state, before)?.template.onLeaseLost === "stop") return;
    this.#findings.check(
      "E2 replacement fits",
      task.nodeId !== undefined || task.waitsFor !== undefined,
      () => `a task that fits nowhere ${task.desiredReason}`,
    );
    const target = state.node.get(task.nodeId ?? "");
    const backForMs = simulation.nowMs - (this.#returnedMs.get(task.nodeId ?? "") ?? -Infinity);
    this.#findings.check(
      "E2 returned node",
      target?.edge === undefined || backForMs >= RETURNED_MS,
      () => `a task on ${target?.name}, which returned ${Math.round(backForMs)} ms ago, ${task.desiredReason}`,
    );
  }
}

const STOP_RULE: DeadlineRule = {
  check: "E3 stop",
  withinMs: 1_000,
  find: (running) => {
    const { state } = running.queue;
    const tasks = [...state.task.values()].filter(
      (task) => task.desired === "running" && isOutOfAllRoutes(running, state, task),
    );
    return new Map(
      tasks.map((task) => [task.id, `the stop of ${nameOf(state, task)} waits, and no node around it routes to it`]),
    );
  },
};

export const FAILOVER_RULE: DeadlineRule = {
  check: "E3 failover",
  withinMs: 1_000,
  find: ({ queue: { state }, coordinator }) => {
    const { failoverSuspended, unresponsiveMs } = coordinator.worldOf(state);
    const nodes = [...state.node.values()].filter(({ edge }) => edge === undefined);
    const isNeedless = failoverSuspended && nodes.every(({ id }) => unresponsiveMs(id) < 3_000);
    return new Map(isNeedless ? [["failover", "failover is suspended, and the whole main site responds"]] : []);
  },
};

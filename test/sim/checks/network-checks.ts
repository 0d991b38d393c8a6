// Checks the routing rules in the nodes' kernels. S14: no node routes a service to another service's container. S15:
// before a task is stopped on purpose, all reachable nodes remove it from their rules or the timeout passes. In steady
// state nodes route only to working tasks. A node also drops a dead task soon after the task's node detects that or
// falls silent, even without a coordinator, provided that the two nodes are connected.

import { hasReleasedResources } from "#core/facts/services/tasks.ts";
import type { Commit } from "#ports/store.ts";
import { TEST_CONNECTION_INTERVAL_MS } from "#workers/agent/peers/health-publisher.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import { isDownWithEngine, isInOtherSite } from "./node-gone.ts";
import type { ViolationRecorder } from "./violation.ts";

/** The longest time that the coordinator waits for nodes to acknowledge new routes. */
const DEREGISTRATION_TIMEOUT_MS = 10_000;
/** Time to reconnect to a peer, receive its health report and apply the rules. */
const PEER_REPORT_MS = 8_000;
/** Peer intervals allowed for a silent node: detecting the silence, two failed probes, and applying the rules. */
const SILENT_INTERVALS = 6;
/** Peer intervals in which a new agent finds a dead task by probes. */
const START_INTERVALS = 4;
const POLL_INTERVAL_MS = 500;

/** When a stale rule was first seen, and which processes of the two agents ran then. */
type StaleRule = {
  readonly sinceMs: number;
  readonly lifetime: Host["agentLife"];
  readonly ownersLife: Host["agentLife"];
  /** The other agents that ran. An idle node relies on one of them to watch the owner. */
  readonly watchers: readonly Host["agentLife"][];
};

export class NetworkChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  #polledMs = 0;
  /** Rules for dead tasks that the node is able to remove, keyed by node and task. */
  readonly #staleRules = new Map<string, StaleRule>();
  readonly #agentStarts = new Map<Host, { readonly lifetime: Host["agentLife"]; readonly atMs: number }>();

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
  }

  override containerStarted(_host: Host, container: SimContainer): void {
    for (const host of this.#members()) this.#checkRuleTarget(host, container);
  }

  override rulesChanged(host: Host): void {
    if (!this.#members().includes(host)) return;
    for (const { engine } of this.#members())
      for (const container of engine.running) this.#checkRuleTarget(host, container);
  }

  /**
   * A commit is submitted at the instant it is built, so the current kernel rules are those that the decision was based
   * on.
   */
  override commitSubmitted(coordinating: RunningCoordinator, { changes }: Commit): void {
    if (coordinating.machine !== this.#cluster.machine) return;
    const { coordinator } = coordinating;
    const { state } = coordinating.queue;
    // The coordinator does not wait for a node that is removed in the same commit.
    const leaving = new Set(changes.flatMap((one) => (one.kind === "node" && one.op === "delete" ? [one.id] : [])));
    for (const change of changes) {
      if (change.kind !== "task" || change.op !== "put") continue;
      const { id, nodeId, desired, deregistration, endedAtMs } = change.record;
      if (desired !== "shutdown" || deregistration === undefined || endedAtMs === undefined || nodeId === undefined)
        continue;
      if (leaving.has(nodeId)) continue;
      // Such a task serves nobody, so its stop does not wait for the routes, as on a lost node.
      if (this.#findings.exempts("S15 engine down", isDownWithEngine(state, change.record))) continue;
      if (endedAtMs !== coordinating.clock.nowMs() || !coordinator.isReady(nodeId)) continue;
      if (endedAtMs - deregistration.startedAtMs >= DEREGISTRATION_TIMEOUT_MS) continue;
      for (const host of this.#members()) {
        // The coordinator does not wait for a node that the operator declared dead, even if it is alive.
        if (!coordinator.isReady(host.id) || state.node.get(host.id)?.confirmedDeadAtMs !== undefined) continue;
        if (isInOtherSite(state, host.id, change.record)) continue;
        const rule = [...host.rules.table.values()].find(({ taskId }) => taskId === id);
        this.#findings.check(
          "S15 rules on the hosts",
          // The last task keeps the clients that the ingress cannot hold.
          change.record.isLastServing
            ? !host.rules.proxied.includes(change.record.address ?? "")
            : rule?.standing !== "in",
          () => `a task of ${rule?.name} is stopped, and ${host.name} still routes to it`,
        );
      }
    }
  }

  /** Call it often. It runs the check at most once per poll interval. */
  poll(): void {
    const { nowMs } = this.#cluster.simulation;
    if (nowMs - this.#polledMs < POLL_INTERVAL_MS) return;
    this.#polledMs = nowMs;
    for (const host of this.#members())
      if (this.#agentStarts.get(host)?.lifetime !== host.agentLife)
        this.#agentStarts.set(host, { lifetime: host.agentLife, atMs: nowMs });
    const left = new Set<string>();
    const runs = new Set(
      this.#cluster.nodes.flatMap(({ engine }) =>
        engine.running.flatMap((container) => container.request?.task.taskId ?? []),
      ),
    );
    for (const host of this.#members())
      for (const [address, { taskId, name, standing }] of host.rules.table) {
        if (standing !== "in" || runs.has(taskId as never)) continue;
        const owner = this.#ownerOf(address);
        const withinMs = owner === undefined ? undefined : this.#removalDeadlineMs(host, owner, taskId);
        if (owner === undefined || withinMs === undefined) continue;
        // Restart the deadline when a silent node returns or an agent restarts, because they must exchange health
        // reports first.
        const key = `${host.name}/${taskId}/${withinMs}`;
        left.add(key);
        const known = this.#staleRules.get(key);
        const isSame = known !== undefined && known.lifetime === host.agentLife && known.ownersLife === owner.agentLife;
        const hasLostWatcher = isSame && !host.hasMeshTraffic && known.watchers.some((life) => life?.isAlive === false);
        const sinceMs =
          isSame && !this.#findings.exempts("S14 watcher died too", hasLostWatcher) ? known.sinceMs : nowMs;
        const watchers = this.#members()
          .filter((other) => other !== owner && other.plan.site === host.plan.site && other.agentLife?.isAlive === true)
          .map(({ agentLife }) => agentLife);
        this.#staleRules.set(key, { sinceMs, lifetime: host.agentLife, ownersLife: owner.agentLife, watchers });
        this.#findings.check(
          "S14 route to a dead task",
          nowMs - sinceMs <= withinMs || this.#findings.exempts("S14 agent just started", this.#hasJustStarted(host)),
          () => `${host.name} still routes to a task of ${name} that ended long ago`,
        );
      }
    for (const key of this.#staleRules.keys()) if (!left.has(key)) this.#staleRules.delete(key);
  }

  /** A peer may still wait for the previous agent's handshake. The new agent then finds that peer silent, and probes. */
  #hasJustStarted(host: Host): boolean {
    const { nowMs, peerIntervalMs } = this.#cluster.simulation;
    return nowMs - (this.#agentStarts.get(host)?.atMs ?? 0) <= START_INTERVALS * peerIntervalMs;
  }

  #ownerOf(address: string): Host | undefined {
    return this.#cluster.nodes.find((each) => address.startsWith(`10.210.${each.meshAddress.split(".")[3]}.`));
  }

  /** Returns the time within which the host must remove the task's rule, or undefined while a fault prevents that. */
  #removalDeadlineMs(host: Host, owner: Host, taskId: string): number | undefined {
    const { simulation } = this.#cluster;
    const { network, nowMs, peerIntervalMs } = simulation;
    const isAwake = ({ core, agentLife }: Host): boolean =>
      core !== undefined && (agentLife?.pausedUntilMs ?? 0) <= nowMs;
    // An agent that lost its files cannot write rules until a coordinator has sent both its routes and its assignments.
    const canWriteRules = host.core?.routes.version !== undefined && host.core.assignments.node !== undefined;
    if (!isAwake(host) || !canWriteRules || host.rules.trouble > 0 || network.isDegraded) return undefined;
    if (owner === host || owner.plan.site !== host.plan.site || !this.#cluster.state.node.has(owner.id))
      return undefined;
    const isSilent = !owner.isUp || owner.agentLife?.isAlive !== true;
    // An idle node relies on other nodes to watch its peers. Only a test connection shows that it is cut off from them.
    const isRelyingOnOthers = !host.hasMeshTraffic && (network.hasCuts || host.dropsMeshInput);
    const silenceMs = SILENT_INTERVALS * peerIntervalMs + (isRelyingOnOthers ? TEST_CONNECTION_INTERVAL_MS.idle : 0);
    if (isSilent) return silenceMs;
    if (host.dropsMeshInput) return undefined;
    if (!network.isOpen([owner.address, host.address, owner.address]) || !isAwake(owner)) return undefined;
    // A restarted agent reports nothing until its engine responds, so it counts as silent.
    if (owner.core?.readyTaskIds === undefined) return silenceMs;
    const status = [...(owner.core?.runs.all.values() ?? [])].find((run) => run.status.id === taskId)?.status;
    const isKnown = status !== undefined && status.state !== "running" && owner.core?.assignments.version !== undefined;
    return isKnown ? PEER_REPORT_MS : undefined;
  }

  #members(): readonly Host[] {
    const { node } = this.#cluster.state;
    return this.#cluster.nodes.filter((host) => host.isUp && node.has(host.id));
  }

  #isConsideredStopped(container: SimContainer): boolean {
    const task =
      container.request === undefined ? undefined : this.#cluster.state.task.get(container.request.task.taskId);
    return task === undefined || hasReleasedResources(this.#cluster.state, task) || task.isAddressReleased === true;
  }

  #checkRuleTarget(host: Host, container: SimContainer): void {
    const address = container.request?.task.address;
    const rule = address === undefined ? undefined : host.rules.table.get(address);
    if (rule === undefined) return;
    this.#findings.count("S14 target of a route");
    if (rule.serviceId === container.labels["davit.service.id"]) return;
    // If a live node is declared dead, its tasks count as stopped. They run until it reconnects and must get no
    // traffic.
    if (
      rule.standing !== "in" &&
      this.#findings.exempts("S14 task counts as stopped", this.#isConsideredStopped(container))
    )
      return;
    this.#findings.report("S14", `${host.name} has ${rule.name} at ${address}, where ${container.name} runs`);
  }
}

/** For the steady state: returns a message for each node that routes to a task which does not run. */
export function staleRuleMessages(hosts: readonly Host[]): readonly string[] {
  const good = new Set(
    hosts.flatMap(({ engine }) =>
      engine.running.flatMap((container) =>
        container.request === undefined ? [] : [container.request.task.taskId as string],
      ),
    ),
  );
  return hosts.flatMap((host) => {
    const dead = [...host.rules.table.values()].find(({ taskId, standing }) => standing === "in" && !good.has(taskId));
    return dead === undefined ? [] : [`${host.name} routes to a task of ${dead.name} that does not run`];
  });
}

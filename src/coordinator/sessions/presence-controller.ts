// Monitors the leases of the nodes. A lease is the period for which a node counts as alive, and each heartbeat renews
// the lease. The controller probes silent (unresponsive) nodes through other nodes, and records when a node is lost or
// returns. The code in `core/lease` decides each node's presence: `ready`, `silent` or `lost`.

import { reasonOf } from "#core/base/errors.ts";
import { asId, type NodeId } from "#core/base/ids.ts";
import { leaseMsOf } from "#core/facts/nodes/sites.ts";
import {
  hasFormerLeaseRunOut,
  heartbeatReceived,
  recordDisconnect,
  type LeaseHolder,
  type LeaseTable,
  indirectProbeFailed,
  isAnyNodeMissing,
  unresponsiveMsOf,
  startLeases,
  steadyContactMsOf,
  tickLeases,
} from "#core/lease/leases.ts";
import type { Change, EventDraft } from "#core/model/records.ts";
import { findCluster, type Presence, type State } from "#core/model/world.ts";
import type { Timer } from "#ports/clock.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import { LoopLoad } from "./loop-load.ts";
import { nodeEvent } from "./report-batcher.ts";

/**
 * Time between lease checks, which limits the delay before a lost node is noticed. With ten nodes, a check takes
 * microseconds.
 */
const TICK_MS = 250;
const LOSS_HISTORY_LIMIT = 5;
const SAVE_RETRY_MS = 1_000;

export type PresenceControllerInput = {
  /** Tries to reach a silent node through other nodes. Resolves with true if the node is connected afterwards. */
  readonly probeViaPeers: (id: NodeId) => Promise<boolean>;
  /** Connects to a disconnected node without any delay. */
  readonly dialAtOnce?: (id: NodeId) => void;
  /** True while a connection to the node waits for the coordinator, not for the node. */
  readonly waitsForCoordinator?: (id: NodeId) => boolean;
  /** True if the node's host announced a normal shutdown. */
  readonly isShuttingDown: (id: NodeId) => boolean;
  /** True if the node responds but refuses this coordinator. */
  readonly refusesCoordinator?: (id: NodeId) => boolean;
  /** True if an edge node has not answered an update in time. */
  readonly isAnswerOverdue?: (id: NodeId) => boolean;
  /** Called when a node's presence changes, or when failover is suspended or resumed. The planner should then run. */
  readonly onChange: () => void;
};

export class PresenceController extends Controller {
  readonly #input: PresenceControllerInput;
  readonly #load: LoopLoad;
  #leases: LeaseTable;
  #presence: ReadonlyMap<NodeId, Presence> = new Map();
  #connecting: ReadonlySet<NodeId> = new Set();
  #evaluateTimer: Timer | undefined;
  #isSavePending = false;
  /** The reason why the last commit failed. A repeating error is logged only once. */
  #lastSaveError: string | undefined;

  constructor(context: ControllerContext, input: PresenceControllerInput) {
    super(context, { name: "leases", firstRunAfterMs: TICK_MS, retryMs: TICK_MS });
    this.#input = input;
    this.#load = new LoopLoad(context.clock);
    this.#leases = startLeases(context.queue.state.node.values(), context.clock.bootMs());
  }

  /** Evaluates presence immediately, because the other controllers need it in their first run. */
  override start(): void {
    super.start();
    this.#load.expectTimer(TICK_MS);
    this.#evaluate();
  }

  override stop(): void {
    super.stop();
    this.#evaluateTimer?.cancel();
  }

  protected override reconcile(): NextRunMs {
    this.#evaluate();
    this.#load.expectTimer(TICK_MS);
    // Otherwise an idle coordinator would wake twice as often.
    if (isAnyNodeMissing(this.#leases)) this.#load.timeTurn();
    return TICK_MS;
  }

  get presence(): ReadonlyMap<NodeId, Presence> {
    return this.#presence;
  }

  /** Nodes that have not connected since this coordinator started, and may still do so. */
  get connecting(): ReadonlySet<NodeId> {
    return this.#connecting;
  }

  /**
   * A function that returns the time since a node's last heartbeat. The time is measured until now, not until the last
   * lease check, because timers depend on the result.
   */
  get unresponsiveMs(): (id: NodeId) => number {
    const table = this.#leases;
    const nowMs = this.context.clock.bootMs();
    return (id) => unresponsiveMsOf(table, id, nowMs, TICK_MS);
  }

  get steadyContactMs(): (id: NodeId) => number {
    const table = this.#leases;
    return (id) => steadyContactMsOf(table, id);
  }

  get failoverSuspended(): boolean {
    return this.#leases.failoverSuspended;
  }

  /**
   * Refreshes presence if a lease check is overdue. Call this before planning. Otherwise the planner could use stale
   * presence after this process was paused. Nodes would then seem silent only because of the pause, or seem connected
   * although they are not.
   */
  refreshIfStale(): void {
    if (this.context.clock.bootMs() - this.#leases.lastTickMs > TICK_MS) this.#evaluate();
  }

  /** Renews a node's lease, and returns the duration to grant. */
  heartbeat(id: NodeId): number {
    const node: LeaseHolder = this.context.queue.state.node.get(id) ?? { id };
    this.#leases = heartbeatReceived(this.#leases, node, this.context.clock.bootMs());
    if (this.#presence.get(id) !== "ready") this.#scheduleEvaluation();
    if (hasFormerLeaseRunOut(this.#leases, node)) this.#save();
    return leaseMsOf(node);
  }

  contactLost(id: NodeId): void {
    this.#leases = recordDisconnect(this.#leases, id);
    this.#scheduleEvaluation();
  }

  /** Evaluates at most once per event loop turn, because all connections may break at the same time. */
  #scheduleEvaluation(): void {
    this.#evaluateTimer ??= this.context.clock.after(0, () => {
      this.#evaluateTimer = undefined;
      if (!this.isStopped) this.#evaluate();
    });
  }

  #evaluate(): void {
    const { queue, clock } = this.context;
    const nodes = [...queue.state.node.values()];
    const deadNodeIds = new Set(nodes.filter((node) => node.confirmedDeadAtMs !== undefined).map((node) => node.id));
    const wasSuspended = this.#leases.failoverSuspended;
    const { isAnswerOverdue, waitsForCoordinator, dialAtOnce } = this.#input;
    const observations = { isAnswerOverdue, waitsForCoordinator, isBusy: this.#load.isBusy };
    const tick = tickLeases(this.#leases, nodes, deadNodeIds, clock.bootMs(), observations);
    this.#leases = tick.table;
    for (const id of tick.nodesToProbe) void this.#probe(id);
    for (const id of tick.nodesToDial) dialAtOnce?.(id);
    const changed = [...tick.presence].filter(([id, presence]) => this.#presence.get(id) !== presence);
    // Keep the same map while nothing changes, because the planner compares it by identity.
    if (changed.length > 0 || tick.presence.size !== this.#presence.size) this.#presence = tick.presence;
    if (wasSuspended !== tick.table.failoverSuspended) this.#emitFailoverEvent(tick.table.failoverSuspended);
    const previousConnectingCount = this.#connecting.size;
    this.#connecting = tick.connecting;
    if (
      changed.length === 0 &&
      wasSuspended === tick.table.failoverSuspended &&
      previousConnectingCount === tick.connecting.size
    )
      return;
    this.#save();
    this.#input.onChange();
  }

  async #probe(id: NodeId): Promise<void> {
    const isReachable = await this.#input.probeViaPeers(id).catch(() => false);
    if (isReachable) return;
    this.#leases = indirectProbeFailed(this.#leases, id);
    this.#scheduleEvaluation();
  }

  /**
   * The event type "cluster.valve_shut" means that failover is suspended, and "cluster.valve_open" that it has resumed.
   */
  #emitFailoverEvent(isSuspended: boolean): void {
    const { queue, log } = this.context;
    const message = isSuspended
      ? "failover is suspended: more than half of the nodes stopped responding at the same time, so the coordinator itself may be cut off. Run `davit node ls`. If a node is really dead, run `davit node confirm-dead NODE`"
      : "failover is active again: enough nodes respond";
    log.warn(message);
    const cluster = findCluster(queue.state);
    if (cluster === undefined) return;
    const event: EventDraft = {
      type: isSuspended ? "cluster.valve_shut" : "cluster.valve_open",
      subject: { kind: "cluster", id: cluster.id, name: cluster.name },
      message,
    };
    queue
      .commit(() => ({ changes: [], events: [event], result: undefined }))
      .catch(() => log.error("cannot save the failover event"));
  }

  /**
   * Saves which nodes are lost or have returned, so that users and the planner can see when a node was lost. Also saves
   * which former leases have run out.
   */
  #save(): void {
    // A pending commit reads the latest presence when it runs.
    if (this.#isSavePending) return;
    this.#isSavePending = true;
    const { queue, clock } = this.context;
    queue
      .commit((state) => {
        this.#isSavePending = false;
        // Use the time of the evaluation, which is earlier than now if the disk is slow. Round the result, because
        // `bootMs()` returns fractions.
        const evaluatedAtMs = Math.round(clock.nowMs() - (clock.bootMs() - this.#leases.lastTickMs));
        const { isShuttingDown, refusesCoordinator } = this.#input;
        const { changes, events } = presenceChanges(
          state,
          this.#presence,
          evaluatedAtMs,
          isShuttingDown,
          refusesCoordinator,
        );
        return { changes: [...changes, ...formerLeaseChanges(state, this.#leases)], events, result: undefined };
      })
      .then(() => void (this.#lastSaveError = undefined))
      .catch((error: unknown) => {
        const reason = reasonOf(error);
        if (reason !== this.#lastSaveError) this.context.log.error("cannot save the list of lost nodes", { reason });
        this.#lastSaveError = reason;
        this.#retrySave();
      });
  }

  /** Retries after a failure such as a full disk. Otherwise nothing would be saved until the next change. */
  #retrySave(): void {
    this.#isSavePending = true;
    this.context.clock.after(SAVE_RETRY_MS, () => {
      this.#isSavePending = false;
      if (!this.isStopped) this.#save();
    });
  }
}

/** Returns the changes that delete `formerLeaseMs` from the nodes whose former lease has run out. Pure. */
function formerLeaseChanges(state: State, leases: LeaseTable): readonly Change[] {
  return [...state.node.values()].flatMap((node) => {
    if (node.edge === undefined || !hasFormerLeaseRunOut(leases, node)) return [];
    const { formerLeaseMs: _, ...edge } = node.edge;
    return { op: "put", kind: "node", record: { ...node, edge } };
  });
}

/**
 * Returns the NodeStatus changes and events for nodes that were lost or have returned. `lastSeenAtMs` is set while a
 * node is lost. `lostAtMs` lists the times of its recent losses, without normal shutdowns. Pure.
 */
export function presenceChanges(
  state: State,
  presence: ReadonlyMap<NodeId, Presence>,
  nowMs: number,
  isShuttingDown: (id: NodeId) => boolean,
  isRefusing: (id: NodeId) => boolean = () => false,
): { changes: Change[]; events: EventDraft[] } {
  const changes: Change[] = [];
  const events: EventDraft[] = [];
  for (const [key, status] of state.nodeStatus) {
    const id: NodeId = asId(key);
    const current = presence.get(id);
    if (current === "lost" && status.lastSeenAtMs === undefined) {
      const lostAtMs = isShuttingDown(id) ? status.lostAtMs : [...status.lostAtMs, nowMs].slice(-LOSS_HISTORY_LIMIT);
      changes.push({ op: "put", kind: "nodeStatus", record: { ...status, lastSeenAtMs: nowMs, lostAtMs } });
      const cause = isRefusing(id)
        ? "it refuses this coordinator"
        : "it does not respond, and no other node reaches it";
      const effect =
        state.node.get(id)?.edge === undefined
          ? "Its tasks start on other nodes"
          : "Its tasks stay there, unless another node may run them";
      events.push(
        nodeEvent(
          state,
          id,
          "node.lost",
          isShuttingDown(id) ? "is off: its host was shut down" : `is lost: ${cause}. ${effect}`,
        ),
      );
    } else if (current === "ready" && status.lastSeenAtMs !== undefined) {
      const { lastSeenAtMs: _since, ...rest } = status;
      changes.push({ op: "put", kind: "nodeStatus", record: rest });
      events.push(nodeEvent(state, id, "node.returned", "is back: its running containers are kept"));
    }
  }
  return { changes, events };
}

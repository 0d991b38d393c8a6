// Wires together the commit queue, the controllers and the node sessions. This module makes no decisions itself. Nodes
// can accept or refuse a coordinator, and their answers are called votes.

import type { UsageView } from "#contract/monitoring/usage.ts";
import { deepEqual } from "#core/base/canonical.ts";
import type { ConnectionFailure, DavitError } from "#core/base/errors.ts";
import { ID_BYTES, idFromBytes, type NodeId } from "#core/base/ids.ts";
import { imagesToKeep } from "#core/commands/images/image-space.ts";
import { engineDownCondition, isLost, isOfflineEdgeNode, nodesWithOutdatedRoutes } from "#core/facts/nodes/nodes.ts";
import { siteOf } from "#core/facts/nodes/sites.ts";
import type { CoordinatorPause } from "#core/lease/acceptance.ts";
import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { Change, Node } from "#core/model/records.ts";
import type { StoredImage } from "#core/model/services/image.ts";
import type { NodeMetrics, AppliedGenerations, State, World } from "#core/model/world.ts";
import type { AgentDialer } from "#ports/node-session.ts";
import type { ConfirmPrimary } from "#ports/pair.ts";
import { type Adapters, commandContextFactory } from "../base/command-context.ts";
import type { CommitQueue } from "../base/commit-queue.ts";
import { FileCheckTimes } from "../base/file-check-times.ts";
import type { Controller, ControllerContext } from "../controllers/controller.ts";
import { configContentForTasks, AssignmentDocuments } from "../documents/assignment-documents.ts";
import { RoutesBuilder } from "../documents/routes-documents.ts";
import { secretValueForTasks } from "../documents/secret-values.ts";
import { isSentAsBlob } from "../images/blob-delivery-controller.ts";
import type { AgentAuth } from "../keys/trust.ts";
import { MeshConditionController } from "../monitoring/mesh-condition-controller.ts";
import { FunctionRuntimeController } from "../scheduler/function-runtime-controller.ts";
import { OneOffController } from "../scheduler/one-off-controller.ts";
import { PreviewController } from "../scheduler/preview-controller.ts";
import { RebalanceController } from "../scheduler/rebalance-controller.ts";
import { ScaleToZeroController } from "../scheduler/scale-to-zero-controller.ts";
import { SchedulerController } from "../scheduler/scheduler-controller.ts";
import { SidecarController } from "../scheduler/sidecar-controller.ts";
import { CoordinatorVotes } from "../sessions/coordinator-votes.ts";
import type { SessionEvents } from "../sessions/node-session.ts";
import { PresenceController } from "../sessions/presence-controller.ts";
import { ReportBatcher } from "../sessions/report-batcher.ts";
import { SessionsController } from "../sessions/sessions-controller.ts";
import { type ReconnectPolicy, Sessions, NodeTaskIndex } from "../sessions/sessions.ts";
import { ShuttingDownNodes } from "../sessions/shutting-down-nodes.ts";

export type CoordinatorInput = Adapters & {
  readonly queue: CommitQueue;
  readonly epochHistory: EpochHistory;
  readonly dialer: AgentDialer<Node>;
  /** Whether the node's host has answered, and the login waits for the dialer's limit on concurrent logins. */
  readonly isLoginQueued?: (node: Node) => boolean;
  readonly reconnectPolicy: ReconnectPolicy;
  readonly trust: AgentAuth;
  readonly confirmPrimary?: ConfirmPrimary | undefined;
  /** Whether this machine has all files of a stored image. */
  readonly hasLayers?: (image: StoredImage) => boolean;
  readonly hasStandby?: () => boolean;
  /** After a takeover: when this machine last heard the previous primary. */
  readonly primaryHeardAtBootMs?: number | undefined;
  readonly decrypt: (encrypted: string) => string;
  /** Called if this coordinator must exit because most agents have accepted another coordinator. */
  readonly onFatalError: (error: DavitError) => void;
  /** Notifies the SSH layer that a node was removed. */
  readonly onNodeRemoved: (id: NodeId) => void;
};

/** `isReadyWithRoutes` counts only routes (the network configuration) that the node applied in its latest session. */
export type ConnectionStatus = { readonly sessionCount: number; readonly isReadyWithRoutes: boolean };

type AppliedRevisions = {
  readonly byReadyNodes: Readonly<Record<string, number>>;
  readonly bySite: Readonly<Record<string, number>>;
  readonly byAllNodes: number;
};

export class Coordinator {
  readonly context: ControllerContext;
  /** The controllers, in start order. This list has only those that run both in production and in the simulator. */
  readonly controllers: readonly Controller[];
  readonly fileCheckTimes: FileCheckTimes;
  readonly #input: CoordinatorInput;
  readonly #metrics = new Map<NodeId, NodeMetrics>();
  readonly #taskMemoryBytes = new Map<string, number>();
  readonly #progress = new Map<NodeId, AppliedGenerations>();
  readonly #taskIndex: NodeTaskIndex;
  readonly #assignments: AssignmentDocuments;
  readonly #routes: RoutesBuilder;
  readonly #reports: ReportBatcher;
  readonly #presence: PresenceController;
  readonly #sessions: Sessions;
  readonly #votes: CoordinatorVotes;
  readonly #shuttingDownNodes: ShuttingDownNodes;
  readonly #scheduler: SchedulerController;
  readonly #scaleToZero: ScaleToZeroController;
  readonly #listeners = new Set<() => void>();
  readonly #connections = new Map<NodeId, ConnectionStatus>();
  /** The applied route revisions at the last check. Reset to undefined when node presence changes. */
  #lastAppliedRevisions: AppliedRevisions | undefined;
  #isRoutesCheckScheduled = false;

  constructor(input: CoordinatorInput) {
    this.#input = input;
    const { queue, clock, random, hasher, log } = input;
    this.fileCheckTimes = new FileCheckTimes(clock, input.primaryHeardAtBootMs);
    this.#taskIndex = new NodeTaskIndex(queue.state);
    this.#assignments = new AssignmentDocuments({ hasher, decrypt: input.decrypt });
    this.#routes = new RoutesBuilder(hasher, queue.state, input.decrypt, log.with({ part: "routes" }));
    this.#reports = new ReportBatcher(queue, clock, log.with({ part: "observations" }));
    this.#shuttingDownNodes = new ShuttingDownNodes({
      queue,
      log: log.with({ part: "shuttingDown" }),
      sendMovingTaskCount: (id, tasks) => this.#sessions.sendMovingTaskCount(id, tasks),
    });
    const context: ControllerContext = {
      queue,
      clock,
      log,
      worldOf: (state) => this.#refreshedWorldOf(state),
      onChange: (listener) => this.onChange(listener),
    };
    this.context = context;
    this.#scheduler = new SchedulerController(context, {
      random,
      nextRunTime: input.nextRunTime,
      onIdle: () => this.#shuttingDownNodes.sendCounts(),
    });
    this.#scaleToZero = new ScaleToZeroController(context);
    this.#votes = this.#createVotes();
    this.#sessions = this.#createSessions();
    this.#presence = new PresenceController(context, {
      probeViaPeers: (id) => this.#sessions.probeThrough(id),
      dialAtOnce: (id) => this.#sessions.dialAtOnce(id),
      waitsForCoordinator: (id) => this.#sessions.waitsForCoordinator(id),
      isShuttingDown: (id) => this.#shuttingDownNodes.ids.has(id),
      isAnswerOverdue: (id) => this.#sessions.isAnswerOverdue(id),
      refusesCoordinator: (id) => this.refusalReasonOf(id) !== undefined,
      onChange: () => {
        this.#lastAppliedRevisions = undefined;
        this.#notifyListeners();
      },
    });
    this.controllers = [
      this.#presence,
      new SessionsController(context, this.#sessions),
      this.#scheduler,
      this.#scaleToZero,
      new RebalanceController(context),
      new FunctionRuntimeController(context),
      new SidecarController(context),
      new PreviewController(context, commandContextFactory({ ...input, hasDnsHook: false })),
      new MeshConditionController(context),
      new OneOffController(context),
    ];
    queue.onCommit((changes) => this.#onCommit(changes));
  }

  #onCommit(changes: readonly Change[]): void {
    const { queue } = this.#input;
    this.#scheduler.trackChanges(changes);
    const affectedNodes = this.#taskIndex.trackChanges(changes, queue.state);
    this.#routes.trackChanges(changes, queue.state);
    if (changes.some((change) => change.kind === "node")) this.#onNodesChanged();
    // Agents receive new keys only when a session is opened.
    if (changes.some((change) => change.kind === "issuerKey")) this.#sessions.reopen("the signing keys changed");
    this.#sessions.pushRoutes();
    this.#sessions.pushAssignments(affectedNodes.changed);
    this.#sessions.pushAssignmentsSoon(affectedNodes.proven);
    this.#notifyListeners();
  }

  /**
   * Returns the planner's input: a committed state plus runtime data that is not stored, such as node presence
   * (reachability), metrics and the nodes that are shutting down.
   */
  worldOf(state: State): World {
    return {
      state,
      presence: this.#presence.presence,
      connecting: this.#presence.connecting,
      shuttingDown: this.#shuttingDownNodes.ids,
      metrics: this.#metrics,
      taskMemoryBytes: this.#taskMemoryBytes,
      appliedGenerations: this.#progress,
      unresponsiveMs: this.#presence.unresponsiveMs,
      steadyContactMs: this.#presence.steadyContactMs,
      fileCheckAgeMs: this.fileCheckTimes.ageMs,
      engineDownMs: (id) => this.#input.clock.nowMs() - (engineDownCondition(state, id)?.sinceMs ?? -Infinity),
      failoverSuspended: this.#presence.failoverSuspended,
      routesGeneration: this.#input.queue.revision,
      epoch: this.#input.epochHistory.at(-1)?.epoch ?? 0,
    };
  }

  /** Gives the planner the latest measurement of the tasks. */
  noteUsage({ tasks }: UsageView): void {
    this.#taskMemoryBytes.clear();
    for (const { serviceId, memoryBytes = 0 } of tasks)
      if (memoryBytes > (this.#taskMemoryBytes.get(serviceId) ?? 0)) this.#taskMemoryBytes.set(serviceId, memoryBytes);
  }

  /** Returns the state to show to users. While the disk is full, that state includes the agents' unsaved reports. */
  displayedState(): State {
    return this.#reports.withUnsavedReports(this.#input.queue.state);
  }

  /** Like `worldOf`, but refreshes node presence first, in case this process was paused. Use it for decisions. */
  #refreshedWorldOf(state: State): World {
    this.#presence.refreshIfStale();
    return this.worldOf(state);
  }

  /**
   * True if the planner has nothing to do until the next change or scheduled wake-up.
   * @internal The simulator checks it.
   */
  get isIdle(): boolean {
    return this.#scheduler.isIdle;
  }

  isReady(id: NodeId): boolean {
    // A removed node stays in the presence map for a moment, so check the state too.
    return this.#input.queue.state.node.has(id) && this.#presence.presence.get(id) === "ready";
  }

  /** True while a session with the node is open. */
  isConnected(id: NodeId): boolean {
    return this.#sessions.isOpen(id);
  }

  /** Connects to a disconnected node without waiting for the backoff. */
  dialNow(id: NodeId): void {
    this.#sessions.retry(id);
  }

  connectionStatusOf(id: NodeId): ConnectionStatus {
    const { sessionCount, isReadyWithRoutes } = this.#connections.get(id) ?? {
      sessionCount: 0,
      isReadyWithRoutes: false,
    };
    return { sessionCount, isReadyWithRoutes: isReadyWithRoutes && this.isReady(id) };
  }

  /**
   * For a disconnected node, returns why it is disconnected. For a connected node, returns error messages for any data
   * that cannot be sent to it. Empty if there is no problem.
   */
  statusMessageOf(id: NodeId): string {
    if (!this.#sessions.isOpen(id)) return this.refusalReasonOf(id) ?? this.#sessions.connectionErrorOf(id);
    if (isOfflineEdgeNode(this.worldOf(this.#input.queue.state), id)) return "it does not answer; its link may be down";
    return [...this.#sessions.assignmentProblemsOf(id), ...this.#routes.problems].join("; ");
  }

  connectionFailureOf(id: NodeId): ConnectionFailure | undefined {
    return this.#sessions.connectionFailureOf(id);
  }

  /** If the node refuses this coordinator, returns the reason and the command that fixes it. */
  refusalReasonOf(id: NodeId): string | undefined {
    return this.#votes.refusalReasonOf(id);
  }

  /**
   * Returns why the coordinator is paused, or undefined if it is not paused. The coordinator pauses all changes while
   * too few nodes accept it.
   */
  coordinatorPauseOf(id: NodeId): CoordinatorPause | undefined {
    return this.#votes.coordinatorPauseOf(id);
  }

  /** True if the node is disconnected because its agent version is incompatible with this coordinator. */
  needsUpgrade(id: NodeId): boolean {
    return this.#sessions.needsUpgrade(id);
  }

  /** Returns the names of the main site's connected nodes that have not yet applied the routes of this revision. */
  laggingNodes(revision: number): readonly string[] {
    return nodesWithOutdatedRoutes(this.worldOf(this.#input.queue.state), revision, []).map(({ name }) => name);
  }

  /** Returns the network errors that nodes have reported, keyed by node name. */
  networkErrors(): ReadonlyMap<string, string> {
    const { state } = this.#input.queue;
    const errors = [...state.node.values()].map(
      ({ id, name }) => [name, state.nodeStatus.get(id)?.networkError] as const,
    );
    return new Map(errors.flatMap(([name, reason]) => (reason === undefined ? [] : [[name, reason] as const])));
  }

  /** Returns how long a connected node has had unapplied routes. */
  routesLagMs(id: NodeId): number {
    return this.#sessions.routesLagMs(id);
  }

  /** Calls the listener after each commit and each change of node presence. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  #notifyListeners(): void {
    for (const listener of this.#listeners) listener();
  }

  #onNodesChanged(): void {
    const { queue, onNodeRemoved } = this.#input;
    this.#sessions.sync();
    this.#votes.recountIfUndecided();
    for (const id of [...this.#metrics.keys(), ...this.#progress.keys(), ...this.#connections.keys()]) {
      if (queue.state.node.has(id)) continue;
      this.#connections.delete(id);
      this.#metrics.delete(id);
      this.#progress.delete(id);
      this.#shuttingDownNodes.setShuttingDown(id, false);
      onNodeRemoved(id);
    }
  }

  /**
   * Wakes the scheduler if the nodes have applied newer routes. This scans all nodes, so it runs at most once per event
   * loop turn.
   */
  #checkAppliedRevisions(): void {
    this.#isRoutesCheckScheduled = false;
    const previousRevisions = this.#lastAppliedRevisions;
    this.#lastAppliedRevisions = this.#appliedRevisions();
    // The planner depends only on these values.
    if (previousRevisions === undefined || !deepEqual(this.#lastAppliedRevisions, previousRevisions))
      this.#scheduler.recheckClusterWide();
  }

  /**
   * Returns the newest revision of the routes that every node has applied. `byAllNodes` includes lost nodes;
   * `bySite` leaves them out, and offline edge nodes too. `byReadyNodes` also leaves out silent ones, for which held
   * requests do not wait.
   */
  #appliedRevisions(): AppliedRevisions {
    const world = this.worldOf(this.#input.queue.state);
    const bySite = new Map<string, number>();
    const byReadyNodes = new Map<string, number>();
    let byAllNodes = Infinity;
    for (const node of world.state.node.values()) {
      const applied = this.#progress.get(node.id)?.routesApplied ?? 0;
      byAllNodes = Math.min(byAllNodes, applied);
      if (isLost(world, node.id) || isOfflineEdgeNode(world, node.id)) continue;
      bySite.set(siteOf(node), Math.min(bySite.get(siteOf(node)) ?? Infinity, applied));
      if (world.presence.get(node.id) === "ready")
        byReadyNodes.set(siteOf(node), Math.min(byReadyNodes.get(siteOf(node)) ?? Infinity, applied));
    }
    return { bySite: Object.fromEntries(bySite), byReadyNodes: Object.fromEntries(byReadyNodes), byAllNodes };
  }

  #createVotes(): CoordinatorVotes {
    const { queue, log, onFatalError } = this.#input;
    return new CoordinatorVotes({
      queue,
      log: log.with({ part: "session" }),
      onFatalError,
      hasStandby: () => this.#input.hasStandby?.() ?? false,
      pause: (reason) => this.#sessions.reopen(reason),
      resume: () => this.#sessions.retryAll(),
    });
  }

  #createSessions(): Sessions {
    const { queue, epochHistory, clock, random, log, dialer, reconnectPolicy, trust, decrypt } = this.#input;
    return new Sessions({
      dialer,
      isLoginQueued: this.#input.isLoginQueued,
      random,
      reconnectMs: reconnectPolicy,
      state: () => queue.state,
      pauseReason: () => this.#votes.pauseReason,
      onConnected: (id) => {
        log.info("node connected", { node: queue.state.node.get(id)?.name ?? id });
        this.#connections.set(id, {
          sessionCount: this.connectionStatusOf(id).sessionCount + 1,
          isReadyWithRoutes: false,
        });
      },
      context: {
        clock,
        epochHistory,
        trust,
        confirmPrimary: this.#input.confirmPrimary,
        log: log.with({ part: "session" }),
        events: this.#sessionEvents(),
        imagesToKeep: () => imagesToKeep(queue.state, (image) => this.#input.hasLayers?.(image) === true),
        configOf: (id, config) => {
          const tasks = [...this.#taskIndex.tasksOf(id)];
          return (
            configContentForTasks(queue.state, tasks, config) ??
            secretValueForTasks(queue.state, tasks, config, decrypt)
          );
        },
        isSentAsBlob: (id, config) => isSentAsBlob(queue.state, id, config),
        newNonce: () => idFromBytes(random.bytes(ID_BYTES)),
        assignmentsOf: (id) => ({
          revision: queue.revision,
          sections: this.#assignments.sectionsOf(queue, id, this.#taskIndex.tasksOf(id)),
        }),
        statusOf: (taskId) => queue.state.taskStatus.get(taskId),
        routes: (node) => ({
          revision: queue.revision,
          sections: this.#routes.sectionsFor(queue.state, queue.state.node.get(node.id) ?? node),
        }),
      },
    });
  }

  /** Returns the handlers for the agents' reports. */
  #sessionEvents(): SessionEvents {
    const { clock } = this.#input;
    return {
      onHeartbeat: (id) => this.#presence.heartbeat(id),
      onWelcome: (id, { node, tasks }) => {
        this.#votes.recordAcceptance(id);
        const committed = this.#reports.commitFirstReport(id, node, tasks);
        // Wait for the commit only if the node was lost. The stored status of other nodes is recent enough, and their
        // heartbeats must count even while the disk is slow.
        return this.#presence.presence.get(id) === "lost" ? committed : Promise.resolve();
      },
      onTaskStatuses: (id, frame) => this.#reports.addTaskStatuses(id, frame.tasks, frame.removedTaskIds),
      onNodeReport: (id, nodeReport) => this.#reports.addNodeReport(id, nodeReport),
      onMetrics: (id, frame) => void this.#metrics.set(id, frame.metrics),
      onActivity: (id, frame) => {
        this.#scaleToZero.recordActivity(id, frame);
        this.#sessions.passOnRequests(this.#input.queue.state, id, frame.waiting);
      },
      onProgress: (id, progress) => {
        if (progress.routesApplied !== undefined)
          this.#connections.set(id, {
            sessionCount: this.connectionStatusOf(id).sessionCount,
            isReadyWithRoutes: true,
          });
        this.#progress.set(id, { assignmentsApplied: 0, routesApplied: 0, ...this.#progress.get(id), ...progress });
        if (!this.#isRoutesCheckScheduled) clock.after(0, () => this.#checkAppliedRevisions());
        this.#isRoutesCheckScheduled = true;
      },
      onShuttingDown: (id, isShuttingDown) => {
        this.#shuttingDownNodes.setShuttingDown(id, isShuttingDown);
        this.#notifyListeners();
      },
      onClosed: (session, reason) => {
        this.#input.log.info("node disconnected", { node: session.node.name, reason });
        this.#sessions.sessionClosed(session, reason);
        if (this.#sessions.isOpen(session.node.id)) return;
        this.#shuttingDownNodes.onSessionClosed(session.node.id);
        this.#presence.contactLost(session.node.id);
      },
      onRefused: (id, message, isProven) => this.#votes.recordRefusal(id, message, isProven),
    };
  }
}

// Runs the agent's reconcile loop: plans, starts operations within the concurrency limits, and plans again whenever an
// operation ends or something changes. Only one operation runs at a time for each resource key (which names the task,
// image or other resource that the operation acts on). Operations are grouped into pools with separate limits, so that
// slow stops never delay starts.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { TaskId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { TaskStatus, DataCheck } from "#core/model/records.ts";
import type { PrepareImageRequest } from "#core/protocol/image-calls.ts";
import type { Timer } from "#ports/clock.ts";
import type { ContainerRequest } from "#ports/container-engine.ts";
import type { NetworkState } from "#ports/node-network.ts";
import type { TaskFence } from "../fence/task-fence.ts";
import { isFinalState } from "../plan/base/transitions.ts";
import {
  type AgentPlan,
  type ConnectionCount,
  type DataWait,
  describeOperation,
  type Operation,
  type Outcome,
  type PlanInput,
  type Pool,
  type Shortage,
  type StackLimits,
  type DescribePortOwner,
  type TaskRun,
} from "../plan/base/types.ts";
import { applyOutcome, failedInspectionOf, imageInspectionAfterFailure } from "../plan/outcome.ts";
import { planAgent } from "../plan/plan-agent.ts";
import { leaseWaitReason } from "../plan/plan-lease.ts";
import { planOutage } from "../plan/plan-outage.ts";
import { mayStartNow } from "../plan/start-order.ts";
import type { AssignmentStore } from "../state/assignment-store.ts";
import type { ConfigStore } from "../state/config-store.ts";
import type { RunStore } from "../state/run-store.ts";
import type { SecretStore } from "../state/secret-store.ts";
import { findDataWait } from "./data-check.ts";
import type { EngineView } from "./engine-view.ts";
import { execute, writeSentFiles } from "./execute.ts";
import { FutilePulls } from "./futile-pulls.ts";
import { LogSaver } from "./log-saver.ts";
import type { Pauses } from "./pauses.ts";
import type { PortWatcher } from "./port-watcher.ts";
import type { Prober } from "./prober.ts";
import type { AgentIdentity, ReconcilerPorts } from "./reconciler-ports.ts";
import type { RouteRequests } from "./route-requests.ts";
import { SlowDownloads } from "./slow-downloads.ts";
import { StatusRecorder } from "./status-recorder.ts";

/** How often an operation that no task has asked for checks whether its turn has come. */
const TURN_POLL_MS = 250;

export type ReconcilerContext = AgentIdentity & ReconcilerPorts & ReconcilerParts;

/** What the agent builds on top of its ports. */
type ReconcilerParts = {
  /** The agent's cached view of Docker's containers, images, volumes and bridge. */
  readonly view: EngineView;
  readonly assignments: AssignmentStore;
  readonly runs: RunStore;
  readonly prober: Prober;
  readonly portWatcher: PortWatcher;
  readonly routeRequests: RouteRequests;
  readonly pauses: Pauses;
  readonly configs: ConfigStore;
  readonly secrets: SecretStore;
  /** Returns which tasks the node's network is configured for. */
  readonly network: () => NetworkState;
  /** Returns the function that fetches configs from the coordinator, or undefined while none is connected. */
  readonly configSource: () => ((config: string) => Promise<Uint8Array>) | undefined;
  /**
   * Returns the milliseconds left on a task's lease. `leaseMs` is the full length of that lease. A task with a lease
   * may run only until the lease expires.
   */
  readonly leaseLeftMs: (leaseMs: number) => number;
  readonly dataWaitReason: PlanInput["dataWaitReason"];
  readonly diskShortage: () => PlanInput["diskShortage"];
  readonly routesOf: PlanInput["routesOf"];
  readonly readinessOf: PlanInput["readinessOf"];
  readonly nodeStart: Pick<PlanInput, "reboot">;
  readonly stackQueue: { limits(): StackLimits };
  /** Gives each task with a lease its own cgroup, which the watchdog monitors. */
  readonly fence: TaskFence;
  /** Called when Docker stops responding. No operation is started until `resume`. */
  readonly onEngineLost: (reason: string) => void;
  readonly onStatuses: (changed: readonly TaskStatus[], removed: readonly TaskId[]) => void;
  readonly onPlanned: (plan: AgentPlan) => void;
};

export class Reconciler {
  readonly #context: ReconcilerContext;
  readonly #recorder: StatusRecorder;
  readonly #logSaver: LogSaver | undefined;
  readonly #operationsByResourceKey = new Map<string, Operation>();
  readonly #runningByPool: Record<Pool, number> = { inspect: 0, change: 0, pull: 0, start: 0, hook: 0, stop: 0 };
  /** The last connection count of each draining task. */
  readonly #connectionCounts = new Map<TaskId, ConnectionCount>();
  readonly #downloads: SlowDownloads;
  readonly #futilePulls: FutilePulls;
  #isRunning = false;
  #isScheduled = false;
  #timer: Timer | undefined;

  constructor(context: ReconcilerContext) {
    this.#context = context;
    this.#downloads = new SlowDownloads(context.clock, () => this.wake());
    this.#futilePulls = new FutilePulls(context.clock, () => context.readFreeImageBytes?.() ?? 0);
    this.#recorder = new StatusRecorder({
      ...context,
      serviceNameOf: (taskId) => context.assignments.tasks.get(taskId)?.serviceName,
    });
    const { logStore: store, clock, log } = context;
    this.#logSaver = store && new LogSaver({ store, clock, log, onChange: () => this.wake() });
  }

  /** Descriptions of the operations in progress. */
  get activeOperations(): readonly string[] {
    return [...this.#operationsByResourceKey.values()].map(describeOperation);
  }

  /** Call this when Docker responds and the view has been fully refreshed. */
  resume(): void {
    this.#isRunning = true;
    this.wake();
  }

  pause(): void {
    this.#isRunning = false;
    this.#timer?.cancel();
  }

  /** Schedules a planning pass. Multiple calls before that pass are merged. */
  wake(): void {
    if (this.#isScheduled || !this.#isRunning) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      if (this.#isRunning) this.#reconcile();
    });
  }

  /** Updates task statuses while Docker does not respond. */
  checkWithoutEngine(liveContainers: ReadonlySet<string>): void {
    const { assignments, runs, prober } = this.#context;
    const plan = planOutage({
      tasks: assignments.tasks,
      runs: runs.all,
      healthResults: prober.verdicts,
      liveContainers,
    });
    this.#record(plan.runs, []);
    prober.sync(plan.probes);
  }

  /** Has a running attempt stopped and counted as failed, because it uses up a resource of the host. */
  failAttempt(taskId: TaskId, shortage: Shortage, reason: string): void {
    const run = this.#context.runs.all.get(taskId);
    if (run === undefined || run.shortage !== undefined || isFinalState(run.status.state)) return;
    this.#record([{ ...run, shortage, failureReason: reason }], []);
    this.wake();
  }

  /** Gets an image for a task that is not assigned yet. Rejects with `conflict` and the reason that the task would give. */
  async prepareImage({ mayPull, ...reference }: PrepareImageRequest): Promise<void> {
    const { images } = this.#context.view;
    const { image } = reference;
    const resourceKey = `image/${image}`;
    await this.#runInTurn({ kind: "inspectImage", pool: "inspect", resourceKey, image });
    if (mayPull && images.get(image)?.kind === "missing")
      await this.#runInTurn({ kind: "pull", pool: "pull", resourceKey, ...reference });
    const result = images.get(image);
    if (result?.kind === "present") return;
    const cause = mayPull ? "Docker does not answer" : "its pull policy is 'never'";
    throw new DavitError(
      "conflict",
      result?.kind === "failed" ? result.reason : `image ${image} is missing, and ${cause}`,
    );
  }

  async #runInTurn(operation: Operation): Promise<void> {
    const { clock, limits } = this.#context;
    const { resourceKey, pool } = operation;
    while (this.#operationsByResourceKey.has(resourceKey) || this.#runningByPool[pool] >= limits[pool])
      await clock.sleep(TURN_POLL_MS);
    await this.#run(operation);
  }

  #reconcile(): void {
    const { prober, portWatcher, routeRequests, view } = this.#context;
    const input = this.#buildPlanInput();
    this.#logSaver?.update(input.node, (id) => view.container(id) !== undefined);
    const plan = planAgent(input);
    this.#record(plan.runs, plan.removedTaskIds);
    if (plan.removedTaskIds.length > 0) view.forgetUnused([...input.tasks.values()]);
    prober.sync(plan.probes);
    portWatcher.sync(plan.portTargets);
    routeRequests.sync(plan.routeTargets);
    const deferredOperations = this.#startWithinLimits(plan.operations);
    this.#wakeAt(plan.replanAtMs, input.nowMs);
    this.#context.onPlanned({ ...plan, operations: deferredOperations });
  }

  #buildPlanInput(): PlanInput {
    const { clusterId, nodeId, bootId, assignments, runs, view, prober, configSource, network, clock, portOwners } =
      this.#context;
    let portOwnerLookup: DescribePortOwner | undefined;
    return {
      clusterId,
      nodeId,
      bootId,
      node: assignments.node,
      tasks: assignments.tasks,
      runs: runs.all,
      knownStatusOf: (taskId) => assignments.knownStatusOf(taskId),
      containers: view.containers,
      diskShortage: this.#context.diskShortage(),
      images: view.images,
      evictedImageIds: view.evictedImageIds,
      downloads: this.#downloads.progressByImage,
      volumes: view.volumes,
      bridge: view.bridge,
      network: network(),
      storedConfigs: this.#storedFileIds(),
      failedConfigs: view.failedConfigs,
      isConnected: configSource() !== undefined,
      canCountConnections: this.#context.connectionCounter !== undefined,
      connections: this.#connectionCounts,
      healthResults: prober.verdicts,
      undisturbedMs: this.#context.pauses.undisturbedMs,
      isProcessAlive: this.#context.isProcessAlive,
      readWork: this.#context.readWork,
      portScanOf: (target) => this.#context.portWatcher.scanOf(target),
      routeAnswerOf: (target) => this.#context.routeRequests.answerOf(target),
      ignoresSignal: (pid, signal) =>
        this.#context.lacksSignalHandler(pid, signal) && this.#context.portWatcher.listens(pid),
      busyResourceKeys: new Set(this.#operationsByResourceKey.keys()),
      stoppingContainerIds: new Set(
        [...this.#operationsByResourceKey.values()].flatMap((operation) =>
          operation.kind === "stop" ? [operation.containerId] : [],
        ),
      ),
      leaseLeftMs: this.#context.leaseLeftMs,
      watchdog: this.#context.watchdog,
      describePortOwner: (port, hostIp) => (portOwnerLookup ??= portOwners())(port, hostIp),
      dataWaitReason: this.#context.dataWaitReason,
      routesOf: this.#context.routesOf,
      readinessOf: this.#context.readinessOf,
      reboot: this.#context.nodeStart.reboot,
      stackLimits: () => this.#context.stackQueue.limits(),
      nowMs: clock.nowMs(),
    };
  }

  /** Returns the IDs of the stored configs, secret values and folders. All contain digests, so they cannot collide. */
  #storedFileIds(): ReadonlySet<string> {
    const { configs, secrets, folders } = this.#context;
    return [secrets.storedIds, folders?.references].reduce<ReadonlySet<string>>(
      (all, ids) => (ids?.size ? all.union(ids) : all),
      configs.storedIds,
    );
  }

  #record(changed: readonly TaskRun[], removed: readonly TaskId[]): void {
    for (const taskId of removed) this.#connectionCounts.delete(taskId);
    this.#recorder.record(changed, removed);
  }

  #startWithinLimits(operations: readonly Operation[]): readonly Operation[] {
    const deferredOperations: Operation[] = [];
    for (const operation of operations) {
      const isPoolFull = this.#runningByPool[operation.pool] >= this.#context.limits[operation.pool];
      if (this.#waitsForLog(operation) || isPoolFull) deferredOperations.push(operation);
      else void this.#run(operation);
    }
    return deferredOperations;
  }

  /** Whether the operation removes a container whose log is still being saved. */
  #waitsForLog(operation: Operation): boolean {
    if (operation.kind !== "remove" || operation.taskId === undefined) return false;
    const { view, assignments, runs } = this.#context;
    const container = view.container(operation.containerId);
    const task = { assignment: assignments.tasks.get(operation.taskId), run: runs.all.get(operation.taskId) };
    return container !== undefined && this.#logSaver?.mayRemove(container, task) === false;
  }

  async #run(operation: Operation): Promise<void> {
    const { log, onEngineLost } = this.#context;
    this.#operationsByResourceKey.set(operation.resourceKey, operation);
    this.#runningByPool[operation.pool]++;
    log.debug(describeOperation(operation));
    const outcome = await execute(
      {
        engine: this.#context.engine,
        view: this.#context.view,
        clock: this.#context.clock,
        logins: () => this.#context.assignments.logins,
        configs: this.#context.configs,
        secrets: this.#context.secrets,
        connectionCounter: this.#context.connectionCounter,
        containerNetwork: this.#context.containerNetwork,
        makeRoom: this.#context.makeRoom,
        fetchImage: this.#context.fetchImage,
        copyImage: this.#context.copyImage,
        folders: this.#context.folders,
        fetchConfig: (config) => this.#fetchConfig(config),
        mayStart: (taskId) => this.#mayStart(taskId),
        restoreSecrets: (taskId) => this.#restoreSecrets(taskId),
        checkAndRecordVolumeUse: (taskId) => this.#prepareTaskStart(taskId),
        findDataWait: (taskId) => this.#findDataWait(taskId),
        checkData: (taskId) => this.#checkData(taskId),
        withCgroup: (request) => this.#withCgroup(request),
        flushRunRecords: () => this.#context.runs.flush(),
        downloads: this.#downloads,
        futilePulls: this.#futilePulls,
        warn: (text) => log.warn(text, { container: operation.kind === "stop" ? operation.containerId : undefined }),
      },
      operation,
    );
    if (operation.kind === "stop" && outcome.ok) this.#releaseTask(operation.taskId);
    this.#runningByPool[operation.pool]--;
    this.#operationsByResourceKey.delete(operation.resourceKey);
    this.#applyOutcome(operation, outcome);
    if (!outcome.ok && outcome.errorKind === "unreachable") onEngineLost(outcome.reason);
    this.wake();
  }

  async #restoreSecrets(taskId: TaskId): Promise<void> {
    const { assignments, secrets } = this.#context;
    const assignment = assignments.tasks.get(taskId);
    if (assignment !== undefined) await secrets.restoreMountFiles(assignment.container);
  }

  async #findDataWait(taskId: TaskId): Promise<DataWait | undefined> {
    const { assignments, dataChecks } = this.#context;
    const assignment = assignments.tasks.get(taskId);
    if (dataChecks === undefined || assignment === undefined || assignments.node === undefined) return undefined;
    return await findDataWait(dataChecks, assignments.node, assignment);
  }

  async #prepareTaskStart(taskId: TaskId): Promise<void> {
    const { assignments, checkAndRecordVolumeUse, sentFiles, dataWatch, runs, fence } = this.#context;
    const assignment = assignments.tasks.get(taskId);
    await checkAndRecordVolumeUse?.(assignment?.volumes ?? [], {
      stack: assignment?.stack,
      service: assignment?.isOneOff ? undefined : assignment?.serviceName,
    });
    await sentFiles?.putInPlace(assignment?.volumes ?? [], (volume, path) =>
      writeSentFiles(this.#context, volume, path),
    );
    if (assignment?.watchesData && runs.all.get(taskId)?.status.attempt === 1) await dataWatch?.begin(assignment);
    // Create the task's cgroup again: a reboot deletes the cgroup, but not the container.
    if (assignment?.leaseMs !== undefined) await fence.registerTask(taskId);
  }

  /** A planned stop needs no check, and must not wait for one. */
  #checkData(taskId: TaskId): Promise<DataCheck | undefined> | undefined {
    const { assignments, dataWatch } = this.#context;
    return assignments.tasks.get(taskId)?.desired === "running" ? dataWatch?.check(taskId) : undefined;
  }

  /** Records when the task last used its volumes. That time is only shown to users, so nothing waits for the write. */
  #releaseTask(taskId: TaskId | undefined): void {
    const { assignments, releaseTask } = this.#context;
    if (taskId !== undefined) void releaseTask?.(assignments.tasks.get(taskId)?.volumes ?? []);
  }

  async #withCgroup(request: ContainerRequest): Promise<ContainerRequest> {
    const { fence, watchdog } = this.#context;
    const { task } = request;
    if (task.leaseMs === undefined) return request;
    await fence.registerTask(task.taskId);
    const runtime = { ...task.container.runtime, cgroupParent: await watchdog.cgroupParent(task.taskId) };
    return { ...request, task: { ...task, container: { ...task.container, runtime } } };
  }

  #mayStart(taskId: TaskId): boolean {
    const { assignments, runs, view } = this.#context;
    const assignment = assignments.tasks.get(taskId);
    if (assignment?.desired !== "running" || leaseWaitReason(this.#context, assignment) !== undefined) return false;
    return mayStartNow({ tasks: assignments.tasks, runs: runs.all, containers: view.containers }, assignment);
  }

  #fetchConfig(config: string): Promise<Uint8Array> {
    const fetch = this.#context.configSource();
    if (fetch !== undefined) return fetch(config);
    return Promise.reject(
      new DavitError("unavailable", `cannot fetch config ${config.slice(0, 12)}: no coordinator is connected`),
    );
  }

  #applyOutcome(operation: Operation, outcome: Outcome): void {
    const { view, assignments, runs, clock, log, portOwners, watchdog } = this.#context;
    const nowMs = clock.nowMs();
    const nodeName = assignments.node?.nodeName ?? "this node";
    if (!outcome.ok)
      log.warn(`${describeOperation(operation)} failed`, { fault: outcome.errorKind, reason: outcome.reason });
    this.#recordInspections(operation, outcome, nodeName, nowMs);
    const run = operation.taskId === undefined ? undefined : runs.all.get(operation.taskId);
    const assignment = operation.taskId === undefined ? undefined : assignments.tasks.get(operation.taskId);
    if (run === undefined || assignment === undefined) return;
    if (operation.kind === "stop" && outcome.ok) this.#dropConnections(assignment);
    if (operation.kind === "create" && !outcome.ok && outcome.errorKind === "image_not_found")
      view.images.set(assignment.container.image, { kind: "missing" });
    const updated = applyOutcome(run, assignment, operation, outcome, {
      nodeName,
      nowMs,
      portOwner: (port, hostIp) => portOwners()(port, hostIp),
      watchdog,
    });
    if (updated !== run) this.#record([updated], []);
  }

  /**
   * Deletes the conntrack entries of a stopped container, so that its clients are routed to another task with their
   * next packet.
   */
  #dropConnections({ taskId, address }: TaskAssignment): void {
    const { connectionCounter, log } = this.#context;
    this.#connectionCounts.delete(taskId);
    connectionCounter
      ?.deleteConnections(address)
      .catch((error: unknown) =>
        log.warn("cannot delete the connections of a stopped container", { address, reason: reasonOf(error) }),
      );
  }

  /** Stores what the operation found out about a bridge, image, volume, config or connection count. */
  #recordInspections(operation: Operation, outcome: Outcome, nodeName: string, nowMs: number): void {
    const { view } = this.#context;
    const failedInspection = outcome.ok ? undefined : failedInspectionOf(outcome, nowMs);
    switch (operation.kind) {
      case "inspectBridge":
      case "createBridge":
      case "removeBridge":
        view.bridge = outcome.ok ? outcome.bridge : failedInspection;
        return;
      case "inspectImage":
      case "pull": {
        const inspection = outcome.ok
          ? outcome.image
          : imageInspectionAfterFailure(view.images.get(operation.image), operation, outcome, nodeName, nowMs);
        if (inspection !== undefined) view.images.set(operation.image, inspection);
        return;
      }
      case "inspectVolume":
      case "createVolume": {
        const name = operation.kind === "createVolume" ? operation.volume.name : operation.volume;
        const inspection = outcome.ok ? outcome.volume : failedInspection;
        if (inspection !== undefined) view.volumes.set(name, inspection);
        return;
      }
      case "countConnections":
        // If counting fails, assume an open connection and wait for the drain time.
        this.#connectionCounts.set(operation.taskId, {
          open: outcome.ok ? (outcome.connections ?? 0) : 1,
          atMs: nowMs,
          ...(outcome.ok && operation.usedInPid !== undefined && { isUsed: true }),
        });
        return;
      case "fetchConfig":
        // If the coordinator is unavailable, wait for it. An error from the coordinator or the disk ends the attempt.
        if (outcome.ok || outcome.errorKind === "unavailable") view.failedConfigs.delete(operation.config);
        else view.failedConfigs.set(operation.config, { kind: "failed", reason: outcome.reason, atMs: nowMs });
        return;
      default:
        // The bridge may have caused the failure, so inspect it again before the next attempt.
        if (!outcome.ok) view.bridge = undefined;
    }
  }

  #wakeAt(atMs: number | undefined, nowMs: number): void {
    this.#timer?.cancel();
    if (atMs === undefined) return;
    if (atMs <= nowMs) return this.wake();
    // Add one millisecond, because a timer can fire up to a millisecond early.
    this.#timer = this.#context.clock.after(atMs - nowMs + 1, () => this.wake());
  }
}

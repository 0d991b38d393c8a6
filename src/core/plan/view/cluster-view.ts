// Lets the code that plans one service read the rest of the cluster: time, nodes, other services and allocated
// resources. The view records which inputs were read, so that the planner can skip an up-to-date service until one of
// those inputs may have changed. Each plan has its own view.

import type { IdSource, NodeId, ServiceId, TaskId } from "../../base/ids.ts";
import { invariant } from "../../base/invariant.ts";
import { isHiddenFrom } from "../../facts/access/confined-stacks.ts";
import { dataRollbackOf, forbidsTasks } from "../../facts/cluster/data-rollbacks.ts";
import { versionsKeptForRollback } from "../../facts/cluster/deployments.ts";
import { nodesForTemplates } from "../../facts/nodes/node-constraints.ts";
import {
  engineDownCondition,
  isAnyNodeUnresponsive,
  isLost,
  isOfflineEdgeNode,
  nodesWithOutdatedRoutes,
} from "../../facts/nodes/nodes.ts";
import { leaseMsOf } from "../../facts/nodes/sites.ts";
import { servicesAwaiting } from "../../facts/services/completion.ts";
import {
  unmetAfterRestore,
  unmetDependency,
  findServiceByName,
  isFirstStartInRebuild,
  MAX_ROLLBACK_WAIT_MS,
} from "../../facts/services/dependencies.ts";
import { runsOf } from "../../facts/services/jobs.ts";
import { hasEverStarted, lastGoodVersion } from "../../facts/services/rollouts.ts";
import { type Sidecar, sidecarsByMainId } from "../../facts/services/sidecars.ts";
import {
  taskReplacementDelayMs,
  hasTaskLease,
  isOnDeadNode,
  isOnLostNode,
  hasReleasedResources,
  leasedTasks,
  taskName,
  isHealthy,
} from "../../facts/services/tasks.ts";
import { migrationWarnings } from "../../facts/stacks/completed-migrations.ts";
import { type RemovedNeed, removedNeedOf } from "../../facts/stacks/removed-needs.ts";
import { pendingMigrationsOf } from "../../facts/stacks/restore-migrations.ts";
import { callsChangingService, type StartingService, startingServices } from "../../facts/stacks/same-deployment.ts";
import { type ServiceUse, serviceUses } from "../../facts/stacks/service-uses.ts";
import { hasRemainingCallers, MAX_CALLER_WAIT_MS } from "../../facts/stacks/stop-order.ts";
import { folderPinsOf } from "../../facts/volumes/host-folders.ts";
import { imageVolumePinsOf, pinToInherit } from "../../facts/volumes/image-volumes.ts";
import { missingPerReplicaVolumes, volumeNames } from "../../facts/volumes/per-replica-volumes.ts";
import { canReachOtherData } from "../../facts/volumes/reachable-data.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { type LockedVolume, lockedVolumes, followsAutomaticMove } from "../../facts/volumes/volume-transfers.ts";
import { grantsToReturnTo } from "../../grants/missing-grants.ts";
import { heartbeatIntervalMsOf } from "../../model/nodes/lease.ts";
import type { Node, NodeStatus, Service, ServiceVersion, Task, Volume } from "../../model/records.ts";
import { fencingToken } from "../../model/services/fencing-token.ts";
import type { JobRun, JobState } from "../../model/services/job.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import { chosenFailureActionOf } from "../../model/services/update-policy.ts";
import { type Presence, type State, versionKey, type World, volumeByName } from "../../model/world.ts";
import { ClusterUsage } from "../../place/cluster-usage.ts";
import { isEligibleIfEmpty, nodesForGlobalService, sidecarFailure } from "../../place/filters.ts";
import {
  planPreemption,
  unavailableVolumeReason,
  place,
  placeReplacement,
  type Allocation,
  type Placement,
} from "../../place/place.ts";
import { type PlacementRequest, placementRequest } from "../../place/placement-request.ts";
import type { Preemption } from "../../place/preempt.ts";
import { colocatedTask, schedulingContext } from "../../place/scheduling-context.ts";
import { stackElsewhereReason, stackPlaceOf } from "../../place/stack-node.ts";
import { FreeMemory } from "./free-memory.ts";
import { blocksPlacement, handsOverData, tasksOfRemovedServices } from "./old-writers.ts";
import { type EvaluatedTask, evaluateTask, type ServiceSnapshot } from "./service-snapshot.ts";
import { exceededTaskLimit } from "./task-limit.ts";
import type { Wait } from "./wait.ts";

/**
 * The conditions under which an up-to-date service must be planned again, in addition to changes of its own records or
 * of node records.
 */
export type UpToDateUntil = {
  /** Plan again at this time on the coordinator's wall clock. Undefined if the service has no timer. */
  readonly wakeAtMs: number | undefined;
  /** If false, plan again after any change in the cluster. */
  readonly dependsOnlyOnItself: boolean;
  /** Plan again when one of these nodes connects or disconnects. */
  readonly nodes: ReadonlySet<NodeId>;
};

/**
 * How long tasks wait for an unresponsive engine before they are replaced. This is enough for Docker to restart. This
 * wait plus the time to detect that the engine hangs is less than 20 s.
 */
export const ENGINE_RESTART_MS = 10_000;

/** A map of node presence that records which nodes were looked up. */
class TrackedPresence extends Map<NodeId, Presence> {
  accessedNodeIds = new Set<NodeId>();

  override get(id: NodeId): Presence | undefined {
    this.accessedNodeIds.add(id);
    return super.get(id);
  }
}

/** The slot, and optionally the node, for a hypothetical task. */
type PlacementTarget = {
  readonly slot: number;
  readonly boundNodeId?: NodeId | undefined;
  /** An existing task whose resources count as free. */
  readonly replacedTask?: EvaluatedTask;
  /** Nodes to use only if no other is eligible. */
  readonly nodesToAvoid?: ReadonlySet<NodeId>;
};

export class ClusterView {
  readonly nowMs: number;
  readonly #world: World;
  /** The jobs that start an overlapping run in this plan. */
  readonly #overlappingJobs: ServiceId[] = [];
  readonly #presence: TrackedPresence;
  #serviceUses: ReturnType<typeof serviceUses> | undefined;
  /** Tasks that this plan stops. */
  readonly #stopping = new Map<TaskId, Task>();
  readonly #unmetDependencies = new Map<ServiceId, string | undefined>();
  #keptVersions: ReadonlySet<string> | undefined;
  #startingServices: readonly StartingService[] | undefined;
  #usage: ClusterUsage | undefined;
  #freeMemory: FreeMemory | undefined;
  #lockedVolumes: readonly LockedVolume[] | undefined;
  #removedWriters: readonly Task[] | undefined;
  #leasedTasks: readonly Task[] | undefined;
  #sidecarsByMainId: ReturnType<typeof sidecarsByMainId> | undefined;
  #wakeAtMs: number | undefined;
  /** Whether the current service's plan read other services, allocations or metrics. */
  #hasReadClusterState = false;
  /** Whether the current service's plan read a value that can change without any record changing. */
  #needsRecheck = false;

  constructor(world: World, nowMs: number) {
    this.#presence = new TrackedPresence(world.presence);
    this.#world = { ...world, presence: this.#presence };
    this.nowMs = nowMs;
  }

  /**
   * Plans one service by calling `planService`, and returns the inputs that the result depends on. Returns undefined if
   * the service must be planned again in any case.
   */
  trackDependencies(planService: () => void): UpToDateUntil | undefined {
    const earlierWakeAtMs = this.#wakeAtMs;
    this.#wakeAtMs = undefined;
    this.#hasReadClusterState = false;
    this.#needsRecheck = false;
    this.#presence.accessedNodeIds = new Set();
    planService();
    const wakeAtMs = this.#wakeAtMs;
    if (earlierWakeAtMs !== undefined) this.#wakeAtMs = Math.min(earlierWakeAtMs, wakeAtMs ?? earlierWakeAtMs);
    return this.#needsRecheck
      ? undefined
      : { wakeAtMs, dependsOnlyOnItself: !this.#hasReadClusterState, nodes: this.#presence.accessedNodeIds };
  }

  /** The time at which the planner must run again if nothing else changes. */
  get wakeAtMs(): number | undefined {
    return this.#wakeAtMs;
  }

  /** Whether this time has been reached. If not, schedules the planner to run again at that time. */
  isDue(atMs: number): boolean {
    if (atMs <= this.nowMs) return true;
    this.planAgainAt(atMs);
    return false;
  }

  /** Schedules the planner to run again at that time, if it is in the future. */
  planAgainAt(atMs: number): void {
    if (atMs > this.nowMs) this.#wakeAtMs = Math.min(this.#wakeAtMs ?? atMs, atMs);
  }

  /** Returns a snapshot of a service with its tasks, oldest first. */
  snapshotOf(service: Service, tasks: readonly Task[]): ServiceSnapshot {
    const { rollout } = this.#world.state;
    const versionOf = (number: number): ServiceVersion | undefined => this.#version(service.id, number);
    const owner = { service, version: this.requireVersion(service.id, service.version) };
    return { ...owner, versionOf, rollout: rollout.get(service.id), tasks: this.evaluate(tasks, owner) };
  }

  /** Evaluates tasks. `owner` is their service and its version; it is absent if the service was removed. */
  evaluate(tasks: readonly Task[], owner?: Pick<ServiceSnapshot, "service" | "version">): readonly EvaluatedTask[] {
    return tasks.map((task) => evaluateTask(this.#world, owner, task, this.#isTerminating(task)));
  }

  /** Returns the stored state of a job and its stored runs, oldest first. */
  jobOf(service: Service): { readonly job: JobState | undefined; readonly runs: readonly JobRun[] } {
    return { job: this.#world.state.job.get(service.id), runs: runsOf(this.#world, service) };
  }

  /** Reserves the tasks of a run that overlaps with another. If the stack's limit leaves no room, returns that limit. */
  reserveOverlappingRun({ id, stack }: Service): string | undefined {
    const limit = exceededTaskLimit(this.#world.state, stack, [...this.#overlappingJobs, id]);
    if (limit === undefined) this.#overlappingJobs.push(id);
    return limit;
  }

  #version(id: ServiceId, number: number): ServiceVersion | undefined {
    return this.#world.state.serviceVersion.get(versionKey(id, number));
  }

  /** Returns a version that must exist, because tasks use it or are created from it. */
  requireVersion(id: ServiceId, number: number): ServiceVersion {
    const version = this.#version(id, number);
    invariant(version !== undefined, `service ${id} has no version ${number}`);
    return version;
  }

  /** Whether davit is stopping the task and its container may still exist. */
  #isTerminating(task: Task): boolean {
    const world = this.#world;
    if (hasTaskLease(world, task))
      return task.desired === "running" ? task.deregistration !== undefined : this.mayStillRun(task);
    if (task.nodeId === undefined || isOnLostNode(world, task)) return false;
    return task.desired === "running" ? task.deregistration !== undefined : !hasReleasedResources(world.state, task);
  }

  /**
   * Whether a container of the task may still be running. A task with a lease must never run in two places at the same
   * time, so such a task counts as stopped only in these cases:
   * - Its node has reported the stop.
   * - Its node was removed or confirmed dead.
   * - The stop is committed, and the node has been unresponsive until the lease expired.
   */
  mayStillRun(task: Task): boolean {
    const world = this.#world;
    if (task.nodeId === undefined || isOnDeadNode(world, task) || hasReleasedResources(world.state, task)) return false;
    if (!hasTaskLease(world, task)) return !isOnLostNode(world, task);
    if (task.desired === "running") return true;
    // `stopGeneration` is the first version of the node assignments that orders the stop. Until that version exists, a
    // node may still receive the old assignments. If a command has ordered the stop, this plan sets the version.
    const { stopGeneration = task.desired === "shutdown" ? Infinity : 0 } = task;
    if (world.routesGeneration < stopGeneration) return true;
    return !this.isUnresponsiveFor(task.nodeId, taskReplacementDelayMs(world, task));
  }

  /** Returns a task of another slot or service that may still run and must stop before the requested task. */
  findOldWriter(request: PlacementRequest): Task | undefined {
    const { usage } = this;
    const { state } = this.#world;
    this.#leasedTasks ??= leasedTasks(state);
    this.#removedWriters ??= tasksOfRemovedServices(state);
    return (
      this.#leasedTasks.find((task) => blocksPlacement(state, usage, task, request) && this.mayStillRun(task)) ??
      this.#removedWriters.find((task) => handsOverData(state, task, request) && this.mayStillRun(task))
    );
  }

  /** The fencing token for tasks that this plan places: a rising number with which storage can refuse an older task. */
  get fencingToken(): string {
    return fencingToken(this.#world.epoch, this.nextRoutesGeneration);
  }

  node(id: NodeId | undefined): Node | undefined {
    return id === undefined ? undefined : this.#world.state.node.get(id);
  }

  nodeStatus(id: NodeId): NodeStatus | undefined {
    return this.#world.state.nodeStatus.get(id);
  }

  isNodeReady(id: NodeId): boolean {
    return this.#world.presence.get(id) === "ready" && this.isEngineUp(id);
  }

  /** Whether the task's agent is in contact, so that the task's status is current. */
  isResponding({ record: { nodeId } }: EvaluatedTask): boolean {
    return nodeId !== undefined && this.#world.presence.get(nodeId) === "ready";
  }

  /** Whether the task's status is from before the coordinator's start, and its agent is about to renew it. */
  awaitsFirstReport({ record: { nodeId } }: EvaluatedTask): boolean {
    if (nodeId === undefined || this.#world.connecting?.has(nodeId) !== true) return false;
    // No record changes when the wait for connecting nodes ends.
    this.#needsRecheck = true;
    return true;
  }

  /** False while the node's container engine does not answer. */
  isEngineUp(id: NodeId | undefined): boolean {
    return engineDownCondition(this.#world.state, id) === undefined;
  }

  /**
   * Whether a node's engine has been down for at least `ms`, and at least ENGINE_RESTART_MS. If the outage is still
   * shorter, schedules the planner to run again when that time is up.
   */
  hasEngineBeenDownTooLong(id: NodeId | undefined, ms = 0): boolean {
    const condition = engineDownCondition(this.#world.state, id);
    return condition !== undefined && this.isDue((condition.sinceMs ?? 0) + Math.max(ms, ENGINE_RESTART_MS));
  }

  /**
   * Returns the message that explains why a task is treated as lost.
   */
  lostReason({ record, isDownDuringEngineOutage }: EvaluatedTask): string {
    const name = this.nodeName(record.nodeId);
    return isDownDuringEngineOutage ? `Docker does not answer on ${name}` : `${name} is lost`;
  }

  followsAutomaticMove(task: Task): boolean {
    return followsAutomaticMove(this.#world.state, task);
  }

  isLost(id: NodeId): boolean {
    return isLost(this.#world, id);
  }

  isOfflineEdgeNode(id: NodeId | undefined): boolean {
    return isOfflineEdgeNode(this.#world, id);
  }

  /**
   * Whether an edge node is offline and not lost, and its outage may be shorter than `ms`. The outage may have begun just
   * before a heartbeat. If so, plans again when that time is up.
   */
  isOfflineForLessThan(id: NodeId, ms: number): boolean {
    const remainingMs = ms + heartbeatIntervalMsOf(leaseMsOf(this.node(id) ?? {})) - this.#world.unresponsiveMs(id);
    if (!this.isOfflineEdgeNode(id) || this.isLost(id) || remainingMs <= 0) return false;
    this.recheckIn(remainingMs);
    return true;
  }

  /** Whether a node that might take the task is not responding, but is not lost yet. */
  isAnyNodeUnresponsiveFor({ template }: EvaluatedTask): boolean {
    return isAnyNodeUnresponsive(this.#world, nodesForTemplates(this.#world.state, template ? [template] : []));
  }

  /**
   * True while more than half of the nodes do not respond, perhaps because the coordinator is cut off. No tasks are
   * replaced during that time.
   */
  get failoverSuspended(): boolean {
    return this.#world.failoverSuspended;
  }

  /**
   * Whether a lost node has not responded for `ms`. If the silence is still shorter, schedules the planner to run again
   * when that time is up.
   */
  isUnresponsiveFor(id: NodeId, ms: number): boolean {
    if (!isLost(this.#world, id)) return false;
    // The wait is measured with the boot clock, but the wall clock may jump. So this service is checked in every plan.
    this.#needsRecheck = true;
    const remainingMs = ms - this.#world.unresponsiveMs(id);
    return this.isDue(this.nowMs + Math.max(0, remainingMs));
  }

  /** Makes the planner check this service in every plan, and run again after `ms` at the latest. */
  recheckIn(ms: number): void {
    this.#needsRecheck = true;
    this.planAgainAt(this.nowMs + ms);
  }

  /** Returns the time since a node's last heartbeat, and for how long it had sent heartbeats without a gap until then. */
  contactOf(id: NodeId): { readonly silentMs: number; readonly steadyMs: number } {
    return { silentMs: this.#world.unresponsiveMs(id), steadyMs: this.#world.steadyContactMs(id) };
  }

  readyEdgeNodeIds(): readonly NodeId[] {
    const nodes = [...this.#world.state.node.values()];
    return nodes.flatMap(({ id, edge }) => (edge !== undefined && this.isNodeReady(id) ? id : []));
  }

  /** Returns the nodes on which a global service with this version runs, sorted by ID. */
  eligibleNodes(version: ServiceVersion, tasks: readonly EvaluatedTask[]): readonly NodeId[] {
    const records = tasks.map(({ record }) => record);
    return nodesForGlobalService(this.#world, version, records);
  }

  /**
   * Returns the names of the nodes that have not applied this generation (version) of the routes yet. Lost nodes are
   * left out, and so are edge nodes outside the task's site. While requests are held, so are silent nodes.
   */
  nodesWithOutdatedRoutes(generation: number, task: Task): readonly string[] {
    this.#hasReadClusterState = true;
    // No record changes when the wait for connecting nodes ends.
    if (task.beginsGap === true && (this.#world.connecting?.size ?? 0) > 0) this.#needsRecheck = true;
    return nodesWithOutdatedRoutes(this.#world, generation, [task])
      .filter(
        ({ id }) =>
          task.beginsGap !== true ||
          this.#world.presence.get(id) === "ready" ||
          this.#world.connecting?.has(id) === true,
      )
      .map(({ name }) => name);
  }

  /** The first routes generation that will reflect this plan's removals, or 0 while there are no routes. */
  get nextRoutesGeneration(): number {
    const { routesGeneration } = this.#world;
    return routesGeneration === 0 ? 0 : routesGeneration + 1;
  }

  nodeName(id: NodeId | undefined): string {
    return id === undefined ? "no node" : (this.node(id)?.name ?? "a removed node");
  }

  taskName(task: Task): string {
    return taskName(task, this.#world.state);
  }

  /** Whether a confined token reads the task's reasons, but may not see the service. */
  isHiddenFrom(task: Task, { stack }: Service): boolean {
    const { state } = this.#world;
    return isHiddenFrom(state, state.service.get(task.serviceId)?.stack, stack);
  }

  /**
   * Returns the wait reason for a replacement whose predecessor must stop first, such as "the old web.1 on n2 stops
   * first".
   */
  stopWaitReason(task: Task): Wait {
    const nodeName = this.nodeName(task.nodeId);
    const reason = `the old ${this.taskName(task)} on ${nodeName} stops first`;
    if (task.nodeId !== undefined && !this.isEngineUp(task.nodeId) && !this.isLost(task.nodeId))
      return { reason: `${reason}: Docker does not answer there`, waitsFor: "task" };
    return isOnLostNode(this.#world, task)
      ? {
          reason: `${reason}: ${nodeName} is lost, and the old task may run there until its lease has expired`,
          waitsFor: "task",
        }
      : { reason, waitsFor: "task" };
  }

  /** Returns the wait reason if a task of this version waits for a dependency. Versions that ran before do not. */
  dependencyWaitReason(snapshot: ServiceSnapshot, versionNumber: number): Wait | undefined {
    const reason = this.unmetDependency(snapshot);
    if (reason === undefined) return undefined;
    const version = snapshot.versionOf(versionNumber);
    const tasks = snapshot.tasks.map(({ record }) => record);
    const isRepair =
      snapshot.rollout?.fromVersion !== undefined && version !== undefined && hasEverStarted(version, tasks);
    return isRepair && !isFirstStartInRebuild(this.#world, tasks) ? undefined : { reason, waitsFor: "service" };
  }

  /** Whether the service may have no task, because its stack's data is not back, or its dependencies are not up again. */
  waitsForDataRollback({ service, version, tasks }: ServiceSnapshot): boolean {
    const rollback = dataRollbackOf(this.#world.state, service.stack);
    if (rollback?.stage !== "starting") return forbidsTasks(rollback);
    if (tasks.some(({ isActive, isCompleted }) => isActive && !isCompleted)) return false;
    this.#hasReadClusterState = true;
    const needed = (version.spec.dependsOn ?? []).flatMap(({ service: name, required }) => (required ? name : []));
    return (
      pendingMigrationsOf(this.#world, rollback).some(({ name }) => needed.includes(name)) ||
      unmetAfterRestore(this.#world, version.spec.dependsOn ?? []) !== undefined
    );
  }

  /** Whether the service goes on for a moment while its stack stops for an exchange of data. */
  waitsForCallersToStop({ service }: ServiceSnapshot): boolean {
    const rollback = dataRollbackOf(this.#world.state, service.stack);
    // The clock may have been set back.
    if (rollback?.stage !== "stopping" || Math.abs(this.nowMs - rollback.stageSinceMs) >= MAX_CALLER_WAIT_MS)
      return false;
    this.planAgainAt(rollback.stageSinceMs + MAX_CALLER_WAIT_MS);
    return hasRemainingCallers(this.wholeState, rollback, service);
  }

  /** How other services use the one with this name. */
  usesOf(name: string): ReadonlySet<ServiceUse> {
    this.#hasReadClusterState = true;
    this.#serviceUses ??= serviceUses(this.#world.state);
    return this.#serviceUses.get(name) ?? new Set();
  }

  /** For a decision that concerns several services. The service is then planned again after any change. */
  get wholeState(): State {
    this.#hasReadClusterState = true;
    return this.#world.state;
  }

  canReachOtherData({ spec }: ServiceVersion): boolean {
    this.#hasReadClusterState = true;
    return canReachOtherData(this.#world.state, spec);
  }

  /** Whether the version with this key stays although its service is removed. */
  isKeptForRollback(key: string): boolean {
    return (this.#keptVersions ??= versionsKeptForRollback(this.#world.state)).has(key);
  }

  callsChangingService(service: Service): boolean {
    this.#hasReadClusterState = true;
    const { state } = this.#world;
    return callsChangingService(state, service, (this.#startingServices ??= startingServices(state)));
  }

  migrationWarnings({ id }: Service, version: number): readonly string[] {
    return migrationWarnings(this.#world.state, [{ id, version }]);
  }

  /** Whether other services start only after this one has completed. */
  mustComplete(service: Service): boolean {
    this.#hasReadClusterState = true;
    return servicesAwaiting(this.#world.state, service).length > 0;
  }

  /** Describes the dependency that the service's current version still waits for, if any. */
  unmetDependency({ service, version, tasks, rollout }: ServiceSnapshot): string | undefined {
    if (version.spec.dependsOn === undefined) return undefined;
    this.#hasReadClusterState = true;
    // Cached, because this is called for each slot and the result is the same.
    if (!this.#unmetDependencies.has(service.id)) {
      const records = tasks.map(({ record }) => record);
      const unmet = unmetDependency(this.#world, service, version, records, this.nowMs);
      this.planAgainAt(unmet?.untilMs ?? 0);
      this.#unmetDependencies.set(service.id, unmet?.reason);
    }
    const reason = this.#unmetDependencies.get(service.id);
    if (reason === undefined || !service.isRollback) return reason;
    return this.isDue((rollout?.startedAtMs ?? service.updatedAtMs) + MAX_ROLLBACK_WAIT_MS) ? undefined : reason;
  }

  /** Returns the number of the last successful run of each named job, by job ID. */
  lastSuccessfulRunsOf(names: readonly string[]): JobState["triggeringRuns"] {
    if (names.length > 0) this.#hasReadClusterState = true;
    const jobs = names.flatMap((name) => findServiceByName(this.#world, name) ?? []);
    return Object.fromEntries(jobs.map(({ id }) => [id, this.#world.state.job.get(id)?.lastSucceededRun ?? 0]));
  }

  /** The allocations on each node. They are computed on first use, because most plans place nothing. */
  get usage(): ClusterUsage {
    this.#hasReadClusterState = true;
    if (this.#usage === undefined) {
      this.#usage = new ClusterUsage(this.#world.state, this.#world.routesGeneration > 0);
      for (const task of this.#stopping.values()) this.#usage.markTerminating(task);
    }
    return this.#usage;
  }

  get freeMemory(): FreeMemory {
    this.#hasReadClusterState = true;
    return (this.#freeMemory ??= new FreeMemory(this.#world));
  }

  /** Whether the volume has only files that were sent with its stack. */
  isConfiguration(name: string): boolean {
    const volume = volumeByName(this.#world.state, name);
    return volume !== undefined && isConfiguration(this.#world.state, volume);
  }

  /** Records that this plan stops a task. Returns false if that was already recorded. */
  recordStop(task: Task): boolean {
    if (this.#stopping.has(task.id)) return false;
    this.#stopping.set(task.id, task);
    this.#usage?.markTerminating(task);
    return true;
  }

  /** Whether this plan stops the task. */
  isStopping({ id }: Task): boolean {
    return this.#stopping.has(id);
  }

  /** Returns the node for a task, or the reason why there is none. `previousNodeId` is set for a replacement. */
  place(request: PlacementRequest, previousNodeId?: NodeId): Placement {
    // A replica prefers the node with its image's volumes. This is no score, because a rebalance may still move it.
    const dataNodeId = pinToInherit(this.#world.state, request)?.nodeId;
    const isFree = request.boundNodeId === undefined && request.template.placement.with === undefined;
    if (dataNodeId !== undefined && isFree && !request.nodesToAvoid.has(dataNodeId)) {
      const withData = this.place({ ...request, boundNodeId: dataNodeId });
      if ("placed" in withData || withData.isWaitingForNodes === true) return withData;
    }
    const placement =
      previousNodeId === undefined
        ? place(this.#world, this.usage, this.nowMs, request)
        : placeReplacement(this.#world, this.usage, this.nowMs, request, previousNodeId);
    // Nodes are still connecting. No record changes when that wait ends, so check again in every plan.
    if ("isWaitingForNodes" in placement) this.#needsRecheck = true;
    return placement;
  }

  /** Finds a node on which stopping lower-priority tasks makes room. */
  planPreemption(request: PlacementRequest): Preemption | undefined {
    return planPreemption(this.#world, this.usage, this.nowMs, request);
  }

  /** Returns the version to which a failed rollout returns. It skips versions that a confined stack lacks grants for. */
  fallbackVersion(service: Service, rollout: Rollout): ServiceVersion | undefined {
    const { id } = service;
    const { state } = this.#world;
    const failed = this.requireVersion(id, rollout.toVersion);
    const usableVersion = (number: number): ServiceVersion | undefined => {
      const version = state.serviceVersion.get(versionKey(id, number));
      if (version === undefined || removedNeedOf(state, version) !== undefined) return undefined;
      return grantsToReturnTo(state, failed, version).length === 0 ? version : undefined;
    };
    // A version that was serving has proved itself, even if the next deployment came within its monitor period.
    const wasServing = rollout.wasHealthy === true && chosenFailureActionOf(failed.spec) === undefined;
    return (
      (wasServing ? usableVersion(rollout.fromVersion ?? 0) : undefined) ??
      lastGoodVersion(service, usableVersion, rollout)
    );
  }

  /** Returns a removed volume or secret that the rollout's previous version needs. */
  removedNeedToRollBack({ id }: Service, { fromVersion = 0 }: Rollout): RemovedNeed | undefined {
    const { state } = this.#world;
    return removedNeedOf(state, state.serviceVersion.get(versionKey(id, fromVersion)));
  }

  /** Returns the grants that the rollout's previous version lacks beyond those that the new version lacks. */
  grantsToRollBack({ id }: Service, { fromVersion = 0, toVersion }: Rollout): readonly string[] {
    const { state } = this.#world;
    const previous = state.serviceVersion.get(versionKey(id, fromVersion));
    return previous === undefined ? [] : grantsToReturnTo(state, this.requireVersion(id, toVersion), previous);
  }

  /** Whether another task of this version would fit on some node now. */
  wouldFit(service: Service, version: number, target: PlacementTarget): boolean {
    return this.simulatePlacement(service, version, target) !== undefined;
  }

  /** Returns where another task of this version would be placed now, or undefined if no node is eligible. */
  simulatePlacement(service: Service, version: number, target: PlacementTarget): Allocation | undefined {
    const { replacedTask } = target;
    const request = this.#requestFor(service, version, target);
    if (this.findOldWriter(request) !== undefined) return undefined;
    const tryPlace = (): Placement => this.place(request, replacedTask?.record.nodeId);
    const placement = replacedTask === undefined ? tryPlace() : this.usage.withoutTask(replacedTask.record, tryPlace);
    return "placed" in placement ? placement.placed : undefined;
  }

  /** Whether a task of this version would fit on a node that is not to be avoided, if that node had no other tasks. */
  wouldFitIfEmpty(service: Service, version: number, target: PlacementTarget): boolean {
    const request = this.#requestFor(service, version, target);
    const context = schedulingContext(this.#world, this.usage, this.nowMs, request);
    return [...this.usage.nodes].some(
      (usage) => !request.nodesToAvoid.has(usage.node.id) && isEligibleIfEmpty(context, usage),
    );
  }

  #requestFor(
    service: Service,
    version: number,
    { slot, boundNodeId, nodesToAvoid }: PlacementTarget,
  ): PlacementRequest {
    const task = { forceUpdateCount: service.forceUpdateCount, boundNodeId, slot };
    return placementRequest(service, this.requireVersion(service.id, version), task, nodesToAvoid ?? new Set());
  }

  /**
   * Whether one of the task's volumes is waiting to be deleted on its node. The task's container would block that
   * deletion.
   */
  usesVolumePendingDeletion({ nodeId, volumes }: Task): boolean {
    const { volumeDeletion } = this.#world.state;
    if (volumeDeletion.size === 0) return false;
    return volumes.some(
      (name) => volumeDeletion.get(name)?.targets.some((target) => target.nodeId === nodeId) === true,
    );
  }

  /**
   * Returns the wait reason for a task that is blocked by `other`, a task in the same slot. If the task would not fit
   * even without `other`, the placement failure is the reason. Otherwise the reason is that `other` must stop first.
   */
  waitForBlockingTask(service: Service, task: Task, other: Task): Wait {
    const version = this.requireVersion(service.id, task.specVersion);
    const request = placementRequest(service, version, task, new Set());
    const placement = this.usage.withoutTask(other, () => this.place(request));
    return "placed" in placement ? this.stopWaitReason(other) : { reason: placement.reason };
  }

  /**
   * Returns the reason why a task has to wait for its pinned volumes (volumes whose data is on a node's local disk).
   * For example, their nodes may be unavailable.
   */
  unavailableDataReason(owner: Pick<PlacementRequest, "serviceId" | "template" | "mode" | "slot">): string | undefined {
    // Reading `usage` is slow, and makes the service depend on every change in the cluster.
    if (
      owner.template.sleepsWithStack !== true &&
      volumeNames(owner.template, owner.slot).length +
        folderPinsOf(this.#world.state).length +
        imageVolumePinsOf(this.#world.state).length ===
        0
    )
      return undefined;
    return unavailableVolumeReason(this.#world, this.usage, owner);
  }

  /** Returns the per-replica volumes that a new task still needs, and records that this plan creates them. */
  newVolumes({ serviceId, specVersion, slot }: Task, newId: IdSource): readonly Volume[] {
    const { template } = this.requireVersion(serviceId, specVersion).spec;
    return missingPerReplicaVolumes(this.#world.state, template, slot).flatMap((spec) => {
      const volume = { ...spec, id: newId<"volume">(), index: 1, createdAtMs: this.nowMs };
      return this.usage.addVolume(volume) ? [volume] : [];
    });
  }

  /**
   * Returns the reason why a task must stop now because a transfer is putting its volume's data in place. The task
   * starts again with the new data.
   */
  volumeLockReason({ nodeId, volumes }: Task): string | undefined {
    if (nodeId === undefined || volumes.length === 0) return undefined;
    this.#lockedVolumes ??= lockedVolumes(this.#world.state);
    return this.#lockedVolumes.find(({ volume, nodeIds }) => volumes.includes(volume) && nodeIds.includes(nodeId))
      ?.reason;
  }

  hasSidecars(service: Service): boolean {
    return this.sidecarsOf(service).length > 0;
  }

  sidecarsOf({ id }: Service): readonly Sidecar[] {
    this.#sidecarsByMainId ??= sidecarsByMainId(this.#world.state);
    return this.#sidecarsByMainId.get(id) ?? [];
  }

  /**
   * Returns the reason why a task must move to a node on which its sidecars can run, if there is such a node. Sidecars
   * are services that share the task's network.
   */
  sidecarMoveReason(task: EvaluatedTask): string | undefined {
    const { serviceId, specVersion, slot, nodeId } = task.record;
    const { state } = this.#world;
    const [service, node] = [state.service.get(serviceId), this.node(nodeId)];
    if (service === undefined || node === undefined || !this.hasSidecars(service)) return undefined;
    const failure = sidecarFailure(this.usage, task.record, { node, status: this.nodeStatus(node.id) });
    if (failure === undefined) return undefined;
    const isReplaced = this.usage
      .tasksInSlot(serviceId, slot)
      .some(({ replaces, desired }) => replaces === task.record.id && desired === "running");
    return isReplaced || this.wouldFit(service, specVersion, { slot }) ? `${node.name} ${failure.singular}` : undefined;
  }

  /** Returns the reason why a task must follow the rest of its stack, which sleeps on one node. */
  stackMoveReason({ record: { serviceId, nodeId }, template }: EvaluatedTask): string | undefined {
    if (template?.sleepsWithStack !== true || nodeId === undefined) return undefined;
    const stackPlace = stackPlaceOf(this.#world, this.usage, { serviceId, template });
    return stackElsewhereReason(this.#world.state, stackPlace, nodeId);
  }

  /** Returns the task that this slot must run next to (`x-davit.with`), or the reason why there is none. */
  colocatedTaskOrReason(partner: string, slot: number): Task | string {
    return colocatedTask(this.#world, this.usage, partner, slot);
  }

  /**
   * Whether `task` is healthy, and its slot also has a healthy task on the node `nodeId`. One of the two tasks is then
   * about to be stopped.
   */
  hasHealthyDuplicateOn(task: Task, nodeId: NodeId): boolean {
    const others = this.usage.tasksInSlot(task.serviceId, task.slot).filter((other) => other.nodeId === nodeId);
    return isHealthy(this.#world, task) && others.some((other) => isHealthy(this.#world, other));
  }
}

// Collects the steps of one plan, with helpers to create a task, place a waiting task and stop a task gracefully. Each
// helper updates the ClusterView immediately, so that the next decision sees the new allocations.

import type { IdSource, NodeId, TaskId } from "../../base/ids.ts";
import { chosenDrainMs } from "../../facts/services/drain-time.ts";
import { hasTerminated, awaitsStartOrder } from "../../facts/services/tasks.ts";
import { volumeNames } from "../../facts/volumes/per-replica-volumes.ts";
import type { Service, ServiceVersion, StartCause, StopCause, Task } from "../../model/records.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { Allocation, Placement } from "../../place/place.ts";
import { placementRequest } from "../../place/placement-request.ts";
import { beginsGapWhenStopped } from "../../routes/planned-gap.ts";
import { makeCurrent, placerOf } from "../../volumes/make-current.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";
import { firstReplicaWait, type Wait, waitFields } from "../view/wait.ts";
import { expectedPortsField } from "./expected-ports.ts";
import { maxRestartsField } from "./migrations.ts";
import { oneTimeRunFields } from "./one-time-runs.ts";
import { requiredPortsField } from "./required-ports.ts";
import { routeCheckField } from "./route-checks.ts";
import type { Step, GapFields } from "./step.ts";

/**
 * Before a task is stopped, it is removed from the routes. This is the maximum time to wait until all nodes have
 * applied that change. The timeout is longer than a node's lease, so a node that has not applied the change by then is
 * lost or broken.
 */
export const DEREGISTRATION_TIMEOUT_MS = 10_000;

export type NewTask = {
  readonly slot: number;
  readonly version: number;
  readonly reason: string;
  readonly cause?: StartCause | undefined;
  readonly replaces?: TaskId | undefined;
  /** The number of the job run that the task belongs to. */
  readonly run?: number;
  readonly boundNodeId?: NodeId | undefined;
  /** Places the task on this node now, without binding it to that node. */
  readonly targetNode?: NodeId;
  /** Nodes to use only if no other is eligible. */
  readonly nodesToAvoid?: ReadonlySet<NodeId>;
  /** If set, the task is not placed yet and waits for this reason. */
  readonly waitReason?: Wait | undefined;
};

export class PlanBuilder {
  readonly view: ClusterView;
  readonly steps: Step[] = [];
  readonly #newId: IdSource;
  readonly #placedTaskIds = new Set<TaskId>();

  constructor(view: ClusterView, newId: IdSource) {
    this.view = view;
    this.#newId = newId;
  }

  /** Adds a step that saves the new state of a rollout. */
  saveRollout(rollout: Rollout, reason: string): void {
    this.steps.push({ kind: "rollout", rollout, atMs: this.view.nowMs, reason });
  }

  /** Creates a task for a slot. It is placed immediately unless `waitReason` is set or no node is eligible. */
  createTask(snapshot: ServiceSnapshot, input: NewTask): void {
    const { service } = snapshot;
    const { nowMs } = this.view;
    const version = this.view.requireVersion(service.id, input.version);
    const base = this.#newTask(snapshot, input);
    // The placement must know the new volumes, because a node may have data under their names.
    const volumes = this.view.newVolumes(base, this.#newId);
    const placement: Placement | Wait =
      input.waitReason === undefined
        ? this.#place(service, { ...base, ...nodeRestriction(input.targetNode) }, version, input.nodesToAvoid)
        : input.waitReason;
    if (!("placed" in placement)) {
      this.#addCreateStep({ ...base, ...waitFields(placement) }, input.reason, volumes);
      return;
    }
    const task: Task = { ...base, ...placement.placed, ...this.#fencingTokenField(version), assignedAtMs: nowMs };
    this.#addCreateStep(task, input.reason, volumes);
    this.#allocate(service, task, placement.placed.nodeId);
  }

  #fencingTokenField({ spec }: ServiceVersion): Pick<Task, "fencingToken"> {
    return spec.template.onLeaseLost === "stop" ? { fencingToken: this.view.fencingToken } : {};
  }

  #addCreateStep(task: Task, reason: string, volumes = this.view.newVolumes(task, this.#newId)): void {
    this.steps.push({ kind: "create", task, reason, ...(volumes.length === 0 ? {} : { volumes }) });
  }

  #newTask(snapshot: ServiceSnapshot, input: NewTask): Task {
    const { service, taskSet } = snapshot;
    const version = this.view.requireVersion(service.id, input.version);
    const { spec } = version;
    return {
      id: this.#newId<"task">(),
      serviceId: service.id,
      slot: input.slot,
      specVersion: input.version,
      forceUpdateCount: service.forceUpdateCount,
      desired: "running",
      desiredReason: input.reason,
      ...(input.cause && { startCause: input.cause }),
      createdAtMs: this.view.nowMs,
      hostPorts: [],
      volumes: volumeNames(spec.template, input.slot),
      weight: taskSet?.weight ?? 100,
      ...(input.version === service.version ? requiredPortsField(this.view, snapshot) : {}),
      ...(input.version === service.version ? routeCheckField(snapshot, input.slot) : {}),
      ...expectedPortsField(this.view, snapshot, version),
      ...maxRestartsField(this.view, snapshot, spec, input.cause),
      ...oneTimeRunFields(this.view, snapshot, version),
      ...(input.replaces === undefined ? {} : { replaces: input.replaces }),
      ...(input.boundNodeId === undefined ? {} : { boundNodeId: input.boundNodeId }),
      ...(input.run === undefined ? {} : { run: input.run }),
    };
  }

  /**
   * Creates the replacement of a task that must stop first. While the old task stops, the replacement's node creates
   * the new container but does not start it. This is called preparing the task.
   */
  prepareReplacement(snapshot: ServiceSnapshot, input: NewTask, allocation: Allocation, predecessor: Task): void {
    const waitInfo = waitFields(this.view.stopWaitReason(predecessor));
    const base = this.#newTask(snapshot, input);
    const task: Task = { ...base, ...allocation, assignedAtMs: this.view.nowMs, isPrepareOnly: true, ...waitInfo };
    this.#addCreateStep(task, input.reason);
    this.#allocate(snapshot.service, task, allocation.nodeId);
  }

  /** Places a waiting task so that its node prepares it. `predecessor` is the task that must stop first. */
  prepareWaitingTask(
    { service }: ServiceSnapshot,
    { record }: EvaluatedTask,
    placed: Allocation,
    predecessor: Task,
  ): void {
    this.steps.push({
      kind: "place",
      taskId: record.id,
      ...placed,
      replacesTaskId: predecessor.id,
      atMs: this.view.nowMs,
    });
    this.#allocate(service, { ...record, ...placed, isPrepareOnly: true, replaces: predecessor.id }, placed.nodeId);
  }

  /** Whether this plan has placed the waiting task. The task's record shows the placement only in the next plan. */
  isPlacedInThisPlan({ record }: EvaluatedTask): boolean {
    return this.#placedTaskIds.has(record.id);
  }

  /** Places a waiting task, or updates its wait reason. */
  placeWaitingTask({ service }: ServiceSnapshot, task: EvaluatedTask, avoid: ReadonlySet<NodeId>): void {
    const { record } = task;
    const version = this.view.requireVersion(service.id, record.specVersion);
    const placement = this.#place(service, record, version, avoid);
    if ("placed" in placement) {
      const { placed } = placement;
      this.#placedTaskIds.add(record.id);
      this.steps.push({
        kind: "place",
        taskId: record.id,
        ...placed,
        ...this.#fencingTokenField(version),
        atMs: this.view.nowMs,
      });
      this.#allocate(service, { ...record, ...placed }, placed.nodeId);
    } else {
      this.setWaitReason(task, placement);
    }
  }

  /** Saves a task's wait reason if it has changed. An empty reason means that the task does not wait. */
  setWaitReason({ record }: EvaluatedTask, { reason, waitsFor }: Wait): void {
    if ((record.waitReason ?? "") === reason && record.waitsFor === waitsFor) return;
    this.steps.push({ kind: "wait", taskId: record.id, reason, ...(waitsFor === undefined ? {} : { waitsFor }) });
  }

  /**
   * Stops a task gracefully by removing it from the routes first (the "deregister" step). That step is skipped if the
   * task has no running container or its node is lost. An unplaced task is deleted (the "removeTask" step).
   */
  stopGracefully(task: EvaluatedTask, reason: string, cause?: StopCause, gap?: GapFields): void {
    const { record, status, isOnLostNode } = task;
    if (record.deregistration !== undefined || !this.view.recordStop(record)) return;
    if (record.nodeId === undefined) {
      this.steps.push({ kind: "removeTask", taskId: record.id, isImmediate: true });
    } else if (isOnLostNode || hasTerminated(status) || awaitsStartOrder(record)) {
      this.#stop(task, reason, cause);
    } else {
      // The current routes still contain the task; the next generation will not.
      const { nowMs, nextRoutesGeneration } = this.view;
      this.steps.push({
        kind: "deregister",
        taskId: record.id,
        routesGeneration: nextRoutesGeneration,
        atMs: nowMs,
        reason,
        ...(cause && { cause }),
        ...(gap && { gap }),
      });
    }
  }

  /**
   * Stops a task whose replacement is waiting for it to stop. If no other task is serving, the nodes first begin to
   * hold the service's requests and connections, and the task stays in the routes until it has stopped. If the Compose
   * file sets a drain time (`reach.drainMs`), it leaves the routes as usual.
   */
  stopForReplacement(
    { tasks, version, versionOf }: ServiceSnapshot,
    task: EvaluatedTask,
    reason: string,
    cause?: StopCause,
  ): void {
    const { record, status, isOnLostNode } = task;
    const isNotRunning = record.nodeId === undefined || isOnLostNode || hasTerminated(status);
    const isServing = (other: EvaluatedTask): boolean =>
      other !== task &&
      other.isActive &&
      other.isHealthy &&
      other.record.weight > 0 &&
      !this.view.isStopping(other.record) &&
      this.view.volumeLockReason(other.record) === undefined;
    const hasDrainTime = chosenDrainMs(version.spec, versionOf(record.specVersion)?.spec) !== undefined;
    if (isNotRunning || tasks.some(isServing)) return this.stopGracefully(task, reason, cause);
    if (beginsGapWhenStopped(version.spec, status))
      return this.stopGracefully(task, reason, cause, {
        beginsGap: true,
        ...(!hasDrainTime && { isLastServing: true }),
      });
    if (hasDrainTime) return this.stopGracefully(task, reason, cause);
    if (record.deregistration === undefined && this.view.recordStop(record)) this.#stop(task, reason, cause, true);
  }

  /** Stops a task that gets no connections, without waiting for the nodes' routes. */
  stopAtOnce(task: EvaluatedTask, reason: string): void {
    if (this.view.recordStop(task.record)) this.#stop(task, reason);
  }

  #stop({ record, template }: EvaluatedTask, reason: string, cause?: StopCause, isLastServing = false): void {
    const stopGenerationField =
      template?.onLeaseLost === "stop" ? { stopGeneration: this.view.nextRoutesGeneration } : {};
    const lastServingField = isLastServing ? { isLastServing: true as const } : {};
    this.steps.push({
      kind: "stop",
      taskId: record.id,
      atMs: this.view.nowMs,
      reason,
      ...(cause && { cause }),
      ...lastServingField,
      ...stopGenerationField,
    });
  }

  /**
   * Handles a task that needs a lease and was stopped by a command (such as `volume promote`), not by the planner.
   * Records the first generation (version) of the node assignments that orders the stop. From then on, the planner
   * waits until the task has exited or its lease has expired.
   */
  setStopGeneration({ record, template, isTerminating }: EvaluatedTask): void {
    if (template?.onLeaseLost !== "stop" || record.desired !== "shutdown" || !isTerminating) return;
    if (record.stopGeneration === undefined)
      this.steps.push({ kind: "setStopGeneration", taskId: record.id, stopGeneration: this.view.nextRoutesGeneration });
  }

  /**
   * Second phase of a graceful stop: shuts the task down once all connected nodes have removed it from their routes, or
   * after the timeout.
   */
  finishDeregistration(task: EvaluatedTask): void {
    const { deregistration, desired, desiredReason } = task.record;
    if (deregistration === undefined || desired !== "running") return;
    const laggingNodes = task.isOnLostNode
      ? []
      : this.view.nodesWithOutdatedRoutes(deregistration.routesGeneration, task.record);
    if (laggingNodes.length > 0 && !this.view.isDue(deregistration.startedAtMs + DEREGISTRATION_TIMEOUT_MS)) return;
    const timeoutNote =
      laggingNodes.length === 0
        ? ""
        : `; ${laggingNodes.join(", ")} did not remove it from the routes within ${DEREGISTRATION_TIMEOUT_MS / 1_000} s`;
    this.#stop(task, `${desiredReason}${timeoutNote}`);
  }

  #place(
    service: Service,
    task: Task,
    version: ServiceVersion,
    avoid: ReadonlySet<NodeId> = new Set(),
  ): Placement | Wait {
    if (service.firstReplicaOnly !== undefined && task.slot > 1) return firstReplicaWait(service.firstReplicaOnly);
    const conflictingTask = this.#findConflictingTask(task, version);
    if (conflictingTask !== undefined) return this.view.waitForBlockingTask(service, task, conflictingTask);
    const request = placementRequest(service, version, task, avoid);
    const blockingTask = this.view.findOldWriter(request);
    if (blockingTask !== undefined) return this.view.stopWaitReason(blockingTask);
    const placement = this.view.place(request);
    // Preempt no task if nodes that may be eligible are about to connect.
    if ("placed" in placement || placement.isWaitingForNodes === true) return placement;
    const preemption = this.view.planPreemption(request);
    if (preemption === undefined) return placement;
    const { priority } = version.spec.template.placement;
    for (const victim of this.view.evaluate(preemption.victims))
      this.stopGracefully(
        victim,
        `preempted by ${this.view.isHiddenFrom(victim.record, service) ? service.name : `${this.view.taskName(task)} of priority ${priority}`}`,
      );
    return { reason: `waits for preempted tasks on ${this.view.nodeName(preemption.nodeId)} to stop` };
  }

  /**
   * Returns another task of the same slot that may still be running. This applies only to tasks that must never run in
   * two places at the same time. For a global service, the node itself prevents duplicates.
   */
  #findConflictingTask(task: Task, { spec: { template } }: ServiceVersion): Task | undefined {
    if (task.slot === 0 || template.onLeaseLost !== "stop") return undefined;
    const others = this.view.usage.tasksInSlot(task.serviceId, task.slot);
    return others.find((other) => other.id !== task.id && this.view.mayStillRun(other));
  }

  /**
   * Allocates the task's resources on its node. The first placement of a task with a local volume pins the volume to
   * that node.
   */
  #allocate(service: Service, task: Task, nodeId: NodeId): void {
    const { usage } = this.view;
    usage.allocate(task, nodeId);
    for (const pin of usage.pinnedVolumesOf(task.volumes)) {
      const [{ volume }, by] = [pin, placerOf(service)];
      const next = makeCurrent(pin, [nodeId], { kind: "placed", by });
      if (next === pin) continue;
      this.steps.push({ kind: "pin", volumeId: volume.id, nodeId, by });
      usage.pin({ ...next, volume });
    }
  }
}

/** Restricts the placement to one node. */
function nodeRestriction(nodeId: NodeId | undefined): { readonly boundNodeId?: NodeId } {
  return nodeId === undefined ? {} : { boundNodeId: nodeId };
}

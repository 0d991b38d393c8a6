// Decides which tasks must change nodes although their service was not updated, for example when a node is drained.
// Tracks the moves that users requested, and limits moves to the service's update parallelism. Also lists the tasks
// that a host waits for before shutting down. Pure.

import type { NodeId, TaskId } from "../../base/ids.ts";
import { renderConstraint, supportsAnyPlatform } from "../../facts/nodes/constraint.ts";
import { findUnmetConstraint } from "../../facts/nodes/node-constraints.ts";
import { isLost } from "../../facts/nodes/nodes.ts";
import { parallelismOf } from "../../facts/services/rollouts.ts";
import { hasFailed, awaitsStartOrder, isOnLostNode, hasReleasedResources } from "../../facts/services/tasks.ts";
import { followsAutomaticMove } from "../../facts/volumes/volume-transfers.ts";
import type { Service, Task } from "../../model/records.ts";
import type { Move } from "../../model/services/move.ts";
import type { State, World } from "../../model/world.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import { type EvaluatedTask, isHealthyOrCompleted, type ServiceSnapshot, type Slot } from "../view/service-snapshot.ts";
import type { PlanBuilder } from "./plan-builder.ts";

/** Counts how many more tasks of a service may start to move in this plan. */
export class MoveBudget {
  #remaining: number;
  readonly #limit: number;
  /** Whether a task of the service is already being replaced, or its replacement starts in this plan. */
  #hasMoveInProgress: boolean;

  constructor(view: ClusterView, { version }: ServiceSnapshot, slots: readonly Slot[]) {
    const parallelism = parallelismOf(version.spec.update, slots.length);
    const movingCount = slots.filter((slot) => isInTransition(view, slot)).length;
    this.#limit = parallelism;
    this.#remaining = parallelism === 0 ? Number.POSITIVE_INFINITY : parallelism - movingCount;
    this.#hasMoveInProgress = movingCount > 0;
  }

  /**
   * Consumes one unit of the budget for a healthy task; an unhealthy task may move at any time. Returns false if the
   * task must wait.
   */
  tryConsume({ isHealthy }: EvaluatedTask): boolean {
    if (!isHealthy) return true;
    if (this.#remaining <= 0) return false;
    this.#remaining -= 1;
    this.#hasMoveInProgress = true;
    return true;
  }

  /**
   * Whether a move may start now. An automatic move (`isExclusive`) also waits until no other task of the service is
   * being replaced.
   */
  allows({ isExclusive }: Move): boolean {
    return this.#remaining > 0 && !(isExclusive === true && this.#hasMoveInProgress);
  }

  /** The reason why a task cannot move yet. */
  get waitReason(): string {
    return `moves later: ${this.#limit === 1 ? "one task of the service changes" : `${this.#limit} tasks of the service change`} at a time`;
  }
}

/**
 * Whether the task of a slot (one replica's position) is starting or being replaced. Failed tasks, unplaced tasks,
 * prepared tasks (created but not started) and tasks on lost nodes do not count.
 */
function isInTransition(view: ClusterView, { active, terminating }: Slot): boolean {
  const reachableTasks = active.filter((task) => !task.isOnLostNode);
  const isStopping = terminating.some((task) => !task.isOnLostNode);
  const [first] = reachableTasks;
  if (first === undefined) return isStopping && active.length === 0;
  const isWaiting = ({ record }: EvaluatedTask): boolean => record.nodeId === undefined || awaitsStartOrder(record);
  const isStarting = (task: EvaluatedTask): boolean =>
    !isWaiting(task) && !isHealthyOrCompleted(task) && !task.hasFailed;
  if (reachableTasks.length === 1) return isStarting(first) || (isWaiting(first) && isStopping);
  const hasHealthyReplacement = reachableTasks.some(
    (task) => isHealthyOrCompleted(task) && isSuccessor(task, reachableTasks) && reasonToMove(view, task) === undefined,
  );
  return (
    !hasHealthyReplacement &&
    reachableTasks.some((task) => isStarting(task) || isPreparedMove(view, task, reachableTasks))
  );
}

/** Whether the task is only prepared, and replaces a task that must leave its node. */
function isPreparedMove(
  view: ClusterView,
  { record }: EvaluatedTask,
  reachableTasks: readonly EvaluatedTask[],
): boolean {
  if (!awaitsStartOrder(record)) return false;
  return reachableTasks.some((other) => other.record.id === record.replaces && reasonToMove(view, other) !== undefined);
}

function isSuccessor({ record }: EvaluatedTask, reachableTasks: readonly EvaluatedTask[]): boolean {
  return reachableTasks.some((other) => other.record.id === record.replaces);
}

/** Whether the drain deadline of the task's node has passed. All remaining tasks on the node are then stopped. */
export function isDrainDeadlinePassed(view: ClusterView, task: EvaluatedTask): boolean {
  const untilMs = drainUntilMs(view, task);
  return untilMs !== undefined && view.isDue(untilMs);
}

/**
 * Returns the drain deadline of the task's node. A task that fits on no other node keeps running until the deadline. If
 * the drain has no deadline, such a task stops immediately.
 */
export function drainUntilMs(view: ClusterView, { record }: EvaluatedTask): number | undefined {
  const node = view.node(record.nodeId);
  return node?.availability === "drain" ? node.drainUntilMs : undefined;
}

/** Returns the requested move of a task, if it is still pending. */
export function requestedMove({ moves }: Service, taskId: TaskId): Move | undefined {
  return moves?.find((move) => move.taskId === taskId);
}

/** Whether a task was created for this move. */
function isCreatedForMove({ taskId, nodeId, earlierTaskIds = [] }: Move, task: Task): boolean {
  return task.replaces === taskId && task.nodeId === nodeId && !earlierTaskIds.includes(task.id);
}

/**
 * Drops requested moves that are done, have failed, or are obsolete because of an update or a lost node. The "saveMoves"
 * step saves the remaining moves. Returns true if any was dropped.
 */
export function dropFinishedMoves(builder: PlanBuilder, { service, tasks }: ServiceSnapshot): boolean {
  const moves = service.moves ?? [];
  const remainingMoves = moves.filter((move) => {
    const task = tasks.find(({ record }) => record.id === move.taskId);
    if (task === undefined || !task.isActive || task.isOnLostNode || !task.isCurrent || task.hasFailed) return false;
    const successor = tasks.find(({ record }) => isCreatedForMove(move, record));
    return successor === undefined || (successor.isActive && !successor.isOnLostNode);
  });
  if (remainingMoves.length === moves.length) return false;
  builder.steps.push({ kind: "saveMoves", service, moves: remainingMoves, reason: "done or obsolete" });
  return true;
}

/**
 * Drops all pending moves if none of them can start and none is in progress. If any move can start, all are kept,
 * because that move may make room for the others.
 */
export function dropStuckMoves(builder: PlanBuilder, world: World): void {
  const { state } = world;
  const servicesWithMoves = [...state.service.values()].filter(({ moves }) => moves !== undefined);
  if (servicesWithMoves.length === 0) return;
  const tasks = [...state.task.values()];
  const nodesFreeingResources = new Set(
    tasks.filter((task) => isFreeingResources(world, task)).map(({ nodeId }) => nodeId),
  );
  const canStart = (service: Service, move: Move): boolean => {
    const { taskId, nodeId } = move;
    const task = state.task.get(taskId);
    if (task === undefined) return false;
    if (
      nodesFreeingResources.has(nodeId) ||
      tasks.some((other) => other.desired === "running" && isCreatedForMove(move, other))
    )
      return true;
    // Keep the move if its target node does not respond but is not lost yet.
    const isTargetUnresponsive =
      state.node.has(nodeId) && world.presence.get(nodeId) !== "ready" && !isLost(world, nodeId);
    return (
      isTargetUnresponsive || builder.view.wouldFit(service, task.specVersion, { slot: task.slot, boundNodeId: nodeId })
    );
  };
  if (servicesWithMoves.some((service) => service.moves?.some((move) => canStart(service, move)))) return;
  for (const service of servicesWithMoves.sort((a, b) => (a.name < b.name ? -1 : 1)))
    builder.steps.push({
      kind: "saveMoves",
      service,
      moves: [],
      reason: "their target nodes cannot take them any more",
    });
}

/**
 * Whether the task is terminating on a node that is not lost, and so will free its resources there. `deregistration` is
 * set once a stopping task has been removed from the routes.
 */
function isFreeingResources(world: World, task: Task): boolean {
  const shouldRun = task.desired === "running" && task.deregistration === undefined;
  return !shouldRun && !hasReleasedResources(world.state, task) && !isOnLostNode(world, task);
}

/** Returns the reason why a task must leave its node, or undefined if it may stay. */
export function reasonToMove(view: ClusterView, task: EvaluatedTask): string | undefined {
  const { record, template, isOnShuttingDownNode } = task;
  const node = view.node(record.nodeId);
  if (node === undefined || template === undefined) return undefined;
  const lockReason = view.volumeLockReason(record);
  if (lockReason !== undefined) return lockReason;
  const { with: partner } = template.placement;
  const partnerTask = partner === undefined ? undefined : view.colocatedTaskOrReason(partner, record.slot);
  // A sidecar shares the network of its partner task. After a lost node has returned, the partner's slot can have two
  // healthy tasks. The sidecar does not move until one of them has been stopped.
  const isSidecar = template.container.networkMode === "service";
  if (
    typeof partnerTask === "object" &&
    partnerTask.nodeId !== node.id &&
    !(isSidecar && view.hasHealthyDuplicateOn(partnerTask, node.id))
  )
    return `${partner}.${record.slot} is on ${view.nodeName(partnerTask.nodeId)} now`;
  // A co-located task waits until its partner task has moved.
  if (node.availability === "drain" && typeof partnerTask !== "object") return `${node.name} is draining`;
  if (isOnShuttingDownNode && typeof partnerTask !== "object") return `${node.name} shuts down`;
  const stackReason = typeof partnerTask === "object" ? undefined : view.stackMoveReason(task);
  if (stackReason !== undefined) return stackReason;
  const status = view.nodeStatus(node.id);
  if (status === undefined) return undefined;
  const unmetConstraint = findUnmetConstraint(template.placement, node, status);
  if (unmetConstraint !== undefined) return `${node.name} does not meet ${renderConstraint(unmetConstraint)} any more`;
  return supportsAnyPlatform(template.placement.platforms, status)
    ? view.sidecarMoveReason(task)
    : `${node.name} cannot run its platform`;
}

export type ShutdownTasks = {
  /** Tasks that stop on this node as soon as their replacements work elsewhere. */
  readonly moving: readonly Task[];
  /** Tasks that stop with the host, because their data is on it or no other node is eligible. */
  readonly staying: readonly Task[];
};

/**
 * Classifies the tasks on a node whose host is shutting down. Call this when the planner has nothing left to do,
 * because by then every moving task has a replacement. A task whose replacement fails counts as staying.
 */
export function shutdownTasksOf(state: State, nodeId: NodeId): ShutdownTasks {
  const tasks = [...state.task.values()];
  const replacedTaskIds = new Set(
    tasks
      .filter((task) => task.desired === "running" && task.nodeId !== undefined && task.nodeId !== nodeId)
      .filter((task) => !hasFailed(state.taskStatus.get(task.id)))
      .map(({ replaces }) => replaces),
  );
  const newestIds = new Set(
    new Map(
      tasks
        .filter((task) => followsAutomaticMove(state, task))
        .sort((a, b) => a.createdAtMs - b.createdAtMs)
        .map(({ id, serviceId, slot }) => [`${serviceId} ${slot}`, id]),
    ).values(),
  );
  // The last changes are copied after the task has ended, so the host must wait for that too.
  const isBeingMoved = ({ id }: Task): boolean => newestIds.has(id);
  const nodeTasks = tasks.filter(
    (task) => task.nodeId === nodeId && (!hasReleasedResources(state, task) || isBeingMoved(task)),
  );
  const isMoving = (task: Task): boolean =>
    task.desired !== "running" ||
    task.deregistration !== undefined ||
    replacedTaskIds.has(task.id) ||
    isBeingMoved(task);
  return { moving: nodeTasks.filter(isMoving), staying: nodeTasks.filter((task) => !isMoving(task)) };
}

// Computes a service's progress towards its desired state, and whether a CLI command that waits for it is done. The
// message always says what is being waited for. Tasks become healthy shortly before all nodes route to them, so
// completion also waits for the routes: users call a service right after a deploy. Pure, except for `RoutePropagation`,
// which keeps state for one waiting command.

import type { ProgressView } from "../contract/system.ts";
import { heldBack } from "../core/facts/dependencies.ts";
import { engineCondition, isAnyNodeSilent, lagging } from "../core/facts/nodes.ts";
import { RUNS_AGAIN } from "../core/facts/restarts.ts";
import { isPaused } from "../core/facts/rollouts.ts";
import {
  failedAttempts,
  hasFailed,
  isCurrent,
  isEnded,
  isFinished,
  isOnLostNode,
  isPresent,
  isResizing,
  taskName,
} from "../core/facts/tasks.ts";
import type { Service, Task, TaskStatus } from "../core/model/records.ts";
import type { Rollout } from "../core/model/rollout.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import type { State, World } from "../core/model/world.ts";
import { WITHDRAWAL_DEADLINE_MS } from "../core/plan/plan-builder.ts";
import { notHealthy } from "../core/plan/rollout/rollout.ts";
import { jobProgress } from "./jobs.ts";
import { type Counted, countService } from "./services.ts";
import { compareTasks, taskView } from "./tasks.ts";

/** After this many failed attempts, a task counts as failing persistently. */
const SEVERAL_FAILURES = 3;

type Verdict = Pick<ProgressView, "state" | "done" | "ok" | "message">;

/**
 * Returns the progress of a service. With `waitMonitor`, the service is not done until the rollout's monitor period has
 * ended.
 */
export function progressView(world: World, serviceId: string, waitMonitor: boolean): ProgressView {
  const { state } = world;
  const tasks = [...state.task.values()].filter((task) => task.serviceId === serviceId);
  const views = tasks
    .filter((task) => isPresent(state, task))
    .map((task) => taskView(world, task))
    .sort(compareTasks);
  const service = state.service.get(serviceId);
  if (service === undefined) {
    const verdict = removal(world, tasks);
    return {
      service: views[0]?.service ?? nameOfRemoved(state, serviceId),
      serviceId,
      ...verdict,
      desired: 0,
      healthy: 0,
      updated: 0,
      tasks: views,
    };
  }
  if (isJobMode(service.mode))
    return { service: service.name, serviceId, ...jobProgress(world, service, tasks), tasks: views };
  const counted = countService(world, service, tasks);
  const atRest = counted.live.filter(
    (task) => (counted.healthy.includes(task) && !isResizing(state, task)) || isFinished(state, task),
  );
  const updated = atRest.filter((task) => isCurrent(state, service, counted.version, task));
  const verdict = judge(world, counted, updated.length, tasks, waitMonitor);
  return {
    service: service.name,
    serviceId,
    ...verdict,
    desired: counted.desired,
    healthy: counted.healthy.length,
    updated: updated.length,
    tasks: views,
  };
}

function nameOfRemoved(state: State, serviceId: string): string {
  for (const version of state.serviceVersion.values()) if (version.serviceId === serviceId) return version.spec.name;
  return serviceId;
}

function removal(world: World, tasks: readonly Task[]): Verdict {
  const left = tasks.filter((task) => isHeld(world, task));
  const unreachable = left.filter((task) => cannotBeStopped(world, task));
  if (left.length === unreachable.length) {
    const rest = unreachable.length === 0 ? "" : `; ${removedLater(unreachable.length)}`;
    return { state: "removed", done: true, ok: true, message: `removed${rest}` };
  }
  const stopping = left.length - unreachable.length;
  const message = stopping === 1 ? "1 task is stopping" : `${stopping} tasks are stopping`;
  return { state: "removing", done: false, ok: true, message };
}

/** Whether the task's node is lost, or the node's container engine does not answer. */
function cannotBeStopped(world: World, task: Task): boolean {
  return (
    isOnLostNode(world, task) || (task.desired !== "running" && engineCondition(world.state, task.nodeId) !== undefined)
  );
}

function removedLater(count: number): string {
  return count === 1
    ? "1 task on a node that cannot be reached is removed when the node is back"
    : `${count} tasks on nodes that cannot be reached are removed when these are back`;
}

/** Whether the task is being stopped. It is removed from the routes first, then its agent stops it. */
function isLeaving(task: Task): boolean {
  return task.desired !== "running" || task.withdrawal !== undefined;
}

/** Whether the task's container may still exist. */
function isHeld(world: World, task: Task): boolean {
  if (task.nodeId === undefined) return false;
  const status = world.state.taskStatus.get(task.id);
  return task.desired === "running" || (status !== undefined && !isEnded(status));
}

function judge(world: World, counted: Counted, updated: number, tasks: readonly Task[], waitMonitor: boolean): Verdict {
  const { service, live, desired } = counted;
  const rollout = world.state.rollout.get(service.id);
  const isOurs = rollout !== undefined && rollout.toVersion === service.version && rollout.force === service.force;
  const early = isOurs ? (stuckVerdict(counted, rollout) ?? besideVerdict(counted, rollout, waitMonitor)) : undefined;
  if (early !== undefined) return early;
  const isFilled =
    updated >= desired &&
    live.length === desired &&
    !tasks.some((task) => isLeaving(task) && isHeld(world, task) && !cannotBeStopped(world, task));
  const isOver = isOurs && ["watching", "completed", "rolled_back"].includes(rollout.state);
  if (isFilled && isOver && (service.moves ?? []).length === 0) return settled(counted, rollout, waitMonitor);
  const failed = isOver ? lastingFailures(world, counted, rollout) : undefined;
  if (failed !== undefined) return failed;
  if (isOver && (service.moves ?? []).length > 0)
    return { state: "converging", done: false, ok: true, message: movesLeft(service.moves?.length ?? 0) };
  const held = heldVerdict(world, counted, tasks);
  if (held !== undefined) return held;
  const again = runningAgain(world, counted);
  if (again !== undefined) return again;
  const waiting = unplaceable(world, live);
  if (waiting !== undefined) {
    // A silent node is not lost yet, and may still take the task.
    const done = !isMoving(world, counted) && !isAnyNodeSilent(world);
    return { state: "unplaceable", done, ok: false, message: waiting };
  }
  const isRollingBack = service.isRollback && !isOver;
  return {
    state: isRollingBack ? "rolling_back" : "converging",
    done: false,
    ok: !isRollingBack || service.isAutoRollback !== true,
    message: whatIsAwaited(world, counted, updated),
  };
}

function movesLeft(count: number): string {
  return count === 1 ? "1 task is still to move" : `${count} tasks are still to move`;
}

/** Returns the outcome for a service that waits for a dependency. If the dependency fails, this service fails too. */
function heldVerdict(world: World, { service, version }: Counted, tasks: readonly Task[]): Verdict | undefined {
  const held = heldBack(world, service, version, tasks);
  if (held === undefined) return undefined;
  const first = progressView(world, held.by.id, false);
  const isOver = first.done && !first.ok;
  return { state: "converging", done: isOver, ok: !isOver, message: held.reason };
}

function stuckVerdict({ service }: Counted, rollout: Rollout): Verdict | undefined {
  if (!isPaused(rollout)) return undefined;
  if (isToGoOn(service, rollout))
    return { state: "converging", done: false, ok: true, message: "it goes on in a moment" };
  return { state: "paused", done: true, ok: false, message: rollout.message };
}

/** Whether a paused rollout was asked to resume and has not resumed yet. */
function isToGoOn({ asked }: Service, rollout: Rollout): boolean {
  if (asked?.paused === true) return false;
  return rollout.paused?.byHand === true || (asked?.resumes ?? 0) > (rollout.answered?.resumes ?? 0);
}

/**
 * Returns the outcome of a canary or blue-green rollout whose new tasks are all healthy beside the old ones. The
 * command does not wait for a manual promotion.
 */
function besideVerdict({ service, version }: Counted, rollout: Rollout, waitMonitor: boolean): Verdict | undefined {
  const isPromoted = (service.asked?.promotions ?? 0) > (rollout.answered?.promotions ?? 0);
  if (rollout.state === "switched")
    return { state: "switched", done: !waitMonitor && !isPromoted, ok: true, message: rollout.message };
  if (rollout.state !== "trial" || rollout.healthySinceMs === undefined) return undefined;
  const isUntilPromoted =
    version.spec.update.strategy !== undefined && version.spec.update.strategy.holdMs === undefined;
  return { state: "trial", done: isUntilPromoted && !isPromoted, ok: true, message: rollout.message };
}

/** Returns the outcome when all desired tasks are running. An automatic rollback counts as a failed change. */
function settled({ service, desired }: Counted, rollout: Rollout, waitMonitor: boolean): Verdict {
  // A rollback is not reported for a later change, such as scaling.
  const isLast = (rollout.completedAtMs ?? 0) >= service.updatedAtMs;
  if (rollout.state === "rolled_back" && isLast)
    return { state: "rolled_back", done: true, ok: service.isAutoRollback !== true, message: rollout.message };
  if (rollout.state === "watching")
    return { state: "watching", done: !waitMonitor, ok: true, message: rollout.message };
  return {
    state: "converged",
    done: true,
    ok: true,
    message: desired === 0 ? "no task is wanted" : "every task is healthy",
  };
}

/**
 * Returns a failure if the rollout has ended and waiting for the unhealthy tasks is pointless: the rollout continued
 * despite them, or they failed repeatedly. A task that was merely restarted is still waited for.
 */
function lastingFailures(world: World, counted: Counted, rollout: Rollout): Verdict | undefined {
  const { service, live, healthy, desired } = counted;
  const statusOf = ({ id }: Task): TaskStatus | undefined => world.state.taskStatus.get(id);
  const isLast = (rollout.completedAtMs ?? 0) >= service.updatedAtMs;
  const failing = live.filter((task) => !healthy.includes(task) && hasFailed(statusOf(task)));
  if (!isLast || failing.length === 0 || healthy.length + failing.length < desired) return undefined;
  const isLasting = (task: Task): boolean =>
    statusOf(task)?.exhausted === true || failedAttempts(statusOf(task)) >= SEVERAL_FAILURES;
  if (rollout.unhealthy === undefined && !failing.some(isLasting)) return undefined;
  return { state: "converged", done: true, ok: false, message: notHealthy(failing.length, desired) };
}

/**
 * Returns a failure if a task has completed successfully more than once and its restart policy keeps restarting it. It
 * was probably meant to run once, so waiting is pointless.
 */
function runningAgain(world: World, { service, version, live }: Counted): Verdict | undefined {
  if (version.spec.template.restart.condition !== "any") return undefined;
  const { state } = world;
  const task = live.find((candidate) => {
    const status = state.taskStatus.get(candidate.id);
    return status?.state === "complete" && status.attempt > 1 && isCurrent(state, service, version, candidate);
  });
  if (task === undefined) return undefined;
  return { state: "converging", done: true, ok: false, message: `${taskName(task, state)}: ${RUNS_AGAIN}` };
}

/** Returns why a task cannot be placed on a node. Waiting for its predecessor to stop does not count. */
function unplaceable(world: World, live: readonly Task[]): string | undefined {
  const task = live.find(
    (candidate) => candidate.nodeId === undefined && candidate.waiting !== undefined && !isBehind(world, candidate),
  );
  const lost = live.find(
    (candidate) => candidate.nodeId !== undefined && candidate.waiting !== undefined && isOnLostNode(world, candidate),
  );
  const found = task ?? lost;
  return found === undefined ? undefined : `${taskName(found, world.state)}: ${found.waiting}`;
}

/**
 * Whether the task waits for its predecessor to stop. This stays true after the predecessor has ended, until the next
 * plan runs.
 */
function isBehind(world: World, task: Task): boolean {
  const before = task.replaces === undefined ? undefined : world.state.task.get(task.replaces);
  if (before === undefined || isOnLostNode(world, before)) return false;
  return isLeaving(before) && task.waitsFor === "task";
}

/** Whether some task is still starting, so that capacity may yet become free. */
function isMoving(world: World, { live, healthy }: Counted): boolean {
  return live.some(
    (task) =>
      task.nodeId !== undefined &&
      !healthy.includes(task) &&
      !isOnLostNode(world, task) &&
      !hasFailed(world.state.taskStatus.get(task.id)),
  );
}

function whatIsAwaited(world: World, { service, version, live, desired }: Counted, updated: number): string {
  for (const task of live) {
    const status = world.state.taskStatus.get(task.id);
    if (hasFailed(status) && status !== undefined && status.reason !== "")
      return `${taskName(task, world.state)}: ${status.reason}`;
  }
  const rollout = world.state.rollout.get(service.id);
  if (rollout?.state === "trial" && rollout.toVersion === service.version)
    return `${updated} new tasks are healthy beside the old ones`;
  if (updated >= desired) return "waiting for old tasks to stop";
  const isChange = live.some((task) => !isCurrent(world.state, service, version, task));
  return `${updated} of ${desired} tasks are ${isChange ? "updated" : "healthy"}`;
}

/** Route propagation usually takes less than this, so shorter waits are not mentioned in the message. */
const SAID_AFTER_MS = 1_000;

/**
 * The state at one point in time. `revision` is the revision of `world`; `nowMs` can come from any clock that moves
 * forward.
 */
type Look = { readonly world: World; readonly revision: number; readonly nowMs: number };

export class RoutePropagation {
  /** For each service, the time and revision at which it was first seen to be done. */
  readonly #done = new Map<string, Pick<Look, "revision" | "nowMs">>();
  #isWaiting = false;

  /** Whether, in the last evaluation, some service was only waiting for routes. */
  get isWaiting(): boolean {
    return this.#isWaiting;
  }

  /**
   * Delays `done` until all connected nodes have applied the routes of the revision at which a service was first done.
   * The timeout is the same as for deregistering a task.
   */
  judge(look: Look, views: readonly ProgressView[]): readonly ProgressView[] {
    this.#isWaiting = false;
    return views.map((view) => this.#judge(look, view));
  }

  #judge({ world, revision, nowMs }: Look, view: ProgressView): ProgressView {
    const mode = world.state.service.get(view.serviceId)?.mode;
    // Routes do not matter for a service that is unfinished, failed or without healthy tasks, nor for a job.
    if (!view.done || !view.ok || view.healthy === 0 || (mode !== undefined && isJobMode(mode))) {
      this.#done.delete(view.serviceId);
      return view;
    }
    const first = this.#done.get(view.serviceId) ?? { revision, nowMs };
    this.#done.set(view.serviceId, first);
    const late = lagging(world, first.revision).map(({ name }) => name);
    if (late.length === 0) return view;
    const names = late.join(", ");
    const forMs = nowMs - first.nowMs;
    if (forMs >= WITHDRAWAL_DEADLINE_MS)
      return {
        ...view,
        message: `${view.message}; ${names} did not take over the routes to it in ${WITHDRAWAL_DEADLINE_MS / 1_000} s`,
      };
    this.#isWaiting = true;
    const waits = forMs < SAID_AFTER_MS ? "" : `; waiting for the routes of ${names}`;
    return { ...view, done: false, message: `${view.message}${waits}` };
  }
}

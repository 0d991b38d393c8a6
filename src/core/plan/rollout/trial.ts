// Plans the trial phase of a canary or blue-green update. New tasks run alongside the old ones until they have been
// healthy for the configured time or a user promotes them. A canary update then continues in batches. A blue-green
// update switches all traffic and keeps the old tasks for a while. Pure.

import { formatRoundedDuration } from "../../facts/services/rollouts.ts";
import type { Rollout } from "../../model/services/rollout.ts";
import type { UpdatePolicy, UpdateStrategy } from "../../model/services/update-policy.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import type { ServiceSnapshot } from "../view/service-snapshot.ts";
import { isProgressDeadlineExceeded, failOnProgressDeadline, recordProgress } from "./failures.ts";
import { type TaskSets, healthyOrCompletedSlots } from "./task-sets.ts";

/** Promotes (accepts) the new tasks once they have been healthy for `strategy.holdMs`, or on request. */
export function planTrial(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
  { newSlots, oldSlots }: TaskSets,
): void {
  const { strategy } = policy;
  if (strategy === undefined) {
    promote(
      builder,
      rollout,
      "the update continues in batches: its policy no longer has a canary or blue-green strategy",
      strategy,
    );
    return;
  }
  const workingCount = healthyOrCompletedSlots(newSlots).length;
  // A slot is one replica of the service. While all nodes are lost, `newSlots` is empty although the
  // service should have tasks. The trial must then wait instead of promoting.
  const expectsTasks =
    oldSlots.length > 0 || snapshot.tasks.some(({ record, isCurrent }) => record.desired === "running" && isCurrent);
  if (workingCount < newSlots.length || (newSlots.length === 0 && expectsTasks)) {
    if (rollout.healthySinceMs !== undefined) resetHealthyTimer(builder, rollout, workingCount, newSlots.length);
    else if (recordProgress(builder, rollout, workingCount, newSlots.length)) return;
    else if (isProgressDeadlineExceeded(builder.view, rollout, policy))
      failOnProgressDeadline(builder, snapshot, rollout, policy, newSlots);
    return;
  }
  if (rollout.healthySinceMs === undefined && newSlots.length > 0) {
    startHealthyTimer(builder, rollout, policy, newSlots.length);
    return;
  }
  if (rollout.healthySinceMs === undefined) {
    promote(builder, rollout, "there are no new tasks to test", strategy);
  } else if (isPromotionRequested(snapshot, rollout)) {
    promote(builder, markPromotionHandled(snapshot, rollout), "promoted by a user", strategy);
  } else if (strategy.holdMs !== undefined && builder.view.isDue(rollout.healthySinceMs + strategy.holdMs)) {
    const durationText = strategy.holdMs === 0 ? "" : ` for ${formatRoundedDuration(strategy.holdMs)}`;
    promote(builder, rollout, `all new tasks have been healthy${durationText}`, strategy);
  }
}

/** Resets the healthy timer, because a new task has stopped working. */
function resetHealthyTimer(builder: PlanBuilder, rollout: Rollout, workingCount: number, total: number): void {
  const { healthySinceMs: _since, ...rest } = rollout;
  const message = `${workingCount} of ${total} new tasks are healthy: the trial period restarts when all are healthy`;
  builder.saveRollout({ ...rest, message, progress: { done: workingCount, total, atMs: builder.view.nowMs } }, message);
}

function startHealthyTimer(builder: PlanBuilder, rollout: Rollout, { strategy }: UpdatePolicy, total: number): void {
  const healthText = total === 1 ? "the new task is healthy" : `all ${total} new tasks are healthy`;
  const action = strategy?.kind === "blue-green" ? "switches over" : "is promoted";
  const holdMs = strategy?.holdMs;
  const message =
    holdMs === undefined
      ? `${healthText}; it waits to be promoted`
      : `${healthText}; the update ${action} ${describeDelay(holdMs)}`;
  const progress = { done: total, total, atMs: builder.view.nowMs };
  builder.saveRollout({ ...rollout, message, progress, healthySinceMs: builder.view.nowMs }, message);
}

function describeDelay(holdMs: number): string {
  return holdMs === 0 ? "at once" : `after ${formatRoundedDuration(holdMs)} of good health`;
}

/**
 * Ends the trial. A canary update continues with the other slots. A blue-green update switches all traffic to the new
 * tasks.
 */
function promote(builder: PlanBuilder, rollout: Rollout, reason: string, strategy: UpdateStrategy | undefined): void {
  const { progress: _progress, ...rest } = rollout;
  const isBlueGreen = strategy?.kind === "blue-green";
  const message = isBlueGreen
    ? `${reason}; the old tasks are kept for ${formatRoundedDuration(strategy.keepMs)}`
    : reason;
  builder.saveRollout(
    { ...rest, state: isBlueGreen ? "switched" : "updating", message, promotedAtMs: builder.view.nowMs },
    message,
  );
}

/**
 * After the blue-green switch, lets the rollout stop the old tasks once their retention time (`keepMs`) is over, or on
 * request.
 */
export function planAfterBlueGreenSwitch(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  { strategy }: UpdatePolicy,
): void {
  const keepMs = strategy?.kind === "blue-green" ? strategy.keepMs : 0;
  const isRequested = isPromotionRequested(snapshot, rollout);
  if (!isRequested && !builder.view.isDue((rollout.promotedAtMs ?? rollout.startedAtMs) + keepMs)) return;
  const message = "the old tasks are not kept any longer";
  // The retention time of the old tasks does not count towards the progress deadline.
  const progress = { done: 0, total: 0, atMs: builder.view.nowMs };
  const next: Rollout = { ...markPromotionHandled(snapshot, rollout), state: "updating", message, progress };
  builder.saveRollout(next, message);
}

/** Whether users have requested more promotions than the rollout has handled. */
function isPromotionRequested({ service }: ServiceSnapshot, rollout: Rollout): boolean {
  return (service.rolloutRequest?.promotions ?? 0) > (rollout.handledRequests?.promotions ?? 0);
}

function markPromotionHandled({ service }: ServiceSnapshot, rollout: Rollout): Rollout {
  const promotions = service.rolloutRequest?.promotions ?? 0;
  return { ...rollout, handledRequests: { resumes: rollout.handledRequests?.resumes ?? 0, promotions } };
}

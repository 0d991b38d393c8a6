// Plans the trial phase of a canary or blue-green update. New tasks run alongside the old ones until they have been
// healthy for the configured time or a user promotes them. A canary update then continues in batches. A blue-green
// update switches all traffic and keeps the old tasks for a while. Pure.

import { spanOf } from "../../facts/rollouts.ts";
import type { Rollout } from "../../model/rollout.ts";
import type { UpdatePolicy, UpdateStrategy } from "../../model/update-policy.ts";
import type { PlanBuilder } from "../plan-builder.ts";
import type { ServiceSnapshot } from "../service-snapshot.ts";
import { isProgressDeadlineExceeded, failOnProgressDeadline, recordProgress } from "./failures.ts";
import { type TaskSets, workingSlots } from "./task-sets.ts";

/** Promotes the new tasks once they have been healthy for long enough, or on request. */
export function planTrial(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  policy: UpdatePolicy,
  { fresh, old }: TaskSets,
): void {
  const { strategy } = policy;
  if (strategy === undefined) {
    promote(builder, rollout, "the update continues in batches: its policy has no trial any more", strategy);
    return;
  }
  const working = workingSlots(fresh).length;
  // There are no slots for new tasks while all nodes are lost, so the trial waits.
  const isOnLostOnes =
    old.length > 0 || snapshot.tasks.some(({ record, isCurrent }) => record.desired === "running" && isCurrent);
  if (working < fresh.length || (fresh.length === 0 && isOnLostOnes)) {
    if (rollout.healthySinceMs !== undefined) interrupt(builder, rollout, working, fresh.length);
    else if (recordProgress(builder, rollout, working, fresh.length)) return;
    else if (isProgressDeadlineExceeded(builder.view, rollout, policy))
      failOnProgressDeadline(builder, snapshot, rollout, policy, fresh);
    return;
  }
  if (rollout.healthySinceMs === undefined && fresh.length > 0) {
    hold(builder, rollout, policy, fresh.length);
    return;
  }
  if (rollout.healthySinceMs === undefined) {
    promote(builder, rollout, "there is nothing to try", strategy);
  } else if (isPromotionAsked(snapshot, rollout)) {
    promote(builder, answered(snapshot, rollout), "promoted by a user", strategy);
  } else if (strategy.holdMs !== undefined && builder.view.isDue(rollout.healthySinceMs + strategy.holdMs)) {
    const span = strategy.holdMs === 0 ? "" : ` for ${spanOf(strategy.holdMs)}`;
    promote(builder, rollout, `all new tasks have been healthy${span}`, strategy);
  }
}

/** Resets the healthy timer, because a new task has stopped working. */
function interrupt(builder: PlanBuilder, rollout: Rollout, working: number, of: number): void {
  const { healthySinceMs: _since, ...rest } = rollout;
  const message = `${working} of ${of} new tasks are healthy: the wait starts again when all are`;
  builder.noteRollout({ ...rest, message, progress: { done: working, of, atMs: builder.view.nowMs } }, message);
}

function hold(builder: PlanBuilder, rollout: Rollout, { strategy }: UpdatePolicy, of: number): void {
  const tasks = of === 1 ? "the new task is healthy" : `all ${of} new tasks are healthy`;
  const next = strategy?.kind === "blue-green" ? "switches over" : "is promoted";
  const holdMs = strategy?.holdMs;
  const message = holdMs === undefined ? `${tasks}; it waits to be promoted` : `${tasks}; it ${next} ${after(holdMs)}`;
  const progress = { done: of, of, atMs: builder.view.nowMs };
  builder.noteRollout({ ...rollout, message, progress, healthySinceMs: builder.view.nowMs }, message);
}

function after(holdMs: number): string {
  return holdMs === 0 ? "at once" : `after ${spanOf(holdMs)} of that`;
}

/** Ends the trial: canaries continue with the other slots, blue-green switches all traffic. */
function promote(builder: PlanBuilder, rollout: Rollout, why: string, strategy: UpdateStrategy | undefined): void {
  const { progress: _done, ...rest } = rollout;
  const isSwitch = strategy?.kind === "blue-green";
  const message = isSwitch ? `${why}; the old tasks are kept for ${spanOf(strategy.keepMs)}` : why;
  builder.noteRollout(
    { ...rest, state: isSwitch ? "switched" : "updating", message, promotedAtMs: builder.view.nowMs },
    message,
  );
}

/** After the blue-green switch, releases the old tasks when their retention time is over or on request. */
export function planSwitched(
  builder: PlanBuilder,
  snapshot: ServiceSnapshot,
  rollout: Rollout,
  { strategy }: UpdatePolicy,
): void {
  const keepMs = strategy?.kind === "blue-green" ? strategy.keepMs : 0;
  const isAsked = isPromotionAsked(snapshot, rollout);
  if (!isAsked && !builder.view.isDue((rollout.promotedAtMs ?? rollout.startedAtMs) + keepMs)) return;
  const message = "the old tasks are not kept any longer";
  // The retention time of the old tasks does not count towards the progress deadline.
  const progress = { done: 0, of: 0, atMs: builder.view.nowMs };
  const next: Rollout = { ...answered(snapshot, rollout), state: "updating", message, progress };
  builder.noteRollout(next, message);
}

function isPromotionAsked({ service }: ServiceSnapshot, rollout: Rollout): boolean {
  return (service.asked?.promotions ?? 0) > (rollout.answered?.promotions ?? 0);
}

function answered({ service }: ServiceSnapshot, rollout: Rollout): Rollout {
  const promotions = service.asked?.promotions ?? 0;
  return { ...rollout, answered: { resumes: rollout.answered?.resumes ?? 0, promotions } };
}

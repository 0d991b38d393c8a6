// Starts a rollout, and pauses or resumes it on request. Canary and blue-green updates start with a trial phase, in
// which new tasks run alongside the old ones; rollbacks and forced restarts skip the trial. `service.rolloutRequest`
// holds the user's requests, and `rollout.handledRequests` counts the requests that were already handled. Pure.

import {
  awaitsFronts,
  runsBothVersions,
  isPaused,
  isPausedByFailure,
  phaseOf,
  isInProgress,
} from "../../facts/services/rollouts.ts";
import { servesWithErrors } from "../../facts/services/served-ports.ts";
import type { Rollout, RolloutState } from "../../model/services/rollout.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import type { ServiceSnapshot } from "../view/service-snapshot.ts";
import { continuesUnderNewerChange, isCurrentRollout } from "./task-sets.ts";

/** Creates the record of a new rollout to the current version. */
export function startRollout(snapshot: ServiceSnapshot, nowMs: number): Rollout {
  const { service, rollout } = snapshot;
  if (runsBothVersions(rollout) && !isCurrentRollout(snapshot) && continuesUnderNewerChange(snapshot, rollout)) {
    // The new change needs the same tasks, so the current rollout continues. A trial restarts its timers, because the
    // new change may configure other durations.
    const { handledRequests: _handledRequests, healthySinceMs: _since, ...rest } = rollout;
    const progress = { done: 0, total: 0, ...rollout.progress, atMs: nowMs };
    return { ...rest, toVersion: service.version, message: service.changeReason, progress };
  }
  const fromVersion = previousVersionOf(snapshot);
  return {
    id: service.id,
    toVersion: service.version,
    forceUpdateCount: service.forceUpdateCount,
    state: initialStateOf(snapshot, fromVersion),
    startedAtMs: nowMs,
    message: service.changeReason,
    failedTaskIds: [],
    ...(fromVersion === undefined ? {} : { fromVersion }),
    ...(runsHealthily(snapshot, fromVersion) && { wasHealthy: true }),
    ...(rollout?.isDataNewer && isInProgress(rollout) && !service.isRollback && { isDataNewer: true }),
  };
}

function runsHealthily({ service, rollout, tasks, versionOf }: ServiceSnapshot, version = service.version): boolean {
  const active = tasks.filter(({ isActive }) => isActive);
  const hash = versionOf(version)?.templateHash;
  return (
    version !== service.version &&
    active.length > 0 &&
    !awaitsFronts(rollout) &&
    !active.some(({ record }) => servesWithErrors(record)) &&
    active.every(({ isHealthy, record }) => isHealthy && versionOf(record.specVersion)?.templateHash === hash)
  );
}

function previousVersionOf({ service, rollout }: ServiceSnapshot): number | undefined {
  // A forced restart keeps the version.
  if (rollout?.toVersion === service.version) return service.version;
  // A version that never got past its trial does not count as the previous version.
  const wasInTrial = rollout !== undefined && phaseOf(rollout) === "trial" && !service.isRollback;
  return wasInTrial ? rollout.fromVersion : service.previousVersion;
}

function initialStateOf(snapshot: ServiceSnapshot, fromVersion: number | undefined): RolloutState {
  const { service, version, versionOf, tasks } = snapshot;
  if (service.isRollback) return "rolling_back";
  const previousVersion = fromVersion === undefined ? undefined : versionOf(fromVersion);
  const hasTrial = version.spec.update.strategy !== undefined && previousVersion !== undefined;
  if (!hasTrial || previousVersion.templateHash === version.templateHash) return "updating";
  const isAlreadyRunning = tasks.some(({ record, isCurrent }) => record.desired === "running" && isCurrent);
  return isAlreadyRunning && !runsFromEarlierTrial(snapshot) ? "updating" : "trial";
}

/** Whether tasks of this version run only because of an earlier trial. */
function runsFromEarlierTrial({ version, versionOf, rollout }: ServiceSnapshot): boolean {
  if (rollout === undefined || phaseOf(rollout) !== "trial") return false;
  return versionOf(rollout.toVersion)?.templateHash === version.templateHash;
}

/**
 * The states in which a rollout still starts slot updates. "switched" is the phase after the blue-green traffic switch.
 */
const PAUSABLE_STATES: ReadonlySet<RolloutState> = new Set(["trial", "switched", "updating", "rolling_back"]);

/**
 * Whether a user can pause the rollout. A first deployment cannot be paused, because it has already started all its
 * tasks.
 */
export function isPausable({ state, fromVersion }: Rollout): boolean {
  return PAUSABLE_STATES.has(state) && fromVersion !== undefined;
}

/**
 * Pauses or resumes the rollout as a user requested. The failed rollout of a migration also resumes when the migration
 * completes after all. Returns true if it did one of these, which ends this planner pass for the service.
 */
export function applyPauseOrResume(builder: PlanBuilder, snapshot: ServiceSnapshot, rollout: Rollout): boolean {
  const { rolloutRequest: requests } = snapshot.service;
  if (!isPaused(rollout)) {
    if (requests?.paused !== true || !isPausable(rollout)) return false;
    pause(builder, rollout);
    return true;
  }
  if (
    isPausedByFailure(rollout) &&
    haveFailedTasksCompleted(snapshot, rollout) &&
    builder.view.mustComplete(snapshot.service)
  ) {
    resume(builder, rollout, requests?.resumes ?? 0, "resumed: a later attempt has completed");
    return true;
  }
  const shouldResume =
    rollout.paused?.isManual === true
      ? requests?.paused !== true
      : requests?.paused !== true && (requests?.resumes ?? 0) > (rollout.handledRequests?.resumes ?? 0);
  if (shouldResume) resume(builder, rollout, requests?.resumes ?? 0, "resumed by a user");
  return shouldResume;
}

function haveFailedTasksCompleted({ tasks }: ServiceSnapshot, { failedTaskIds, ignoredFailures }: Rollout): boolean {
  const ids = failedTaskIds.slice(ignoredFailures);
  return (
    ids.length > 0 &&
    ids.every((id) => tasks.some(({ record, isActive, isCompleted }) => record.id === id && isActive && isCompleted))
  );
}

function pause(builder: PlanBuilder, rollout: Rollout): void {
  const reason = `paused by a user while it was ${STATE_LABELS[rollout.state] ?? rollout.state}`;
  builder.saveRollout(
    {
      ...rollout,
      state: rollout.state === "rolling_back" ? "rollback_paused" : "paused",
      paused: { previousState: rollout.state, atMs: builder.view.nowMs, isManual: true },
      message: reason,
    },
    reason,
  );
}

const STATE_LABELS: Partial<Readonly<Record<RolloutState, string>>> = {
  trial: "on trial",
  rolling_back: "rolling back",
};

/**
 * Resumes a rollout. The paused time does not count towards its timers. If a failure rather than a user paused the
 * rollout, the failures so far are ignored from now on. `ignoredFailures` stores their number.
 */
function resume(builder: PlanBuilder, rollout: Rollout, resumeCount: number, message: string): void {
  const { nowMs } = builder.view;
  const { paused, healthySinceMs: _since, progress, fronts, ...rest } = rollout;
  const pausedMs = nowMs - (paused?.atMs ?? nowMs);
  const isManualPause = paused?.isManual === true;
  // A rollout that exceeded its progress deadline gets the full time again.
  const lastProgressMs = progress?.atMs ?? rest.promotedAtMs ?? rest.startedAtMs;
  const atMs = isManualPause ? lastProgressMs + pausedMs : nowMs;
  const promotionTime =
    rest.promotedAtMs === undefined || paused?.previousState !== "switched"
      ? {}
      : shiftPromotionTime(rest.promotedAtMs, pausedMs);
  builder.saveRollout(
    {
      ...rest,
      ...promotionTime,
      ...(fronts && { fronts: { routes: fronts.routes } }),
      state: phaseOf(rollout),
      progress: { done: 0, total: 0, ...progress, atMs },
      ...(isManualPause ? {} : { ignoredFailures: rollout.failedTaskIds.length }),
      handledRequests: { promotions: rollout.handledRequests?.promotions ?? 0, resumes: resumeCount },
      message,
    },
    message,
  );
}

/**
 * Shifts the time of the blue-green switch by the length of the pause. The old tasks are kept for a set time after the
 * switch, and a pause must not use up that time.
 */
function shiftPromotionTime(promotedAtMs: number, pausedMs: number): { readonly promotedAtMs: number } {
  return { promotedAtMs: promotedAtMs + pausedMs };
}

// Defines the commands for a service's rollout: pause, resume, abort and promote. They save the request in
// `service.rolloutRequest`. The scheduler executes the requests and counts them in `rollout.handledRequests`. A
// command fails with a reason if the rollout's state does not allow the request. Pure.

import { DavitError } from "../../base/errors.ts";
import {
  isPaused,
  isPausedByFailure,
  isInProgress,
  phaseOf,
  manualRollbackVersion,
} from "../../facts/services/rollouts.ts";
import type { Service } from "../../model/records.ts";
import type { Rollout, RolloutRequest } from "../../model/services/rollout.ts";
import type { State } from "../../model/world.ts";
import { isPausable } from "../../plan/rollout/start-and-pause.ts";
import { checkRecordVersion, type Unindexed } from "../base/change-set.ts";
import { type Command, unchanged } from "../base/command.ts";
import { resolveService } from "../base/resolve.ts";
import { completionRetryOf } from "./retry-rollout.ts";
import {
  replaceService,
  restartService,
  revertToVersion,
  type ServiceRef,
  confirmRollback,
  checkNothingRemoved,
  withoutLastChangeFields,
} from "./services.ts";

/**
 * Pauses a rollout. Task updates that have started will finish, but no new ones start. Throws `conflict` if there is
 * nothing to pause.
 */
export function pauseRollout(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const { service, rollout } = findRollout(state, "pause", input);
    if (service.rolloutRequest?.paused === true) return unchanged(service);
    if (isPaused(rollout))
      throw rolloutConflictError(
        "pause",
        service,
        `it is already paused: ${rollout.message}`,
        resumeOrAbortHint(service),
      );
    if (!isPausable(rollout)) throw nothingToDoError("pause", service, rollout);
    return saveRolloutRequest(service, { paused: true }, "service.rollout_paused", nowMs);
  };
}

/**
 * Resumes a paused rollout and ignores its earlier failures. A failed migration runs again, and so does an update that
 * davit has rolled back. Throws `conflict` for any other rollout.
 */
export function resumeRollout(input: ServiceRef): Command<Service> {
  return (state, context) => {
    const { service, rollout } = findRollout(state, "resume", input);
    if (service.isAutoRollback === true && !isPaused(rollout) && service.rolloutRequest?.paused !== true)
      return retryFailedVersion(state, service, context.nowMs);
    if (!isPaused(rollout) && service.rolloutRequest?.paused !== true)
      throw rolloutConflictError(
        "resume",
        service,
        `it is not paused, but ${formatState(rollout)}`,
        rollout.state === "trial" ? `to go on: \`davit rollout promote ${service.name}\`` : historyHint(service),
      );
    if (isPausedByFailure(rollout) && completionRetryOf(state, service) === "run_again")
      return restartService(input)(state, context);
    const resumes = (service.rolloutRequest?.resumes ?? 0) + 1;
    return saveRolloutRequest(service, { paused: false, resumes }, "service.rollout_resumed", context.nowMs);
  };
}

function retryFailedVersion(state: State, service: Service, nowMs: number): ReturnType<Command<Service>> {
  const { version: previousVersion, previousVersion: version = previousVersion } = service;
  checkNothingRemoved(state, service, version);
  const changeReason = `version ${version} is tried again`;
  const next = {
    ...withoutLastChangeFields(service),
    version,
    previousVersion,
    isRollback: false,
    changeReason,
    updatedAtMs: nowMs,
  };
  return replaceService(service, next, "service.rollout_resumed", changeReason);
}

/**
 * Aborts a rollout, so that the service returns to the previous version. This is also possible while the finished
 * rollout is monitored for failures (state "watching"). Throws `conflict` if there is nothing to abort.
 */
export function abortRollout(input: ServiceRef): Command<Service> {
  return (state, context) => {
    const { service, rollout } = findRollout(state, "abort", input);
    if (service.isAutoRollback === true) return confirmRollback(state, service);
    if (service.isRollback)
      throw rolloutConflictError(
        "abort",
        service,
        "it is already a rollback",
        "deploy the version that the service should run",
      );
    if (!isInProgress(rollout) && rollout.state !== "watching") throw nothingToDoError("abort", service, rollout);
    const target = manualRollbackVersion(state, service, rollout);
    if (target === undefined) {
      const reason =
        rollout.fromVersion === undefined
          ? "it is the first deployment, so there is no earlier version"
          : `it only restarts the tasks and keeps version ${rollout.toVersion}, so there is no earlier version`;
      const hint =
        rollout.fromVersion === undefined
          ? `remove it: \`davit service rm ${service.name}\``
          : `pause it: \`davit rollout pause ${service.name}\``;
      throw rolloutConflictError("abort", service, reason, hint);
    }
    return revertToVersion(state, service, target.version, context, true);
  };
}

/**
 * Promotes a canary or blue-green update. In phase `trial`, the new tasks run beside the old ones and wait for this
 * promotion. In phase `switched`, the traffic has already moved to the new tasks, and a promotion removes the old
 * tasks. Throws `conflict` in any other phase.
 */
export function promoteRollout(input: ServiceRef): Command<Service> {
  return (state, { nowMs }) => {
    const { service, rollout } = findRollout(state, "promote", input);
    const phase = phaseOf(rollout);
    if (rollout.fromVersion === undefined && isInProgress(rollout))
      throw rolloutConflictError(
        "promote",
        service,
        "it is the first deployment, so there is no earlier version",
        historyHint(service),
      );
    if (phase !== "trial" && phase !== "switched")
      throw rolloutConflictError(
        "promote",
        service,
        `it does not wait for a promotion, but is ${formatState(rollout)}`,
        historyHint(service),
      );
    if (isPaused(rollout) || service.rolloutRequest?.paused === true)
      throw rolloutConflictError("promote", service, `it is paused: ${rollout.message}`, resumeOrAbortHint(service));
    if (phase === "trial" && rollout.healthySinceMs === undefined) {
      const { done = 0, total } = rollout.progress ?? {};
      const healthyCount = total === undefined ? "none" : `${done} of ${total}`;
      throw rolloutConflictError(
        "promote",
        service,
        `its new tasks are not all healthy yet (${healthyCount})`,
        `wait for them: \`davit service ps ${service.name}\``,
      );
    }
    const promotions = (rollout.handledRequests?.promotions ?? 0) + 1;
    if ((service.rolloutRequest?.promotions ?? 0) >= promotions) return unchanged(service);
    return saveRolloutRequest(service, { promotions }, "service.rollout_promoted", nowMs);
  };
}

/**
 * Returns the service and its current rollout. Throws `conflict` unless the rollout matches the service's version and
 * its number of forced restarts (`forceUpdateCount`).
 */
function findRollout(state: State, verb: string, { ref, ifMatch }: ServiceRef): { service: Service; rollout: Rollout } {
  const service = resolveService(state, ref);
  checkRecordVersion(`${service.name} (${verb} its rollout)`, service, ifMatch);
  const rollout = state.rollout.get(service.id);
  if (rollout === undefined)
    throw rolloutConflictError(
      verb,
      service,
      service.job === undefined ? "there is none yet" : "jobs have no rollouts",
      historyHint(service),
    );
  if (rollout.toVersion !== service.version || rollout.forceUpdateCount !== service.forceUpdateCount)
    throw rolloutConflictError(
      verb,
      service,
      `the rollout to version ${service.version} has not started yet`,
      "try again in a moment",
    );
  return { service, rollout };
}

function saveRolloutRequest(
  service: Service,
  update: Partial<RolloutRequest>,
  eventType: string,
  nowMs: number,
): ReturnType<Command<Service>> {
  const request = { ...(service.rolloutRequest ?? { paused: false, promotions: 0, resumes: 0 }), ...update };
  const next: Unindexed<"service"> = { ...service, rolloutRequest: request, updatedAtMs: nowMs };
  return replaceService(service, next, eventType);
}

function nothingToDoError(verb: string, service: Service, rollout: Rollout): DavitError {
  const reason =
    rollout.fromVersion === undefined && isInProgress(rollout)
      ? "it is the first deployment, and all its tasks have already been started"
      : `there is nothing to ${verb}: it is ${formatState(rollout)}`;
  const hint =
    verb === "abort"
      ? `to return to an earlier version: \`davit service rollback ${service.name}\``
      : historyHint(service);
  return rolloutConflictError(verb, service, reason, hint);
}

function rolloutConflictError(verb: string, { name }: Service, reason: string, hint: string): DavitError {
  return new DavitError("conflict", `cannot ${verb} the rollout of ${name}: ${reason}`, { hint });
}

function historyHint({ name }: Service): string {
  return `see its versions and their results: \`davit rollout history ${name}\``;
}

function resumeOrAbortHint({ name }: Service): string {
  return `\`davit rollout resume ${name}\` continues it, \`davit rollout abort ${name}\` returns to the previous version`;
}

/** Formats a rollout's state for messages. */
function formatState({ state }: Rollout): string {
  return state === "trial" ? "on trial" : state.replaceAll("_", " ");
}

// Resumes a failed update when the same specification is deployed again, and ignores its earlier failures. Their cause
// may have been fixed, for example by pushing a missing image. A failed migration runs again. Pure.

import type { DeployStepView } from "#contract/services/stacks.ts";
import {
  findFailedAttempt,
  servicesAwaiting,
  upToDateTasks,
  wasCancelledFor,
} from "../../facts/services/completion.ts";
import { runsOf } from "../../facts/services/jobs.ts";
import { isPausedByFailure } from "../../facts/services/rollouts.ts";
import type { Service } from "../../model/records.ts";
import { isRunSkipped } from "../../model/scale.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import type { ChangeSet } from "../base/change-set.ts";
import { standardEvent } from "../base/command.ts";

/**
 * Resumes a failed rollout whose target is the service's current version. Returns the updated service and the failure
 * message, or undefined if there is nothing to retry. `service.rolloutRequest` counts the user's requests.
 * `rollout.handledRequests` counts the requests that were already handled. `forceUpdateCount` counts the forced
 * restarts.
 */
export function retryFailedRollout(
  state: State,
  changeSet: ChangeSet,
  service: Service,
  nowMs: number,
): { readonly updatedService: Service; readonly failure: string } | undefined {
  const resumed = withResumeRequest(state, service);
  if (resumed === service) return undefined;
  const updatedService = changeSet.replace("service", service, { ...resumed, updatedAtMs: nowMs });
  changeSet.addEvent(standardEvent("service.rollout_resumed", service, "it was deployed again"));
  return { updatedService, failure: state.rollout.get(service.id)?.message ?? "" };
}

/** Returns the same service unless the rollout of its last change has failed, and nobody has asked to resume it. */
export function withResumeRequest(state: State, service: Service): Service {
  const rollout = state.rollout.get(service.id);
  const { resumes, promotions } = service.rolloutRequest ?? { resumes: 0, promotions: 0 };
  if (
    rollout?.toVersion !== service.version ||
    rollout.forceUpdateCount !== service.forceUpdateCount ||
    !isPausedByFailure(rollout)
  )
    return service;
  if (resumes > (rollout.handledRequests?.resumes ?? 0)) return service;
  return { ...service, rolloutRequest: { paused: false, promotions, resumes: resumes + 1 } };
}

/**
 * Decides how a deployment retries a service or job that others wait for, and that has failed to complete. An attempt
 * that is running is not interrupted, because it may be changing data.
 */
export function completionRetryOf(
  state: State,
  service: Service,
): "run_again" | "await_attempt" | "accept_rollback" | undefined {
  const dependents = servicesAwaiting(state, service);
  if (dependents.length === 0) return undefined;
  if (service.isRollback && dependents.some((dependent) => wasCancelledFor(state, service, dependent)))
    return isRunSkipped(service) ? "accept_rollback" : "run_again";
  if (isJobMode(service.mode)) {
    const runs = runsOf({ state }, service);
    const start = runs.findLastIndex(({ cause }) => cause === "deployed");
    const hasFailed =
      start >= 0 && !runs.slice(start).some((run) => run.state === "running" || run.state === "succeeded");
    return hasFailed ? "run_again" : undefined;
  }
  if (findFailedAttempt(state, service) === undefined) return undefined;
  const isRunning = upToDateTasks(state, service).some(({ id }) => state.taskStatus.get(id)?.state === "running");
  return isRunning ? "await_attempt" : "run_again";
}

/**
 * Returns the deployment step for a service whose specification is unchanged, and retries its failed update if there is
 * one.
 */
export function deployUnchangedService(
  state: State,
  changeSet: ChangeSet,
  service: Service,
  nowMs: number,
): DeployStepView {
  const subject = { kind: "service", name: service.name } as const;
  const retry = retryFailedRollout(state, changeSet, service, nowMs);
  const completionRetry = retry === undefined ? completionRetryOf(state, service) : undefined;
  if (completionRetry === "accept_rollback") {
    // The deployment asks for the version that has completed, so the services that wait for it may start.
    const { isAutoRollback: _isAuto, ...rest } = service;
    changeSet.replace("service", service, { ...rest, isRollback: false, updatedAtMs: nowMs });
    return { kind: "update", subject, description: "it has completed, and does not run again", replacesTasks: false };
  }
  if (completionRetry === "await_attempt") {
    // Failures before `updatedAtMs` are not this deployment's.
    changeSet.replace("service", service, { ...service, updatedAtMs: nowMs });
    return {
      kind: "update",
      subject,
      description: "it has failed, and is already running again",
      replacesTasks: false,
    };
  }
  if (retry === undefined) return { kind: "unchanged", subject, description: "", replacesTasks: false };
  const description = `its update is tried again (${retry.failure})`;
  return { kind: "update", subject, description, replacesTasks: true, eventType: "service.rollout_resumed" };
}

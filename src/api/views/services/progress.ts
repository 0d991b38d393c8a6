// Computes a service's progress towards its desired state, and whether a CLI command that waits for it is done. The
// result includes a message that explains the wait. Pure.

import type { ProgressView } from "#contract/cluster/system.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { deploymentsOf, deploymentToUndo } from "#core/facts/cluster/deployments.ts";
import { dataRollbackAdvice } from "#core/facts/cluster/update-backups.ts";
import { engineDownCondition, isOfflineEdgeNode } from "#core/facts/nodes/nodes.ts";
import { findFailedAttempt, servicesAwaiting } from "#core/facts/services/completion.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import { unmetDependency } from "#core/facts/services/dependencies.ts";
import { failedTaskOfRollback, servicesLeftUpdated } from "#core/facts/services/failed-update.ts";
import { CLEAN_EXIT_RESTART_HINT } from "#core/facts/services/restarts.ts";
import { awaitsFronts, isPaused } from "#core/facts/services/rollouts.ts";
import { describeStatus, formatPorts, servesWithErrors } from "#core/facts/services/served-ports.ts";
import {
  failedAttempts,
  hasAttemptsLeft,
  hasCompletedUnexpectedly,
  hasFailed,
  isTaskUpToDate,
  hasTerminated,
  isCompleted,
  isHealthy,
  isOnLostNode,
  isDesiredOrNotTerminated,
  isResizing,
  isDownDuringEngineOutage,
  lacksCheckProgram,
  PERSISTENT_FAILURE_ATTEMPTS,
  taskName,
} from "#core/facts/services/tasks.ts";
import { describeFront } from "#core/facts/stacks/front-routes.ts";
import { certificateName } from "#core/model/network/ingress.ts";
import type { Service, Task, TaskStatus } from "#core/model/records.ts";
import { isRunSkipped } from "#core/model/scale.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import { ALL_HEALTHY, describeCount, NONE_WANTED } from "#core/model/services/routine-progress.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { State, World } from "#core/model/world.ts";
import { describeUnhealthy } from "#core/plan/rollout/rollout.ts";
import { compareTasks, taskView } from "../base/task-views.ts";
import { waitsForData } from "../diagnosis/data-hint.ts";
import { isDataUnavailable } from "../diagnosis/data-hint.ts";
import type { ServiceSummary } from "../diagnosis/service-summary.ts";
import { mayFitSoon } from "../diagnosis/unplaced-tasks.ts";
import { certificateState } from "../network/certificate-views.ts";
import { leavingOutcome, mixtureField, undoneOutcome } from "./deployment-progress.ts";
import { jobProgress } from "./job-progress.ts";
import { summarizeService } from "./service-views.ts";
import { updateNotesOf } from "./update-notes.ts";

const OLD_TASKS_STOP = "waiting for old tasks to stop";

type Outcome = Pick<
  ProgressView,
  "state" | "done" | "ok" | "result" | "message" | "failedDependency" | "awaitedDependency"
>;

/**
 * Returns the progress of a service. With `waitMonitor`, the service is not done until the rollout's monitor period has
 * ended.
 */
export function progressView(world: World, serviceId: string, waitMonitor: boolean): ProgressView {
  const { state } = world;
  const progress = ownProgressView(world, serviceId, waitMonitor);
  const service = state.service.get(serviceId);
  if (service?.leaving !== undefined) return { ...progress, ...leavingProgress(world, service) };
  const undone = service
    ? undefined
    : undoneOutcome(state, serviceId, (id) => hasSettled(ownProgressView(world, id, false)));
  const view = { ...progress, ...undone };
  if (view.ok && !view.tasks.some(({ id }) => hasFailed(state.taskStatus.get(id)))) return view;
  const stack =
    service?.stack ??
    state.deployment.values().find(({ services }) => services.some(({ id }) => id === serviceId))?.stack;
  return {
    ...view,
    ...mixtureField(state, stack, view.service),
    ...optionalField("dataRollback", dataRollbackAdvice(state, stack)),
  };
}

function hasSettled({ done, tasks }: ProgressView): boolean {
  return done || tasks.some(({ attempt }) => attempt >= PERSISTENT_FAILURE_ATTEMPTS);
}

function leavingProgress(world: World, service: Service): Outcome {
  return leavingOutcome(world.state, service, (id) => ownProgressView(world, id, false));
}

/** Whether the service has left its file, and is expected to go in a moment. Lists omit it, like one that is removed. */
export function isAboutToBeRemoved(world: World, serviceId: string): boolean {
  const service = world.state.service.get(serviceId);
  return service?.leaving !== undefined && !leavingProgress(world, service).done;
}

function ownProgressView(world: World, serviceId: string, waitMonitor: boolean): ProgressView {
  const { state } = world;
  const tasks = [...state.task.values()].filter((task) => task.serviceId === serviceId);
  const views = tasks
    .filter((task) => isDesiredOrNotTerminated(state, task))
    .map((task) => taskView(world, task))
    .sort(compareTasks);
  const service = state.service.get(serviceId);
  if (service === undefined) {
    const outcome = removalOutcome(world, tasks);
    return {
      service: views[0]?.service ?? removedServiceName(state, serviceId),
      serviceId,
      ...outcome,
      desired: 0,
      healthy: 0,
      updated: 0,
      tasks: views,
    };
  }
  if (service.stopped === true) {
    const counts = { desired: 0, healthy: 0, updated: 0 };
    return { service: service.name, serviceId, ...stopOutcome(world, tasks), ...counts, tasks: views };
  }
  if (isJobMode(service.mode)) {
    const progress = jobProgress(world, service, tasks, dependencyOutcome(world, service, tasks));
    return { service: service.name, serviceId, ...progress, isJob: true, tasks: views };
  }
  const summary = summarizeService(world, service, tasks);
  const healthyOrCompletedTasks = summary.activeTasks.filter(
    (task) => (summary.healthy.includes(task) && !isResizing(state, task)) || isCompleted(state, task),
  );
  const updatedTasks = healthyOrCompletedTasks.filter((task) => isTaskUpToDate(state, service, summary.version, task));
  const outcome = outcomeWithoutOfflineNodes(world, summary, updatedTasks, waitMonitor);
  return {
    service: service.name,
    serviceId,
    ...outcome,
    desired: summary.desiredTaskCount,
    healthy: summary.healthy.length,
    updated: updatedTasks.length,
    ...(summary.activeTasks.some((task) => isRetrying(task, state.taskStatus.get(task.id))) && { isRetrying: true }),
    ...failedUpdateOf(world, service, outcome),
    ...missingCertificatesOf(state, summary),
    ...updateNotesOf(state, service, tasks),
    tasks: views,
  };
}

function missingCertificatesOf(
  state: State,
  { version }: ServiceSummary,
): Pick<ProgressView, "hostsWithoutCertificate"> {
  const hosts = (version.spec.ingress ?? []).flatMap((route) => {
    const name = certificateName(route);
    return name === undefined || certificateState(state.certificate.get(name)) === "valid" ? [] : route.host;
  });
  return hosts.length === 0 ? {} : { hostsWithoutCertificate: [...new Set(hosts)] };
}

function failedUpdateOf(world: World, service: Service, outcome: Outcome): Pick<ProgressView, "failedUpdate"> {
  if (service.isAutoRollback !== true || !["rolling_back", "rolled_back", "paused"].includes(outcome.state)) return {};
  const task = failedTaskOfRollback(world.state, service);
  const updatedServices = servicesLeftUpdated(world.state, service);
  return { failedUpdate: { ...(task && { task: taskView(world, task) }), updatedServices } };
}

/**
 * Returns the outcome as if the tasks that wait for offline edge nodes did not exist, because those nodes may be away
 * for days. The message names the nodes.
 */
function outcomeWithoutOfflineNodes(
  world: World,
  summary: ServiceSummary,
  updatedTasks: readonly Task[],
  waitMonitor: boolean,
): Outcome {
  const { service, tasks } = summary;
  const isOnline = ({ nodeId }: Task): boolean => !isOfflineEdgeNode(world, nodeId);
  const offlineTasks = summary.activeTasks.filter((task) => !isOnline(task));
  if (offlineTasks.length === 0) return serviceOutcome(world, summary, updatedTasks.length, tasks, waitMonitor);
  const onlineTasks = tasks.filter(isOnline);
  const online = summarizeService(world, service, onlineTasks);
  const offlineSlots = new Set(offlineTasks.map(({ slot }) => slot).filter((slot) => slot !== 0));
  for (const { slot } of online.activeTasks) offlineSlots.delete(slot);
  const desiredTaskCount = Math.max(0, online.desiredTaskCount - offlineSlots.size);
  const updatedCount = updatedTasks.filter(isOnline).length;
  const outcome = serviceOutcome(world, { ...online, desiredTaskCount }, updatedCount, onlineTasks, waitMonitor);
  if (!["converged", "watching"].includes(outcome.state) || !outcome.ok) return outcome;
  const names = new Set(offlineTasks.map(({ nodeId }) => world.state.node.get(nodeId ?? "")?.name ?? ""));
  const onlineText =
    desiredTaskCount === 0 ? "none of its nodes is online" : "every task on a connected node is healthy";
  const message = `${onlineText}; edge nodes that are offline get changes when they are back: ${[...names].sort().join(", ")}`;
  return { ...outcome, message };
}

/** A migration is meant to end, so it needs no advice. */
function completedMessage(state: State, service: Service): string {
  if (isRunSkipped(service)) return "completed earlier, and not run again";
  return servicesAwaiting(state, service).length > 0
    ? "completed"
    : `completed; \`davit start ${service.name}\` runs it again`;
}

function isRetrying(task: Task, status: TaskStatus | undefined): boolean {
  return hasFailed(status) && !hasTerminated(status) && hasAttemptsLeft(task, status);
}

function removedServiceName(state: State, serviceId: string): string {
  for (const version of state.serviceVersion.values()) if (version.serviceId === serviceId) return version.spec.name;
  return serviceId;
}

function removalOutcome(world: World, tasks: readonly Task[]): Outcome {
  const remainingTasks = tasks.filter((task) => mayHaveContainer(world, task));
  const unreachableTasks = remainingTasks.filter((task) => cannotBeStopped(world, task));
  if (remainingTasks.length === unreachableTasks.length) {
    const suffix = unreachableTasks.length === 0 ? "" : `; ${deferredRemovalMessage(unreachableTasks.length)}`;
    return { state: "removed", done: true, ok: true, message: `removed${suffix}` };
  }
  const message = stoppingMessage(remainingTasks.length - unreachableTasks.length);
  return { state: "removing", done: false, ok: true, message };
}

function stopOutcome(world: World, tasks: readonly Task[]): Outcome {
  const remainingTasks = tasks.filter(
    (task) => mayHaveContainer(world, task) && !hasExitedPermanently(world.state, task),
  );
  const unreachableCount = remainingTasks.filter((task) => cannotBeStopped(world, task)).length;
  if (remainingTasks.length > unreachableCount)
    return {
      state: "converging",
      done: false,
      ok: true,
      message: stoppingMessage(remainingTasks.length - unreachableCount),
    };
  const suffix = unreachableCount === 0 ? "" : "; tasks on nodes that cannot be reached stop when those nodes are back";
  return { state: "converged", done: true, ok: true, result: "stopped", message: `stopped${suffix}` };
}

/**
 * Whether the task has exited and will not be restarted. The desired state does not show this: the task of a finished
 * job run may still have the desired state "running".
 */
function hasExitedPermanently(state: State, task: Task): boolean {
  const status = state.taskStatus.get(task.id);
  return status?.exhausted === true && hasTerminated(status);
}

function stoppingMessage(count: number): string {
  return count === 1 ? "1 task is stopping" : `${count} tasks are stopping`;
}

/** Whether the task's node is lost or is an offline edge node, or the node's container engine does not answer. */
function cannotBeStopped(world: World, task: Task): boolean {
  return (
    isOnLostNode(world, task) ||
    isOfflineEdgeNode(world, task.nodeId) ||
    (task.desired !== "running" && engineDownCondition(world.state, task.nodeId) !== undefined)
  );
}

function deferredRemovalMessage(count: number): string {
  return count === 1
    ? "1 task on a node that cannot be reached is removed when the node is back"
    : `${count} tasks on nodes that cannot be reached are removed when those nodes are back`;
}

/** Whether the task is being stopped. It is first removed from load balancing, then its agent stops it. */
function isStopping(task: Task): boolean {
  return task.desired !== "running" || task.deregistration !== undefined;
}

/** Whether the task's container may still exist. */
function mayHaveContainer(world: World, task: Task): boolean {
  if (task.nodeId === undefined) return false;
  const status = world.state.taskStatus.get(task.id);
  return task.desired === "running" || (status !== undefined && !hasTerminated(status));
}

/**
 * Returns the outcome for a service that exists and is not a job. The rollout state "watching" is the monitor period
 * after all tasks are updated. `service.moves` lists the unfinished task moves of a rebalance.
 */
function serviceOutcome(
  world: World,
  summary: ServiceSummary,
  updatedCount: number,
  tasks: readonly Task[],
  waitMonitor: boolean,
): Outcome {
  const { service, activeTasks, desiredTaskCount } = summary;
  const rollout = world.state.rollout.get(service.id);
  const isCurrentRollout =
    rollout !== undefined &&
    rollout.toVersion === service.version &&
    rollout.forceUpdateCount === service.forceUpdateCount;
  const rolloutOutcome = isCurrentRollout
    ? (pausedOutcome(summary, rollout) ??
      frontOutcome(world.state, rollout) ??
      sideBySideOutcome(summary, rollout, waitMonitor))
    : undefined;
  if (rolloutOutcome !== undefined) return rolloutOutcome;
  const isIncomplete = isYetToComplete(world.state, summary);
  const hasAllDesiredTasks =
    !isIncomplete &&
    updatedCount >= desiredTaskCount &&
    activeTasks.length === desiredTaskCount &&
    !tasks.some((task) => isStopping(task) && mayHaveContainer(world, task) && !cannotBeStopped(world, task));
  const hasRolloutEnded = isCurrentRollout && ["watching", "completed", "rolled_back"].includes(rollout.state);
  if (hasAllDesiredTasks && hasRolloutEnded && (service.moves ?? []).length === 0)
    return convergedOutcome(world, summary, rollout, waitMonitor);
  const dataWait = dataWaitOutcome(
    world,
    activeTasks.filter((task) => !isAboutToBeReplaced(world, summary, task)),
  );
  if (dataWait !== undefined) return dataWait;
  const failure = hasRolloutEnded && !isIncomplete ? persistentFailureOutcome(world, summary, rollout) : undefined;
  if (failure !== undefined) return failure;
  if (hasRolloutEnded && (service.moves ?? []).length > 0)
    return { state: "converging", done: false, ok: true, message: remainingMovesMessage(service.moves?.length ?? 0) };
  const blockedOutcome = dependencyOutcome(world, service, tasks);
  if (blockedOutcome !== undefined) return blockedOutcome;
  const permanentFailure =
    (isIncomplete ? failedAttemptOutcome(world.state, summary) : undefined) ??
    restartLoopOutcome(world, summary) ??
    (isCurrentRollout ? firstDeploymentFailureOutcome(world, summary, rollout) : undefined);
  if (permanentFailure !== undefined) return permanentFailure;
  const placementFailure = placementFailureMessage(world, summary);
  if (placementFailure !== undefined) {
    const done = !hasStartingTask(world, summary) && !mayFitSoon(world, summary.version.spec.template, activeTasks);
    return { state: "unplaceable", done, ok: false, message: placementFailure };
  }
  const isRollingBack = service.isRollback && !hasRolloutEnded;
  return {
    state: isRollingBack ? "rolling_back" : "converging",
    done: false,
    ok: !isRollingBack || service.isAutoRollback !== true,
    message:
      isIncomplete && updatedCount > 0 ? "waiting for it to complete" : waitingMessage(world, summary, updatedCount),
  };
}

/** Only a user can end such a wait. */
function dataWaitOutcome(world: World, tasks: readonly Task[]): Outcome | undefined {
  const task = tasks.find((candidate) => waitsForData(world, candidate));
  const message = task && `${taskName(task, world.state)} ${world.state.taskStatus.get(task.id)?.reason}`;
  return message === undefined ? undefined : { state: "unplaceable", done: true, ok: false, message };
}

function remainingMovesMessage(count: number): string {
  return count === 1 ? "1 task is still to move" : `${count} tasks are still to move`;
}

/** Whether others wait for the service to complete, and it has not. Being healthy is then not enough. */
function isYetToComplete(state: State, { service, activeTasks }: ServiceSummary): boolean {
  return !activeTasks.every((task) => isCompleted(state, task)) && servicesAwaiting(state, service).length > 0;
}

/**
 * Returns a failure if a service that must complete has failed, even after the monitor period. A first deployment waits
 * while it is restarted, because its database may still be starting.
 */
function failedAttemptOutcome(state: State, { service, version }: ServiceSummary): Outcome | undefined {
  const task = findFailedAttempt(state, service);
  if (task === undefined) return undefined;
  const status = state.taskStatus.get(task.id);
  const isRestarted =
    task.maxRestarts === undefined ? version.spec.template.restart.condition !== "none" : !hasTerminated(status);
  if (isRestarted && (service.previousVersion === undefined || version.spec.update.failureAction === "continue"))
    return undefined;
  const reason = status?.failureHistory?.reason ?? status?.reason ?? "";
  const message = `${taskName(task, state)} failed${isRestarted ? "" : " and is not restarted"}${reason === "" ? "" : `: ${reason}`}`;
  return { state: "converging", done: true, ok: false, message };
}

/**
 * Returns the outcome for a service or job that waits for a dependency. If the dependency fails, the change fails too,
 * unless it is a rollback.
 */
function dependencyOutcome(world: World, service: Service, tasks: readonly Task[]): Outcome | undefined {
  const unmet = unmetDependency(world, service, currentVersion(world.state, service), tasks);
  if (unmet === undefined) return undefined;
  const waiting = {
    state: "converging",
    done: false,
    ok: true,
    message: unmet.reason,
    awaitedDependency: unmet.blocker.name,
  } as const;
  if (service.isRollback) return waiting;
  const { done, ok } = ownProgressView(world, unmet.blocker.id, false);
  if (unmet.isCancelled !== true && (!done || ok)) return waiting;
  const note = tasks.some((task) => isHealthy(world, task)) ? "; the old tasks keep running" : "";
  return { ...waiting, done: true, ok: false, message: `${unmet.reason}${note}`, failedDependency: unmet.blocker.name };
}

function pausedOutcome({ service }: ServiceSummary, rollout: Rollout): Outcome | undefined {
  if (!isPaused(rollout)) return undefined;
  if (isResumePending(service, rollout))
    return { state: "converging", done: false, ok: true, message: "the rollout is about to resume" };
  return { state: "paused", done: true, ok: false, message: rollout.message };
}

/** An update is not done before the routes in front of it answer as before, whatever its monitor time is. */
function frontOutcome(state: State, rollout: Rollout): Outcome | undefined {
  const [route] = rollout.fronts?.routes ?? [];
  if (route === undefined || !awaitsFronts(rollout)) return undefined;
  const isAsked = rollout.fronts?.askedAgainAtMs !== undefined;
  const message = isAsked ? `waiting for a route in front of it: ${describeFront(state, route)}` : OLD_TASKS_STOP;
  return { state: "converging", done: false, ok: true, message };
}

/** Whether a paused rollout has a pending resume request. */
function isResumePending({ rolloutRequest: requests }: Service, rollout: Rollout): boolean {
  if (requests?.paused === true) return false;
  return rollout.paused?.isManual === true || (requests?.resumes ?? 0) > (rollout.handledRequests?.resumes ?? 0);
}

/**
 * Returns the outcome of a canary or blue-green rollout whose new tasks are all healthy beside the old tasks. The state
 * is "trial" before the promotion, and "switched" once traffic has moved to the new tasks. The command does not wait
 * for a manual promotion.
 */
function sideBySideOutcome(
  { service, version }: ServiceSummary,
  rollout: Rollout,
  waitMonitor: boolean,
): Outcome | undefined {
  const isPromotionPending = (service.rolloutRequest?.promotions ?? 0) > (rollout.handledRequests?.promotions ?? 0);
  if (rollout.state === "switched")
    return { state: "switched", done: !waitMonitor && !isPromotionPending, ok: true, message: rollout.message };
  if (rollout.state !== "trial" || rollout.healthySinceMs === undefined) return undefined;
  const needsManualPromotion =
    version.spec.update.strategy !== undefined && version.spec.update.strategy.holdMs === undefined;
  return { state: "trial", done: needsManualPromotion && !isPromotionPending, ok: true, message: rollout.message };
}

/** Returns the outcome when all desired tasks are running. An automatic rollback counts as a failed change. */
function convergedOutcome(
  { state }: World,
  { service, desiredTaskCount, activeTasks }: ServiceSummary,
  rollout: Rollout,
  waitMonitor: boolean,
): Outcome {
  // Do not report the rollback if the service was changed again afterwards, for example by scaling or a rebalance.
  // A user's rollback is also over once the stack has had another deployment, or a task has moved.
  const endedAtMs = rollout.completedAtMs ?? 0;
  const isLatestChange =
    endedAtMs >= service.updatedAtMs &&
    !activeTasks.some(
      ({ startCause, createdAtMs }) =>
        createdAtMs > endedAtMs && (startCause === "rebalance" || service.isAutoRollback !== true),
    ) &&
    (service.isAutoRollback === true || deploymentToUndo(deploymentsOf(state, service.stack).slice(-1)) === undefined);
  const hasCompleted =
    isRunSkipped(service) || (desiredTaskCount > 0 && activeTasks.every((task) => isCompleted(state, task)));
  if (rollout.state === "rolled_back" && isLatestChange && (!hasCompleted || service.isAutoRollback === true))
    return { state: "rolled_back", done: true, ok: service.isAutoRollback !== true, message: rollout.message };
  if (rollout.state === "watching")
    return { state: "watching", done: !waitMonitor, ok: true, message: rollout.message };
  const endedTask = activeTasks.find((task) => hasCompletedUnexpectedly(state, task));
  if (endedTask !== undefined) {
    const message = `${taskName(endedTask, state)} has ended; to start it again, run \`davit service restart ${service.name}\``;
    return { state: "converged", done: true, ok: true, message };
  }
  if (hasCompleted)
    return {
      state: "converged",
      done: true,
      ok: true,
      result: "completed",
      message: completedMessage(state, service),
    };
  return {
    state: "converged",
    done: true,
    ok: true,
    message: desiredTaskCount === 0 ? NONE_WANTED : ALL_HEALTHY,
  };
}

/**
 * Returns a failure if the rollout has ended and waiting for the unhealthy tasks is pointless: the rollout continued
 * despite them, or they failed repeatedly. If a task has only restarted, the CLI command keeps waiting for it.
 */
function persistentFailureOutcome(world: World, summary: ServiceSummary, rollout: Rollout): Outcome | undefined {
  const { service, activeTasks, healthy, desiredTaskCount } = summary;
  const statusOf = ({ id }: Task): TaskStatus | undefined => world.state.taskStatus.get(id);
  const isLatestChange = (rollout.completedAtMs ?? 0) >= service.updatedAtMs;
  const failingTasks = activeTasks.filter((task) => !healthy.includes(task) && hasFailed(statusOf(task)));
  if (!isLatestChange || failingTasks.length === 0 || healthy.length + failingTasks.length < desiredTaskCount)
    return undefined;
  const isPersistent = (task: Task): boolean =>
    statusOf(task)?.exhausted === true || failedAttempts(statusOf(task)) >= PERSISTENT_FAILURE_ATTEMPTS;
  if (rollout.unhealthyCount === undefined && !failingTasks.some(isPersistent)) return undefined;
  return {
    state: "converged",
    done: true,
    ok: false,
    message: describeUnhealthy(failingTasks.length, desiredTaskCount),
  };
}

/**
 * Returns a failure if a task has completed successfully more than once and its restart policy keeps restarting it.
 * The task was probably meant to run once, so waiting is pointless.
 */
function restartLoopOutcome(world: World, { service, version, activeTasks }: ServiceSummary): Outcome | undefined {
  if (version.spec.template.restart.condition !== "any") return undefined;
  const { state } = world;
  const task = activeTasks.find((candidate) => {
    const status = state.taskStatus.get(candidate.id);
    return status?.state === "complete" && status.attempt > 1 && isTaskUpToDate(state, service, version, candidate);
  });
  if (task === undefined) return undefined;
  return {
    state: "converging",
    done: true,
    ok: false,
    message: `${taskName(task, state)}: ${CLEAN_EXIT_RESTART_HINT}`,
  };
}

/**
 * Returns a failure if a task of a first deployment has failed, and its restart policy allows no second attempt. Or if
 * its health check cannot run, because a task with data would wait for that without a deadline.
 */
function firstDeploymentFailureOutcome(
  { state }: World,
  { version, activeTasks }: ServiceSummary,
  rollout: Rollout,
): Outcome | undefined {
  if (rollout.fromVersion !== undefined) return undefined;
  const unchecked = activeTasks.find(({ id }) => lacksCheckProgram(state.taskStatus.get(id)));
  if (unchecked !== undefined) {
    const message = `${taskName(unchecked, state)}: its health check names a program that the image lacks`;
    return { state: "converging", done: true, ok: false, message };
  }
  if (version.spec.template.restart.condition !== "none") return undefined;
  const task = activeTasks.find(({ id }) => {
    const status = state.taskStatus.get(id);
    return status?.exhausted === true && status.state !== "complete";
  });
  if (task === undefined) return undefined;
  return {
    state: "converging",
    done: true,
    ok: false,
    message: `${taskName(task, state)} failed and is not restarted`,
  };
}

/** Returns why a task cannot be placed on a node. Waiting for its predecessor to stop does not count. */
function placementFailureMessage(world: World, summary: ServiceSummary): string | undefined {
  const activeTasks = summary.activeTasks.filter((task) => !isAboutToBeReplaced(world, summary, task));
  const unplacedTask = activeTasks.find(
    (candidate) =>
      candidate.nodeId === undefined && candidate.waitReason !== undefined && !waitsForPredecessor(world, candidate),
  );
  const lostTask = activeTasks.find(
    (candidate) =>
      candidate.nodeId !== undefined &&
      candidate.waitReason !== undefined &&
      isOnLostNode(world, candidate) &&
      !activeTasks.some(({ replaces, nodeId }) => replaces === candidate.id && nodeId !== undefined),
  );
  const blockedTask = unplacedTask ?? lostTask;
  return blockedTask === undefined ? undefined : `${taskName(blockedTask, world.state)}: ${blockedTask.waitReason}`;
}

/**
 * Whether the task is down on a node whose Docker does not respond, and will be replaced soon. The
 * replacement is delayed by only a few seconds, in case Docker is restarting.
 */
function isAboutToBeReplaced(world: World, { service, version }: ServiceSummary, task: Task): boolean {
  if (
    !isDownDuringEngineOutage(world, task) ||
    task.boundNodeId !== undefined ||
    version.spec.replaceAfterMs !== undefined
  )
    return false;
  return !isDataUnavailable(world, service, task.volumes);
}

/**
 * Whether the task waits for its predecessor (the task that it replaces) to stop. The result stays true after the
 * predecessor has ended, until the coordinator next plans the tasks.
 */
function waitsForPredecessor(world: World, task: Task): boolean {
  const predecessor = task.replaces === undefined ? undefined : world.state.task.get(task.replaces);
  // A new service may wait for the task of a removed one.
  if (predecessor === undefined) return task.waitsFor === "task";
  if (isOnLostNode(world, predecessor)) return false;
  return isStopping(predecessor) && task.waitsFor === "task";
}

/** Whether some task is still starting. If so, capacity may still become free. */
function hasStartingTask(world: World, { activeTasks, healthy }: ServiceSummary): boolean {
  return activeTasks.some(
    (task) =>
      task.nodeId !== undefined &&
      !healthy.includes(task) &&
      !isOnLostNode(world, task) &&
      !hasFailed(world.state.taskStatus.get(task.id)),
  );
}

function waitingMessage(
  world: World,
  { service, version, tasks, activeTasks, desiredTaskCount }: ServiceSummary,
  updatedCount: number,
): string {
  for (const task of activeTasks) {
    const status = world.state.taskStatus.get(task.id);
    if (hasFailed(status) && status !== undefined && status.reason !== "")
      return `${taskName(task, world.state)}: ${status.reason}`;
    if (servesWithErrors(task))
      return `${taskName(task, world.state)} gets requests, but its route gives ${describeStatus(status?.routeAnswer ?? 0)}, unlike on the old task`;
  }
  const rollout = world.state.rollout.get(service.id);
  if (rollout?.isBlocked === true) return rollout.message;
  if (rollout?.state === "trial" && rollout.toVersion === service.version)
    return `${updatedCount} new tasks are healthy beside the old ones`;
  const awaitedPorts = (rollout?.state === "updating" ? (rollout.requiredPorts ?? []) : []).filter((port) =>
    activeTasks.every(({ id }) => world.state.taskStatus.get(id)?.ports?.open.includes(port) === false),
  );
  if (updatedCount > 0 && awaitedPorts.length > 0)
    return `waiting for a task to listen on ${formatPorts(awaitedPorts)}`;
  const hasOldTasks =
    activeTasks.length > desiredTaskCount || tasks.some((task) => isStopping(task) && mayHaveContainer(world, task));
  if (updatedCount >= desiredTaskCount && hasOldTasks) return OLD_TASKS_STOP;
  const hasOutdatedTasks = activeTasks.some((task) => !isTaskUpToDate(world.state, service, version, task));
  return describeCount(updatedCount, desiredTaskCount, hasOutdatedTasks ? "updated" : "healthy");
}

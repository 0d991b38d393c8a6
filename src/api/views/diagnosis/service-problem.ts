// Diagnoses why a service is not running correctly. A service shows only one problem, so this file decides which of
// several comes first. Pure.

import type { FailureCause } from "#contract/services/services.ts";
import { rollbackCommandFor } from "#core/commands/stacks/rollback-stack.ts";
import { findCrashLoop } from "#core/facts/services/crash-loops.ts";
import { CLEAN_EXIT_MESSAGE } from "#core/facts/services/restarts.ts";
import { currentRolloutOf, formatRoundedDuration, progressDeadlineMs } from "#core/facts/services/rollouts.ts";
import { hasCompletedUnexpectedly, hasTerminated, isOnLostNode, taskName } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import { isRunSkipped } from "#core/model/scale.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { State, World } from "#core/model/world.ts";
import type { ClusterUsage } from "#core/place/cluster-usage.ts";
import { ROLLBACK_WARNING_MS } from "#core/problems/services.ts";
import { taskView } from "../base/task-views.ts";
import { dependencyProblem, withDownDependency } from "./dependency-problem.ts";
import { firstTaskProblem } from "./placement-problem.ts";
import type { ServiceProblem, ServiceSummary } from "./service-summary.ts";
import { EXIT_CORRECTION, HEALTH_CORRECTION } from "./task-problem-rules.ts";
import { activeTaskProblem } from "./task-problem.ts";
import { unservedRoutes } from "./unserved-routes.ts";
import { hasFailedUpdate } from "./update-problem.ts";

/** A crash loop is reported even during a short Docker outage, because the outage did not cause the crashes. */
const CAUSES_OUTRANKED_BY_CRASH_LOOP: ReadonlySet<FailureCause> = new Set(["exit", "health_check", "engine_down"]);

/** Returns the service's problem, if any. Jobs never have a problem here, because their runs report failures. */
export function serviceProblem(
  world: World,
  nowMs: number,
  summary: ServiceSummary,
  usage: () => ClusterUsage,
): ServiceProblem | undefined {
  const { service } = summary;
  if (isJobMode(service.mode) || isRunSkipped(service)) return undefined;
  const main = mainProblem(world, nowMs, summary, usage);
  const problem = withRouteProblem(world, summary, main && withDownDependency(world, service, main));
  return problem !== undefined && hasFailedUpdate(world, service) ? { ...problem, hasFailedUpdate: true } : problem;
}

function mainProblem(
  world: World,
  nowMs: number,
  summary: ServiceSummary,
  usage: () => ClusterUsage,
): ServiceProblem | undefined {
  const { service, activeTasks, healthy, hasNoTasksLeft } = summary;
  const taskProblem = activeTaskProblem(world, nowMs, service, activeTasks);
  if (taskProblem !== undefined && !CAUSES_OUTRANKED_BY_CRASH_LOOP.has(taskProblem.cause)) return taskProblem;
  const problem = crashLoopProblem(world, nowMs, summary) ?? taskProblem ?? dependencyProblem(world, nowMs, summary);
  if (problem !== undefined || (activeTasks.length > 0 && healthy.length === activeTasks.length)) return problem;
  return (
    (hasNoTasksLeft ? firstTaskProblem(world, nowMs, service, usage) : endedTaskProblem(world, service, activeTasks)) ??
    slowStartProblem(world, nowMs, summary)
  );
}

/** Adds the routes without a listening task to a service's problem. Without another problem, they are the problem. */
function withRouteProblem(
  world: World,
  summary: ServiceSummary,
  problem: ServiceProblem | undefined,
): ServiceProblem | undefined {
  const routes = unservedRoutes(world, summary);
  if (routes[0] === undefined) return problem;
  const { reason, taskId } = routes[0];
  const slowStartHint =
    summary.healthy.length === 0 ? ". If it is only slow to start, raise healthcheck.start_period" : "";
  const hint = `read the logs (\`davit service logs ${summary.service.name}\`), then correct the program or the route's port${slowStartHint}`;
  const isExplained =
    problem !== undefined && (problem.cause !== "not_listening" || hasFailedUpdate(world, summary.service));
  return {
    ...(isExplained ? problem : { cause: "not_listening", reason, hint, taskId }),
    unservedRoutes: routes.map(({ route }) => route),
  };
}

/** Describes a crash loop in the same way whether its task is running, has failed or is being replaced. */
function crashLoopProblem(world: World, nowMs: number, summary: ServiceSummary): ServiceProblem | undefined {
  const { service, tasks, activeTasks, desiredTaskCount } = summary;
  const hasEmptySlot = activeTasks.length < desiredTaskCount;
  const crashLoop = findCrashLoop(world.state, service, { tasks, hasEmptySlot }, nowMs);
  if (crashLoop === undefined || hasFailedUpdate(world, service)) return undefined;
  const { task, reason, cause } = crashLoop;
  const isUnhealthy = cause === "health_check";
  const correction = isUnhealthy ? HEALTH_CORRECTION : EXIT_CORRECTION;
  return {
    cause: isUnhealthy ? "health_check" : "exit",
    reason: `${taskName(task, world.state)}: it has failed repeatedly${reason === "" ? "" : `. Last failure: ${reason}`}`,
    hint: `read the logs (\`davit service logs ${service.name}\`), then correct ${correction}${rollbackHintOf(world.state, service, nowMs)}`,
    taskId: task.id,
    isCrashLoop: true,
  };
}

/** A crash after the monitor period starts no rollback, although a recent update is its likely cause. */
function rollbackHintOf(state: State, service: Service, nowMs: number): string {
  const { fromVersion = service.version, startedAtMs = 0, wasHealthy } = currentRolloutOf(state, service) ?? {};
  const isRecentUpdate = fromVersion !== service.version && nowMs - startedAtMs < ROLLBACK_WARNING_MS;
  return isRecentUpdate && wasHealthy === true && !service.isRollback
    ? `. If its last update is the cause, roll back: ${rollbackCommandFor(state, service)}`
    : "";
}

/** Returns a problem if a task that should run has exited, and davit will not restart the task. */
function endedTaskProblem(world: World, service: Service, activeTasks: readonly Task[]): ServiceProblem | undefined {
  const ended = activeTasks.find((task) => hasCompletedUnexpectedly(world.state, task));
  if (ended === undefined) return undefined;
  const { name, reason } = taskView(world, ended);
  return {
    cause: "ended",
    reason: `${name}: ${reason === "" ? CLEAN_EXIT_MESSAGE : reason}`,
    hint: `run \`davit service restart ${service.name}\`. With 'restart: always' in the Compose file, davit restarts the task automatically`,
    taskId: ended.id,
  };
}

/** Returns a problem if a task has neither failed nor become healthy within the update's progress deadline. */
function slowStartProblem(
  world: World,
  nowMs: number,
  { version, activeTasks }: ServiceSummary,
): ServiceProblem | undefined {
  const deadlineMs = progressDeadlineMs(version.spec.update);
  const task = activeTasks.find(({ id, assignedAtMs, isPrepareOnly }) => {
    const status = world.state.taskStatus.get(id);
    if (assignedAtMs === undefined || isPrepareOnly === true || status?.healthy === true || hasTerminated(status))
      return false;
    return deadlineMs > 0 && nowMs - Math.max(assignedAtMs, status?.stateAtMs ?? 0) > deadlineMs;
  });
  if (task === undefined || isOnLostNode(world, task)) return undefined;
  const { name, state, reason } = taskView(world, task);
  return {
    cause: "slow_start",
    reason: `${name}: it is still ${state === "running" ? "not healthy" : state} after ${formatRoundedDuration(deadlineMs)}${reason === "" ? "" : `: ${reason}`}`,
    hint: `read the logs (\`davit service logs ${version.spec.name}\`). If the task has none, check that its node can download the image`,
    taskId: task.id,
  };
}

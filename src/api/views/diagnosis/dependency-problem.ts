// Diagnoses a service that waits for a failed dependency, or has failed while one was down. A dependency that is merely
// starting is not a problem. Pure.

import { findFailedAttempt, servicesAwaiting } from "#core/facts/services/completion.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import { unmetDependency } from "#core/facts/services/dependencies.ts";
import { downDependencyOf } from "#core/facts/services/down-dependency.ts";
import { runsOf } from "#core/facts/services/jobs.ts";
import { hasTerminated } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";
import type { World } from "#core/model/world.ts";
import type { ServiceProblem, ServiceSummary } from "./service-summary.ts";
import { activeTaskProblem } from "./task-problem.ts";
import { hasFailedUpdate } from "./update-problem.ts";

/** Returns a problem if the first start or an update of the service waits for a dependency that has failed. */
export function dependencyProblem(
  world: World,
  nowMs: number,
  { service, version, tasks }: ServiceSummary,
): ServiceProblem | undefined {
  const unmet = service.isRollback ? undefined : unmetDependency(world, service, version, tasks);
  if (unmet === undefined || !hasFailedDependency(world, nowMs, service)) return undefined;
  return {
    cause: "dependency",
    reason: unmet.reason,
    hint: `read the logs (\`davit service logs ${unmet.blocker.name}\`), remove the cause, and deploy again`,
    ...(service.previousVersion === undefined ? {} : { hasFailedUpdate: true }),
  };
}

/** Names the dependency that may explain a crash or a failed health check. The service itself may need no correction. */
export function withDownDependency(world: World, service: Service, problem: ServiceProblem): ServiceProblem {
  const { state } = world;
  const task = state.task.get(problem.taskId ?? "");
  if (task === undefined || (problem.cause !== "exit" && problem.cause !== "health_check")) return problem;
  const downNow = downDependencyOf(state, task);
  const name = downNow ?? state.taskStatus.get(task.id)?.failureHistory?.downDependency;
  if (name === undefined) return problem;
  const reason = `${problem.reason}. Its dependency ${name} ${downNow === undefined ? "was down then" : "is down"}`;
  // These hints say how the service gets going again, which it does not by itself.
  if (hasTerminated(state.taskStatus.get(task.id)) || hasFailedUpdate(world, service)) return { ...problem, reason };
  const advice =
    downNow === undefined
      ? `${name} is back, so this may end by itself`
      : `look at ${name} first (\`davit service ps ${name}\`)`;
  return { ...problem, reason, hint: `${advice}. If it also fails while ${name} is healthy, ${problem.hint}` };
}

/**
 * Follows depends_on to the first service that is not waiting for a dependency, and returns whether that service has
 * failed.
 */
function hasFailedDependency(world: World, nowMs: number, dependent: Service): boolean {
  const { state } = world;
  const seen = new Set<Service>();
  let service = dependent;
  while (!seen.has(service)) {
    seen.add(service);
    const { id } = service;
    const tasks = [...state.task.values()].filter(({ serviceId }) => serviceId === id);
    const unmet = unmetDependency(world, service, currentVersion(state, service), tasks);
    if (unmet === undefined) return seen.size > 1 && isServiceFailing(world, nowMs, service, tasks);
    if (unmet.isCancelled === true) return true;
    service = unmet.blocker;
  }
  return false;
}

function isServiceFailing(world: World, nowMs: number, service: Service, tasks: readonly Task[]): boolean {
  if (isJobMode(service.mode)) return runsOf(world, service).at(-1)?.state === "failed";
  if (servicesAwaiting(world.state, service).length > 0 && findFailedAttempt(world.state, service) !== undefined)
    return true;
  const activeTasks = tasks.filter(({ desired, waitsFor }) => desired === "running" && waitsFor !== "service");
  const problem = activeTaskProblem(world, nowMs, service, activeTasks);
  return problem !== undefined && (problem.cause !== "slow_start" || hasFailedUpdate(world, service));
}

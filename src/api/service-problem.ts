// Diagnoses why a service is not running correctly, by applying an ordered list of rules to its tasks. A task that is
// merely starting, or waiting for another task, is not a problem. Pure.

import type { FailureCause, ServiceView } from "../contract/services.ts";
import { editsAfterLastVersion } from "../core/commands/checks/check-edited-files.ts";
import { rollbackCommandFor } from "../core/commands/stacks/rollback-stack.ts";
import { isOnHoldFor } from "../core/facts/blocked-volumes.ts";
import { findFailedAttempt, servicesAwaiting } from "../core/facts/completion.ts";
import { type CrashLoop, findCrashLoop } from "../core/facts/crash-loops.ts";
import { currentVersion } from "../core/facts/current-version.ts";
import { unmetDependency } from "../core/facts/dependencies.ts";
import { lacksDockerChains } from "../core/facts/docker-errors.ts";
import { runsOf } from "../core/facts/jobs.ts";
import { engineDownCondition } from "../core/facts/nodes.ts";
import { volumeNames } from "../core/facts/per-replica-volumes.ts";
import { hasRecovered } from "../core/facts/recovery.ts";
import { CLEAN_EXIT_MESSAGE } from "../core/facts/restarts.ts";
import { formatRoundedDuration, isPausedByFailure, progressDeadlineMs } from "../core/facts/rollouts.ts";
import { closedPortReason } from "../core/facts/served-ports.ts";
import {
  failureCauseOf,
  hasCompletedUnexpectedly,
  hasExhaustedRetries,
  hasFailed,
  hasTerminated,
  isCompleted,
  isHealthy,
  isImageFailure,
  isOnLostNode,
  isOverdue,
  isStartFailure,
  isDownDuringEngineOutage,
  taskName,
  templateOf,
} from "../core/facts/tasks.ts";
import { isClusterImage } from "../core/model/image.ts";
import { optionalField } from "../core/model/optional-field.ts";
import type { Service, Task, TaskStatus } from "../core/model/records.ts";
import { isRunSkipped } from "../core/model/scale.ts";
import { isJobMode, type TaskTemplate } from "../core/model/service-spec.ts";
import { versionKey, type World } from "../core/model/world.ts";
import type { ClusterUsage } from "../core/place/cluster-usage.ts";
import { meetsConstraint, type NodeLabel, requiredLabel } from "../core/facts/constraint.ts";
import { firstTaskPlacementFailure } from "../core/place/probe.ts";
import { downNodeOf, misplacedVolumeOf } from "../core/problems/causing-node.ts";
import { unavailableFolderHint, unavailableVolumeHint, taskUnavailableVolumeHint } from "./data-hint.ts";
import type { ServiceSummary } from "./service-summary.ts";
import { taskView } from "./tasks.ts";
import { unservedRoutes } from "./unserved-routes.ts";

const PLACEMENT_HINT =
  "no node can take the task: change what the service asks for (replicas, constraints, resources, ports), or provide a node that meets these requirements";
const HEALTH_CORRECTION =
  "the program or its health check (healthcheck.test in the Compose file). To run without a check, set healthcheck.disable: true";
const EXIT_HINT = "correct the service's image, command or settings";

type Rule = {
  readonly applies: (task: Task, status: TaskStatus | undefined, world: World) => boolean;
  readonly cause: FailureCause;
  readonly hint: string;
};

/**
 * The first matching rule wins. A task that is being retried keeps the failure cause of its previous attempt until its
 * container runs. So the rules check that cause as well as the state, and the hint always fits the reason.
 */
const RULES: readonly Rule[] = [
  {
    applies: (task, _, world) => isDownDuringEngineOutage(world, task),
    cause: "engine_down",
    hint: "start or restart Docker on the task's node",
  },
  {
    applies: (task, _, world) => isOnLostNode(world, task),
    cause: "node_lost",
    hint: "bring the node back",
  },
  {
    applies: ({ nodeId, waitReason, waitsFor }) =>
      nodeId === undefined && waitReason !== undefined && !waitsForOtherTask(waitsFor),
    cause: "placement",
    hint: PLACEMENT_HINT,
  },
  {
    applies: (task, status, { state }) =>
      status?.state === "ready" &&
      task.isPrepareOnly !== true &&
      [...state.volume.values()].some(
        (volume) => task.volumes.includes(volume.name) && isOnHoldFor(state, volume, task),
      ),
    cause: "placement",
    hint: "davit status says why it must wait for its volume",
  },
  {
    applies: (task, status) => isNotListening(status) || lacksRequiredPort(task, status),
    cause: "not_listening",
    hint: "the task runs, but cannot be reached: correct the Compose file and deploy it again",
  },
  {
    applies: (task, status, { state }) =>
      hasFailed(status) &&
      isImageFailure(failureCauseOf(status)) &&
      isClusterImage(templateOf(state, task)?.container.image ?? ""),
    cause: "image",
    hint: "the image is one that the cluster stores. If davit image ls shows that it is missing, push it again, or repeat the deployment that built it",
  },
  {
    applies: (_, status) => hasFailed(status) && isImageFailure(failureCauseOf(status)),
    cause: "image",
    hint: "change the service's image to one that the nodes can pull",
  },
  {
    applies: (_, status) => hasFailed(status) && lacksDockerChains(status?.reason ?? ""),
    cause: "container_start",
    hint: "a flush of the node's firewall has deleted Docker's rules: run systemctl restart docker on that node",
  },
  {
    applies: (_, status) => hasFailed(status) && isStartFailure(failureCauseOf(status)),
    cause: "container_start",
    hint: "the node cannot start the container: remove the cause there, or correct the Compose file and deploy it again",
  },
  {
    applies: (_, status) => isOverdue(status),
    cause: "slow_start",
    hint: `wait if it is still preparing its data. Otherwise correct ${HEALTH_CORRECTION}`,
  },
  {
    applies: (_, status) => status?.healthy === false || failureCauseOf(status) === "health_check",
    cause: "health_check",
    hint: `correct ${HEALTH_CORRECTION}`,
  },
  {
    applies: (_, status) => hasFailed(status) || status?.state === "complete",
    cause: "exit",
    hint: EXIT_HINT,
  },
];

/** Returns the service's problem, if any. Jobs never have a problem here, because their runs report failures. */
export function serviceProblem(
  world: World,
  nowMs: number,
  summary: ServiceSummary,
  usage: () => ClusterUsage,
): ServiceView["problem"] {
  const { service, tasks, activeTasks, desiredTaskCount, hasNoTasksLeft } = summary;
  if (isJobMode(service.mode) || isRunSkipped(service)) return undefined;
  const currentProblem = liveTaskProblem(world, nowMs, service, activeTasks);
  const crashLoop = findCrashLoop(
    world.state,
    service,
    { tasks, hasEmptySlot: activeTasks.length < desiredTaskCount },
    nowMs,
  );
  const isUpdateHalted = hasFailedUpdate(world, service);
  // The crash loop is reported even during a short Docker outage, because the outage did not cause the crashes.
  const isExplainedByCrashLoop =
    currentProblem === undefined || ["exit", "health_check", "engine_down"].includes(currentProblem.cause);
  const problem =
    crashLoop !== undefined && isExplainedByCrashLoop && !isUpdateHalted
      ? crashLoopProblem(world, service, crashLoop)
      : (currentProblem ??
        dependencyProblem(world, nowMs, summary) ??
        (hasNoTasksLeft
          ? firstTaskProblem(world, nowMs, service, usage)
          : endedTaskProblem(world, service, activeTasks)) ??
        slowStartProblem(world, nowMs, summary));
  const withRoutes = withRouteProblem(world, summary, problem);
  return withRoutes !== undefined && isUpdateHalted ? { ...withRoutes, hasFailedUpdate: true } : withRoutes;
}

/** Adds the routes without a listening task to a service's problem. Without another problem, they are the problem. */
function withRouteProblem(
  world: World,
  summary: ServiceSummary,
  problem: ServiceView["problem"],
): ServiceView["problem"] {
  const routes = unservedRoutes(world, summary);
  if (routes[0] === undefined) return problem;
  const { reason, taskId } = routes[0];
  const slowStartHint =
    summary.healthy.length === 0 ? ". If it is only slow to start, raise healthcheck.start_period" : "";
  const hint = `read the logs (davit service logs ${summary.service.name}), then correct the program or the route's port${slowStartHint}`;
  const isExplained =
    problem !== undefined && (problem.cause !== "not_listening" || hasFailedUpdate(world, summary.service));
  return {
    ...(isExplained ? problem : { cause: "not_listening", reason, hint, taskId }),
    unservedRoutes: routes.map(({ route }) => route),
  };
}

function hasFailedUpdate({ state }: World, { id }: Service): boolean {
  const rollout = state.rollout.get(id);
  return rollout?.fromVersion !== undefined && isPausedByFailure(rollout);
}

/** Applies the rules to the current state of `liveTasks`, the service's tasks that should run. */
function liveTaskProblem(
  world: World,
  nowMs: number,
  service: Service,
  liveTasks: readonly Task[],
): ServiceView["problem"] {
  const { state } = world;
  const isUpdateHalted = hasFailedUpdate(world, service);
  const problemTasks = liveTasks.filter((task) => hasProblem(world, task, liveTasks));
  for (const { applies, cause, hint: generalHint } of RULES) {
    const task = problemTasks.find((candidate) => applies(candidate, state.taskStatus.get(candidate.id), world));
    if (task === undefined) continue;
    const view = taskView(world, task);
    // A restarted container no longer has the failure reason of the previous attempt.
    const isRetry =
      view.reason === "" ||
      (view.state === "running" && view.healthy === undefined && cause !== "slow_start" && !isOnLostNode(world, task));
    const reason = `${view.name}: ${isRetry ? `it ended, and is starting again (attempt ${view.attempt})` : view.reason}`;
    const template = templateOf(state, task);
    const mayLackVolumeData = cause === "placement" || cause === "node_lost" || view.failureCause === "volume";
    const hint =
      (mayLackVolumeData ? taskUnavailableVolumeHint(world, nowMs, task) : undefined) ??
      taskHint(world, service, task, { cause, hint: generalHint });
    return {
      cause,
      reason,
      hint: isUpdateHalted
        ? `${hint}. ${service.isRollback ? "Then" : "Or"} ${haltedUpdateHint(world, service)}`
        : hint,
      taskId: task.id,
      ...optionalField("missingLabel", cause === "placement" ? missingLabel(world, template) : undefined),
    };
  }
  const blockedReplacement = problemTasks.map((task) => replacementProblem(world, task)).find(Boolean);
  if (blockedReplacement !== undefined) return blockedReplacement;
  return isUpdateHalted
    ? {
        cause: "update_paused",
        reason: state.rollout.get(service.id)?.message ?? "",
        hint: pausedUpdateHint(world, service),
      }
    : undefined;
}

function pausedUpdateHint(world: World, service: Service): string {
  if (hasRecovered(world.state, service))
    return `all its tasks are healthy again. To keep them, run davit rollout resume ${service.name}`;
  return `${service.isRollback ? "remove the cause, and" : "deploy a corrected version, or"} ${haltedUpdateHint(world, service)}`;
}

/** A rollback that has failed is not rolled back, because that leads to the version that was given up. */
function haltedUpdateHint({ state }: World, service: Service): string {
  const paths = editsAfterLastVersion(state, [service]);
  if (paths !== "") return `undo your edits of ${paths} and deploy again`;
  // After a failed restart of a version that has worked, a rollback would undo an earlier deployment.
  const hasWorked = state.serviceVersion.get(versionKey(service.id, service.version))?.stable === true;
  if (hasWorked && !service.isRollback && state.rollout.get(service.id)?.fromVersion === service.version)
    return `repeat the restart: davit service restart ${service.name}`;
  if (state.rollout.get(service.id)?.isDataNewer === true)
    return `roll back, if the old version can use the files or you restore them, because the new one may have changed the data: ${rollbackCommandFor(state, service)}`;
  return service.isRollback
    ? `continue the rollback: davit rollout resume ${service.name}`
    : `roll back: ${rollbackCommandFor(state, service)}`;
}

/** Returns a problem if the first start or an update of the service waits for a dependency that has failed. */
function dependencyProblem(
  world: World,
  nowMs: number,
  { service, version, tasks }: ServiceSummary,
): ServiceView["problem"] {
  const unmet = service.isRollback ? undefined : unmetDependency(world, service, version, tasks);
  if (unmet === undefined || !hasFailedDependency(world, nowMs, service)) return undefined;
  return {
    cause: "dependency",
    reason: unmet.reason,
    hint: `read the logs (davit service logs ${unmet.blocker.name}), remove the cause, and deploy again`,
    ...(service.previousVersion === undefined ? {} : { hasFailedUpdate: true }),
  };
}

/**
 * Returns a problem if the task waits for its predecessor to stop, but Docker does not respond on the predecessor's
 * node. `isPrepareOnly` means that the new container is created but not started yet.
 */
function replacementProblem({ state }: World, task: Task): ServiceView["problem"] {
  const isWaiting = task.waitsFor === "task" || task.isPrepareOnly === true;
  const predecessor = isWaiting && task.replaces !== undefined ? state.task.get(task.replaces) : undefined;
  const engine = engineDownCondition(state, predecessor?.nodeId);
  if (predecessor?.nodeId === undefined || engine === undefined || hasTerminated(state.taskStatus.get(predecessor.id)))
    return undefined;
  const node = state.node.get(predecessor.nodeId)?.name;
  return {
    cause: "replacement_blocked",
    reason: `${taskName(task, state)}: the old task must stop first, but ${engine.reason} on ${node}`,
    hint: `start or restart Docker on ${node}`,
    taskId: task.id,
  };
}

/** Returns a problem if a task that should run has exited, and davit will not restart the task. */
function endedTaskProblem(world: World, service: Service, liveTasks: readonly Task[]): ServiceView["problem"] {
  const ended = liveTasks.find((task) => hasCompletedUnexpectedly(world.state, task));
  if (ended === undefined) return undefined;
  const { name, reason } = taskView(world, ended);
  return {
    cause: "ended",
    reason: `${name}: ${reason === "" ? CLEAN_EXIT_MESSAGE : reason}`,
    hint: `run davit service restart ${service.name}. With 'restart: always' in the Compose file, davit restarts the task automatically`,
    taskId: ended.id,
  };
}

/** Describes a crash loop in the same way whether its task is running, has failed or is being replaced. */
function crashLoopProblem(world: World, service: Service, { task, reason, cause }: CrashLoop): ServiceView["problem"] {
  const isUnhealthy = cause === "health_check";
  const correction = isUnhealthy ? HEALTH_CORRECTION : "the service's image, command or settings";
  return {
    cause: isUnhealthy ? "health_check" : "exit",
    reason: `${taskName(task, world.state)}: it has failed repeatedly${reason === "" ? "" : `. Last failure: ${reason}`}`,
    hint: `read the logs (davit service logs ${service.name}), then correct ${correction}`,
    taskId: task.id,
    isCrashLoop: true,
  };
}

/** Returns a problem if a task has neither failed nor become healthy within the update's progress deadline. */
function slowStartProblem(
  world: World,
  nowMs: number,
  { version, activeTasks }: ServiceSummary,
): ServiceView["problem"] {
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
    hint: `read the logs (davit service logs ${version.spec.name}). If the task has none, check that its node can download the image`,
    taskId: task.id,
  };
}

/**
 * Returns a placement problem if a service has no tasks and no node could run its first one. Applies to global
 * services, and to services that are scaled to zero while idle.
 */
function firstTaskProblem(
  world: World,
  nowMs: number,
  service: Service,
  usage: () => ClusterUsage,
): ServiceView["problem"] {
  const { mode, idleReplicas } = service;
  const wantsTask = mode.kind === "global" || (mode.kind === "replicated" && mode.replicas > 0 && idleReplicas === 0);
  if (!wantsTask || service.stopped === true) return undefined;
  const version = currentVersion(world.state, service);
  const reason = firstTaskPlacementFailure(world, usage(), nowMs, { service, version });
  if (reason === undefined) return undefined;
  const { template } = version.spec;
  return {
    cause: "placement",
    reason,
    hint:
      unavailableVolumeHint(world, nowMs, service, volumeNames(template, 1)) ??
      unavailableFolderHint(world, { serviceId: service.id, template }) ??
      placementHint(world, service),
    ...optionalField("missingLabel", missingLabel(world, template)),
  };
}

/** Completes a rule's hint with the nodes and commands that apply to this task. */
function taskHint(world: World, service: Service, task: Task, { cause, hint }: Omit<Rule, "applies">): string {
  if (cause === "placement") return placementHint(world, service, task);
  if (cause === "node_lost")
    return `${hint}. If it is gone for good, run davit node confirm-dead ${world.state.node.get(task.nodeId ?? "")?.name}`;
  if (cause !== "exit" && cause !== "health_check" && cause !== "slow_start") return hint;
  const isLeftStoppedByPolicy =
    hasTerminated(world.state.taskStatus.get(task.id)) && !hasExhaustedRetries(world.state, task);
  if (!isLeftStoppedByPolicy || hasFailedUpdate(world, service))
    return `read the logs (davit service logs ${service.name}), then ${hint}`;
  return `its restart policy does not start it again. Read its logs (davit service logs ${service.name}), remove the cause, and run davit service restart ${service.name}`;
}

function placementHint(world: World, service: Service, task?: Task): string {
  const { volume, node } = misplacedVolumeOf(world, service, task) ?? {};
  if (volume !== undefined && node !== undefined)
    return `the data of ${volume.name} is on ${node.name}, which the service's constraints exclude. Change the constraints, or move the data to a node that meets them: davit volume move ${volume.name}`;
  const downNode = world.state.node.get(downNodeOf(world, service, "placement", task) ?? "");
  if (downNode === undefined) return PLACEMENT_HINT;
  return `repair the node ${downNode.name}. To do without it, change what the service asks for (replicas, constraints, resources, ports), or provide another node that meets these requirements`;
}

/** Returns the first label that the template's constraints require and that no node has. */
function missingLabel({ state }: World, template: TaskTemplate | undefined): NodeLabel | undefined {
  const nodes = [...state.node.values()];
  return template?.placement.constraints
    .filter((constraint) => !nodes.some((node) => meetsConstraint(constraint, node, state.nodeStatus.get(node.id))))
    .map(requiredLabel)
    .find((label) => label !== undefined);
}

function waitsForOtherTask(waitsFor: Task["waitsFor"]): boolean {
  return waitsFor === "task" || waitsFor === "service";
}

/**
 * Whether a task may indicate a problem. A task on a lost node counts only until its slot has a replacement; after
 * that, the replacement counts.
 */
function hasProblem(world: World, task: Task, liveTasks: readonly Task[]): boolean {
  if (isOnLostNode(world, task))
    return !liveTasks.some(
      (other) => other.slot === task.slot && !waitsForOtherTask(other.waitsFor) && !isOnLostNode(world, other),
    );
  return isHealthy(world, task) ? isNotListening(world.state.taskStatus.get(task.id)) : !isCompleted(world.state, task);
}

/**
 * Whether the task counts as healthy although its agent warns, in `reason`, that it is not listening. Returns false if
 * `unresizedTo` is set, because `reason` then describes a failed change of resource limits.
 */
function isNotListening(status: TaskStatus | undefined): boolean {
  return status?.healthy === true && status.reason !== "" && status.unresizedTo === undefined;
}

/** Whether the task is unhealthy for a port that its update requires, and not for its health check. */
function lacksRequiredPort({ requiredPorts }: Task, status: TaskStatus | undefined): boolean {
  return (
    status?.healthy === false &&
    status.probeAnswer === undefined &&
    closedPortReason(status, requiredPorts) !== undefined
  );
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
  const liveTasks = tasks.filter(({ desired, waitsFor }) => desired === "running" && waitsFor !== "service");
  const problem = liveTaskProblem(world, nowMs, service, liveTasks);
  return problem !== undefined && (problem.cause !== "slow_start" || hasFailedUpdate(world, service));
}

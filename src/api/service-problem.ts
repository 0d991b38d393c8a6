// Diagnoses why a service is not running correctly, by applying an ordered list of rules to its tasks. A task that is
// merely starting, or waiting for another task, is not a problem. Pure.

import type { FailureCause, ServiceView } from "../contract/services.ts";
import { currentVersion } from "../core/commands/versions.ts";
import { unmetDependency } from "../core/facts/dependencies.ts";
import { runsOf } from "../core/facts/jobs.ts";
import { engineCondition } from "../core/facts/nodes.ts";
import { CLEAN_EXIT_MESSAGE } from "../core/facts/restarts.ts";
import { isPausedByFailure } from "../core/facts/rollouts.ts";
import {
  failedAttempts,
  hasEndedEarly,
  hasFailed,
  hasTerminated,
  isCompleted,
  isHealthy,
  isImageFailure,
  isOnLostNode,
  isStranded,
  taskName,
  templateOf,
} from "../core/facts/tasks.ts";
import type { Service, Task, TaskStatus } from "../core/model/records.ts";
import { isJobMode, type TaskTemplate } from "../core/model/service-spec.ts";
import type { World } from "../core/model/world.ts";
import type { ClusterUsage } from "../core/place/cluster-usage.ts";
import { meetsConstraint, type NodeLabel, requiredLabel } from "../core/place/constraint.ts";
import { volumeNames } from "../core/place/placement-request.ts";
import { firstTaskObstacle } from "../core/place/probe.ts";
import { dataHint, taskDataHint } from "./data-hint.ts";
import { taskView } from "./tasks.ts";
import { optionalField } from "./view-helpers.ts";

const PLACEMENT_HINT =
  "no node can take the task: change what the service asks for (replicas, constraints, resources, ports), or provide a node that meets these requirements";
const EXIT_HINT = "read the task's logs, then correct the service's image, command or settings";

/** The number of failures that counts as a crash loop. A few failures are normal while a task's dependencies start. */
const CRASH_LOOP_FAILURES = 3;
/** How long a task must run after repeated failures before it counts as recovered. */
const RECOVERY_MS = 180_000;

type Rule = {
  readonly applies: (task: Task, status: TaskStatus | undefined, world: World) => boolean;
  readonly cause: FailureCause;
  readonly hint: string;
};

/**
 * The first matching rule wins. A task that is being retried keeps the failure reason of its previous attempt until its
 * container runs. So the rules check that reason as well as the state, and the hint always fits the reason. A
 * "stranded" task is down and cannot be restarted, because Docker does not respond on its node.
 */
const RULES: readonly Rule[] = [
  {
    applies: (task, _, world) => isStranded(world, task),
    cause: "engine_down",
    hint: "start or restart Docker on the task's node",
  },
  {
    applies: (task, _, world) => isOnLostNode(world, task),
    cause: "node_lost",
    hint: "bring the node back. If it is gone for good, confirm that it is dead",
  },
  {
    applies: ({ nodeId, waitReason, waitsFor }) =>
      nodeId === undefined && waitReason !== undefined && waitsFor === undefined,
    cause: "placement",
    hint: PLACEMENT_HINT,
  },
  {
    applies: (_, status) => hasWarning(status),
    cause: "not_listening",
    hint: "the task runs, but cannot be reached: correct the Compose file and deploy it again",
  },
  {
    applies: (_, status) => hasFailed(status) && isImageFailure(status?.reason ?? ""),
    cause: "image",
    hint: "change the service's image to one that the nodes can pull",
  },
  {
    applies: (_, status) =>
      status?.state === "rejected" || (hasFailed(status) && /^(start|create) container/.test(status?.reason ?? "")),
    cause: "container_start",
    hint: "the node cannot start the container: remove the cause there, or correct the Compose file and deploy it again",
  },
  {
    applies: (_, status) => status?.healthy === false || status?.reason.startsWith("unhealthy") === true,
    cause: "health_check",
    hint: "read the task's logs, then correct the program or its health check",
  },
  {
    applies: (_, status) => hasFailed(status) || status?.state === "complete",
    cause: "exit",
    hint: EXIT_HINT,
  },
];

/**
 * Returns the service's problem, if any. `liveTasks` are its tasks that should run. Jobs never have a problem here,
 * because their runs report failures.
 */
export function serviceProblem(
  world: World,
  nowMs: number,
  service: Service,
  liveTasks: readonly Task[],
): ServiceView["problem"] {
  if (isJobMode(service.mode)) return undefined;
  const { state } = world;
  const rollout = state.rollout.get(service.id);
  const isUpdateHalted = rollout?.fromVersion !== undefined && isPausedByFailure(rollout);
  const problemTasks = liveTasks.filter((task) => hasProblem(world, task, liveTasks));
  for (const { applies, cause, hint: generalHint } of RULES) {
    const task = problemTasks.find((candidate) => applies(candidate, state.taskStatus.get(candidate.id), world));
    if (task === undefined) continue;
    const view = taskView(world, task);
    // A restarted container no longer has the failure reason of the previous attempt.
    const isRetry =
      view.reason === "" || (view.state === "running" && view.healthy === undefined && !isOnLostNode(world, task));
    const reason = `${view.name}: ${isRetry ? `it ended, and is starting again (attempt ${view.attempt})` : view.reason}`;
    const template = templateOf(state, task);
    const mayNeedData =
      cause === "placement" ||
      cause === "node_lost" ||
      (cause === "container_start" && task.volumes.some((name) => reason.includes(`volume ${name} `)));
    const hint = (mayNeedData ? taskDataHint(world, nowMs, task) : undefined) ?? generalHint;
    return {
      cause,
      reason,
      hint: isUpdateHalted ? `${hint}. Or roll back to the previous version` : hint,
      taskId: task.id,
      ...optionalField("missingLabel", cause === "placement" ? missingLabel(world, template) : undefined),
    };
  }
  const blockedReplacement = problemTasks.map((task) => replacementProblem(world, task)).find(Boolean);
  if (blockedReplacement !== undefined) return blockedReplacement;
  const blockedTask = problemTasks.find(({ waitsFor }) => waitsFor === "service");
  if (blockedTask?.waitReason !== undefined && hasFailedDependency(world, nowMs, service))
    return {
      cause: "dependency",
      reason: blockedTask.waitReason,
      hint: "repair the service or job that it depends on",
    };
  return isUpdateHalted
    ? { cause: "update_paused", reason: rollout.message, hint: "resume the update, or roll back" }
    : undefined;
}

/**
 * Returns a problem if the task waits for its predecessor to stop, but Docker does not respond on the predecessor's
 * node. `onlyPrepare` means that the new container is created but not started yet.
 */
function replacementProblem({ state }: World, task: Task): ServiceView["problem"] {
  const isWaiting = task.waitsFor === "task" || task.onlyPrepare === true;
  const predecessor = isWaiting && task.replaces !== undefined ? state.task.get(task.replaces) : undefined;
  const engine = engineCondition(state, predecessor?.nodeId);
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

/** Returns a problem if a task that should run has exited and will not be restarted, or if it keeps failing. */
export function exitProblem(
  world: World,
  nowMs: number,
  service: Service,
  liveTasks: readonly Task[],
): ServiceView["problem"] {
  if (isJobMode(service.mode)) return undefined;
  const { state } = world;
  const ended = liveTasks.find((task) => hasEndedEarly(state, task));
  if (ended !== undefined) {
    const { name, reason } = taskView(world, ended);
    return {
      cause: "ended",
      reason: `${name}: ${reason === "" ? CLEAN_EXIT_MESSAGE : reason}`,
      hint: `run davit service restart ${service.name}. With 'restart: always' in the Compose file, davit restarts the task automatically`,
      taskId: ended.id,
    };
  }
  const looping = liveTasks.find(({ id }) => isInCrashLoop(state.taskStatus.get(id), nowMs));
  if (looping === undefined) return undefined;
  const { name, attempt } = taskView(world, looping);
  const reason = `${name}: it has failed repeatedly, and attempt ${attempt} has run for less than ${RECOVERY_MS / 60_000} minutes`;
  const hint = `see davit events for the reasons. If the node was not the cause, ${EXIT_HINT}`;
  return { cause: "exit", reason, hint, taskId: looping.id };
}

/**
 * Whether the task has failed repeatedly and was restarted recently. The start time comes from the node's clock; if
 * that clock is wrong, only the duration of the warning changes.
 */
function isInCrashLoop(status: TaskStatus | undefined, nowMs: number): boolean {
  if (status?.state !== "running" || failedAttempts(status) < CRASH_LOOP_FAILURES) return false;
  return Math.abs(nowMs - status.stateAtMs) < RECOVERY_MS;
}

/**
 * Returns a placement problem if a service has no tasks and no node could run its first one. Applies to global
 * services, and to services that are scaled to zero while idle.
 */
export function firstTaskProblem(
  world: World,
  nowMs: number,
  service: Service,
  usage: () => ClusterUsage,
): ServiceView["problem"] {
  const { mode, idleReplicas } = service;
  const wantsTask = mode.kind === "global" || (mode.kind === "replicated" && mode.replicas > 0 && idleReplicas === 0);
  if (!wantsTask || service.stopped === true) return undefined;
  const version = currentVersion(world.state, service);
  const reason = firstTaskObstacle(world, usage(), nowMs, { service, version });
  if (reason === undefined) return undefined;
  const { template } = version.spec;
  return {
    cause: "placement",
    reason,
    hint: dataHint(world, nowMs, service, volumeNames(template, 1)) ?? PLACEMENT_HINT,
    ...optionalField("missingLabel", missingLabel(world, template)),
  };
}

/** Returns the first label that the template's constraints require and that no node has. */
function missingLabel({ state }: World, template: TaskTemplate | undefined): NodeLabel | undefined {
  const nodes = [...state.node.values()];
  return template?.placement.constraints
    .filter((constraint) => !nodes.some((node) => meetsConstraint(constraint, node, state.nodeStatus.get(node.id))))
    .map(requiredLabel)
    .find((label) => label !== undefined);
}

/**
 * Whether a task may indicate a problem. A task on a lost node counts only until its slot has a replacement; after
 * that, the replacement counts.
 */
function hasProblem(world: World, task: Task, liveTasks: readonly Task[]): boolean {
  if (isOnLostNode(world, task))
    return !liveTasks.some(
      (other) => other.slot === task.slot && other.waitsFor === undefined && !isOnLostNode(world, other),
    );
  return isHealthy(world, task) ? hasWarning(world.state.taskStatus.get(task.id)) : !isCompleted(world.state, task);
}

/**
 * Whether the task counts as healthy although its agent warns, in `reason`, that it is not listening. Returns false if
 * `unresizedTo` is set, because `reason` then describes a failed change of resource limits.
 */
function hasWarning(status: TaskStatus | undefined): boolean {
  return status?.healthy === true && status.reason !== "" && status.unresizedTo === undefined;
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
    const blocked = unmetDependency(world, service, currentVersion(state, service), tasks);
    if (blocked === undefined) return seen.size > 1 && isServiceFailing(world, nowMs, service, tasks);
    service = blocked.blocker;
  }
  return false;
}

function isServiceFailing(world: World, nowMs: number, service: Service, tasks: readonly Task[]): boolean {
  if (isJobMode(service.mode)) return runsOf(world, service).at(-1)?.state === "failed";
  const liveTasks = tasks.filter(({ desired, waitsFor }) => desired === "running" && waitsFor !== "service");
  return serviceProblem(world, nowMs, service, liveTasks) !== undefined;
}

// Diagnoses why a service is not running correctly, by applying an ordered list of rules to its tasks. A task that is
// merely starting or waiting for its turn is not a problem. The hints name no CLI commands, because the dashboard shows
// them too. Pure.

import type { FailureCause, ServiceView } from "../contract/services.ts";
import { currentVersion } from "../core/commands/versions.ts";
import { unmetDependency } from "../core/facts/dependencies.ts";
import { runsOf } from "../core/facts/jobs.ts";
import { isPausedByFailure } from "../core/facts/rollouts.ts";
import {
  hasFailed,
  isCompleted,
  isHealthy,
  isImageFailure,
  isOnLostNode,
  isStranded,
  templateOf,
} from "../core/facts/tasks.ts";
import type { Service, Task, TaskStatus } from "../core/model/records.ts";
import { isJobMode } from "../core/model/service-spec.ts";
import type { World } from "../core/model/world.ts";
import { meetsConstraint, type NodeLabel, requiredLabel } from "../core/place/constraint.ts";
import { taskView } from "./tasks.ts";
import { optionalField } from "./view-helpers.ts";

type Rule = {
  readonly applies: (task: Task, status: TaskStatus | undefined, world: World) => boolean;
  readonly cause: FailureCause;
  readonly hint: string;
};

/**
 * The first matching rule wins. A new attempt keeps the failure reason of the previous one until it runs. The rules
 * also match on the reason, so that the hint always fits it.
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
    applies: ({ nodeId, waiting, waitsFor }) => nodeId === undefined && waiting !== undefined && waitsFor === undefined,
    cause: "placement",
    hint: "no node can take the task: change what the service asks for (replicas, constraints, resources, ports), or provide a node that has it",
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
    hint: "read the task's logs, then correct the service's image, command or settings",
  },
];

/**
 * Returns the service's problem, if any. `live` are its tasks that should run. Jobs never have a problem here, because
 * their runs report failures.
 */
export function serviceProblem(world: World, service: Service, live: readonly Task[]): ServiceView["problem"] {
  if (isJobMode(service.mode)) return undefined;
  const { state } = world;
  const rollout = state.rollout.get(service.id);
  const isUpdateHalted = rollout?.fromVersion !== undefined && isPausedByFailure(rollout);
  const problemTasks = live.filter((task) => hasProblem(world, task, live));
  for (const { applies, cause, hint } of RULES) {
    const task = problemTasks.find((candidate) => applies(candidate, state.taskStatus.get(candidate.id), world));
    if (task === undefined) continue;
    const view = taskView(world, task);
    // A restarted container no longer has the failure reason of the previous attempt.
    const isRetry =
      view.reason === "" || (view.state === "running" && view.healthy === undefined && !isOnLostNode(world, task));
    const reason = `${view.name}: ${isRetry ? `it ended, and is starting again (attempt ${view.attempt})` : view.reason}`;
    return {
      cause,
      reason,
      hint: isUpdateHalted ? `${hint}. Or roll back to the previous version` : hint,
      taskId: task.id,
      ...optionalField("missingLabel", cause === "placement" ? missingLabel(world, task) : undefined),
    };
  }
  const blockedTask = problemTasks.find(({ waitsFor }) => waitsFor === "service");
  if (blockedTask?.waiting !== undefined && hasFailedDependency(world, service))
    return { cause: "dependency", reason: blockedTask.waiting, hint: "repair the service or job that it depends on" };
  return isUpdateHalted
    ? { cause: "update_paused", reason: rollout.message, hint: "resume the update, or roll back" }
    : undefined;
}

/** Returns the first label that the task's constraints require and that no node has. */
function missingLabel({ state }: World, task: Task): NodeLabel | undefined {
  const nodes = [...state.node.values()];
  return templateOf(state, task)
    ?.placement.constraints.filter(
      (constraint) => !nodes.some((node) => meetsConstraint(constraint, node, state.nodeStatus.get(node.id))),
    )
    .map(requiredLabel)
    .find((label) => label !== undefined);
}

/**
 * Whether a task may indicate a problem. A task on a lost node counts only until its slot has a replacement; after
 * that, the replacement counts.
 */
function hasProblem(world: World, task: Task, live: readonly Task[]): boolean {
  if (isOnLostNode(world, task))
    return !live.some(
      (other) => other.slot === task.slot && other.waitsFor === undefined && !isOnLostNode(world, other),
    );
  return isHealthy(world, task) ? hasWarning(world.state.taskStatus.get(task.id)) : !isCompleted(world.state, task);
}

/** Whether the task counts as healthy although its agent reports that it is not listening. */
function hasWarning(status: TaskStatus | undefined): boolean {
  return status?.healthy === true && status.reason !== "" && status.unresizedTo === undefined;
}

/**
 * Follows depends_on to the first service that is not waiting for another one, and returns whether that service has
 * failed.
 */
function hasFailedDependency(world: World, dependent: Service): boolean {
  const { state } = world;
  const seen = new Set<Service>();
  let service = dependent;
  while (!seen.has(service)) {
    seen.add(service);
    const { id } = service;
    const tasks = [...state.task.values()].filter(({ serviceId }) => serviceId === id);
    const blocked = unmetDependency(world, service, currentVersion(state, service), tasks);
    if (blocked === undefined) return seen.size > 1 && isServiceFailing(world, service, tasks);
    service = blocked.blocker;
  }
  return false;
}

function isServiceFailing(world: World, service: Service, tasks: readonly Task[]): boolean {
  if (isJobMode(service.mode)) return runsOf(world, service).at(-1)?.state === "failed";
  const live = tasks.filter(({ desired, waitsFor }) => desired === "running" && waitsFor !== "service");
  return serviceProblem(world, service, live) !== undefined;
}

// Diagnoses a service from the current state of its active tasks, which are those that should run. Pure.

import { optionalField } from "#core/base/optional-field.ts";
import { engineDownCondition } from "#core/facts/nodes/nodes.ts";
import { hasTerminated, isOnLostNode, taskName, templateOf } from "#core/facts/services/tasks.ts";
import type { Service, Task } from "#core/model/records.ts";
import type { World } from "#core/model/world.ts";
import { taskView } from "../base/task-views.ts";
import { taskUnavailableVolumeHint, waitsForData } from "./data-hint.ts";
import { missingLabel } from "./placement-problem.ts";
import type { ServiceProblem } from "./service-summary.ts";
import { type TaskContext, mayHaveProblem, TASK_RULES, type TaskRule } from "./task-problem-rules.ts";
import { pausedUpdateProblem, withFailedUpdateHint } from "./update-problem.ts";

export function activeTaskProblem(
  world: World,
  nowMs: number,
  service: Service,
  activeTasks: readonly Task[],
): ServiceProblem | undefined {
  const candidates = activeTasks
    .filter((task) => mayHaveProblem(world, task, activeTasks))
    .map((task): TaskContext => ({ world, service, task, status: world.state.taskStatus.get(task.id) }));
  for (const rule of TASK_RULES) {
    const match = candidates.find(rule.applies);
    if (match !== undefined) return problemFromRule(rule, match, nowMs);
  }
  const blockedReplacement = candidates.map(({ task }) => blockedReplacementProblem(world, task)).find(Boolean);
  return blockedReplacement ?? pausedUpdateProblem(world, service);
}

function problemFromRule({ cause, hint }: TaskRule, context: TaskContext, nowMs: number): ServiceProblem {
  const { world, service, task } = context;
  const view = taskView(world, task);
  // A restarted container no longer has the failure reason of the previous attempt.
  const isRetry =
    view.reason === "" ||
    (view.state === "running" && view.healthy === undefined && cause !== "slow_start" && !isOnLostNode(world, task));
  const reason = `${view.name}: ${isRetry ? `it ended, and is starting again (attempt ${view.attempt})` : view.reason}`;
  const template = templateOf(world.state, task);
  const mayLackVolumeData =
    cause === "placement" || cause === "node_lost" || view.failureCause === "volume" || waitsForData(world, task);
  const volumeHint = mayLackVolumeData ? taskUnavailableVolumeHint(world, nowMs, task) : undefined;
  return {
    cause,
    reason,
    hint: withFailedUpdateHint(world, service, volumeHint ?? hint(context)),
    taskId: task.id,
    ...optionalField("missingLabel", cause === "placement" ? missingLabel(world, template) : undefined),
  };
}

/** Returns a problem if the task's predecessor must stop first, but Docker does not respond on that task's node. */
function blockedReplacementProblem({ state }: World, task: Task): ServiceProblem | undefined {
  const waitsForPredecessor = task.waitsFor === "task" || task.isPrepareOnly === true;
  const predecessor = waitsForPredecessor && task.replaces !== undefined ? state.task.get(task.replaces) : undefined;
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

// Decides whether a task may start. A replacement task waits until the tasks that it replaces have ended. The agent
// sees those tasks end, so it does not have to wait for the coordinator. Has no side effects.

import type { TaskId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { mayBeStarting } from "./base/restarted-container.ts";
import type { PlanInput, ObservedContainer } from "./base/types.ts";

type Input = Pick<PlanInput, "tasks" | "runs" | "containers">;

/**
 * Returns whether a task may be started. A task with `onlyPrepare` gets a container, but may start only when all the
 * tasks that it replaces on this node (`after`) have ended.
 */
export function mayStartNow(input: Input, { onlyPrepare, after }: TaskAssignment): boolean {
  if (onlyPrepare !== true) return true;
  return after?.every((taskId) => hasEnded(input, taskId)) === true;
}

/**
 * Returns whether a task will not be started again and all its containers have exited. A container that Docker
 * may be starting does not count as exited.
 */
function hasEnded({ tasks, runs, containers }: Input, taskId: TaskId): boolean {
  if (tasks.get(taskId)?.desired === "running") return false;
  return containers.every(
    (container) =>
      container.labels["davit.task"] !== taskId ||
      (hasExitedAndReleasedPorts(container) && !mayBeStarting(runs.get(taskId), container)),
  );
}

/**
 * Whether the container has exited and released its ports. Docker reports `exited` only after the ports are released.
 * If the container has no ports, the `die` event is enough.
 */
function hasExitedAndReleasedPorts({ state, labels, hasDied }: ObservedContainer): boolean {
  return state === "exited" || state === "dead" || (hasDied === true && (labels["davit.ports"] ?? "") === "");
}

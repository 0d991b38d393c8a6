// Decides whether the ingress holds a service's requests while it has no ready task. It does so only in a gap that
// davit has made itself and expects to end: an update, a restart, a rollback or a move. It uses committed records only.
// Pure.

import { isStoredAsLost } from "../facts/nodes/nodes.ts";
import { isPausedByFailure } from "../facts/services/rollouts.ts";
import { hasFailed, hasReleasedResources, hasTerminated } from "../facts/services/tasks.ts";
import { takesOverRoutes } from "../facts/stacks/same-deployment.ts";
import type { IngressRoutes } from "../model/network/routes.ts";
import type { Service, Task } from "../model/records.ts";
import { desiredReplicas } from "../model/scale.ts";
import type { State } from "../model/world.ts";

/** `tasks` are all tasks of the service. */
export function plannedGapOf(state: State, service: Service, tasks: readonly Task[]): IngressRoutes["gap"] {
  if (service.stopped === true || desiredReplicas(service) === 0) return undefined;
  const isOnLostNode = ({ nodeId }: Task): boolean => nodeId !== undefined && isStoredAsLost(state, nodeId);
  const stopping = tasks.filter(
    (task) => task.beginsGap === true && !hasReleasedResources(state, task) && !isOnLostNode(task),
  );
  const wanted = tasks.filter((task) => stoppedAtMs(task) === undefined);
  const expected = wanted.filter((task) =>
    task.nodeId === undefined ? task.waitsFor !== undefined : !isOnLostNode(task),
  );
  const isPlanned =
    stopping.length > 0 ||
    ((expected.length > 0 || wanted.length === 0) && isChanging(state, service)) ||
    expected.some((task) => isStartingAfterGap(state, task, tasks));
  return isPlanned ? { stoppingTaskIds: stopping.map(({ id }) => id).sort() } : undefined;
}

/** This includes the time between the failure of a new version and the start of the old one. */
function isChanging(state: State, service: Service): boolean {
  const rollout = state.rollout.get(service.id);
  const isFirst = rollout === undefined || (rollout.fromVersion === undefined && rollout.toVersion === service.version);
  if (isFirst)
    return (
      ["updating", "rolling_back"].includes(rollout?.state ?? "updating") &&
      // The planner notes a failure in the commit in which it brings the predecessor back.
      (rollout?.failedTaskIds.length ?? 0) === 0 &&
      (service.isRollback || takesOverRoutes(state, service))
    );
  if (rollout.toVersion !== service.version) return true;
  return rollout.state === "rolling_back" || (rollout.state === "updating" && rollout.isBlocked !== true);
}

/** Whether the task has not been ready yet, and the last stop in its slot has begun a gap. */
function isStartingAfterGap(state: State, task: Task, tasks: readonly Task[]): boolean {
  const [status, rollout] = [state.taskStatus.get(task.id), state.rollout.get(task.serviceId)];
  if (status?.healthy !== undefined || (status?.attempt ?? 1) > 1 || hasFailed(status) || hasTerminated(status))
    return false;
  if (task.startCause === "node_lost" || task.startCause === "engine_down") return false;
  if (rollout?.toVersion === task.specVersion && isPausedByFailure(rollout)) return false;
  const stopped = tasks
    .filter((other) => other.slot === task.slot && stoppedAtMs(other) !== undefined)
    .sort((a, b) => (stoppedAtMs(a) ?? 0) - (stoppedAtMs(b) ?? 0));
  return stopped.at(-1)?.beginsGap === true;
}

function stoppedAtMs({ desired, deregistration, endedAtMs = 0 }: Task): number | undefined {
  return deregistration?.startedAtMs ?? (desired === "running" ? undefined : endedAtMs);
}

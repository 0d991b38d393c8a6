// Decides whether requests and connections wait while a service has no ready task. They do so only in a gap that davit
// has made itself and expects to end: an update, a restart, a rollback or a move. It uses committed records only. Pure.

import { dataRollbackOf, isInterrupting } from "../facts/cluster/data-rollbacks.ts";
import { isStoredAsLost } from "../facts/nodes/nodes.ts";
import { isPausedByFailure } from "../facts/services/rollouts.ts";
import { listensForConnections } from "../facts/services/served-ports.ts";
import { hasFailed, hasReleasedResources, hasTerminated } from "../facts/services/tasks.ts";
import { takesOverRoutes } from "../facts/stacks/same-deployment.ts";
import type { Endpoint, PlannedGap } from "../model/network/routes.ts";
import type { Service, Task, TaskStatus } from "../model/records.ts";
import { desiredReplicas } from "../model/scale.ts";
import type { ServiceSpec } from "../model/services/service-spec.ts";
import type { State } from "../model/world.ts";

/** Whether clients would wait if the task with this status were the service's last, and stopped for a replacement. */
export function beginsGapWhenStopped(spec: ServiceSpec, status: TaskStatus | undefined): boolean {
  const isPublished = spec.template.ports.some(({ protocol, mode }) => protocol === "tcp" && mode !== "host");
  return (spec.ingress ?? []).length > 0 || (holdsConnections(spec) && (isPublished || listensForConnections(status)));
}

/** `drain: 0s` is for services whose callers prefer an error to a wait. */
export function holdsConnections({ reach, template }: ServiceSpec): boolean {
  return reach?.drainMs !== 0 && template.container.networkMode === undefined;
}

/**
 * Returns the gap for TCP connections, which exists only while no task serves. A task that ignores its stop signal goes
 * on serving until it is killed, which takes longer than many clients wait for a connection.
 */
export function connectionGapOf(
  state: State,
  service: Service,
  tasks: readonly Task[],
  endpoints: readonly Endpoint[],
): PlannedGap | undefined {
  const stoppingIds = new Set(
    tasks.flatMap(({ id, beginsGap }) => (beginsGap && !state.taskStatus.get(id)?.ignoresStopSignal ? id : [])),
  );
  const isServed = endpoints.some(
    ({ taskId, standing, weight }) => standing === "in" && weight > 0 && !stoppingIds.has(taskId),
  );
  return isServed ? undefined : plannedGapOf(state, service, tasks);
}

/** `tasks` are all tasks of the service. */
export function plannedGapOf(state: State, service: Service, tasks: readonly Task[]): PlannedGap | undefined {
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
    (wanted.length === 0 && isInterrupting(dataRollbackOf(state, service.stack))) ||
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

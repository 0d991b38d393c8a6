// Decides which tasks of an update get a request of their route. A new task must answer it only as long as an old one
// does, or did before it stopped. The agents send the requests, and judge the new tasks. Pure.

import { readinessPortsOf } from "../../assignments/readiness-ports.ts";
import { deepEqual } from "../../base/canonical.ts";
import {
  isGoodAnswer,
  publicRoutesOf,
  SERVER_ERROR_STATUS,
  servesWithErrors,
} from "../../facts/services/served-ports.ts";
import type { RouteCheck, Task } from "../../model/records.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";
import type { Step } from "./step.ts";

/** For a new task of the current version. An agent that reports no `listeningPorts` is too old to send the request. */
export function routeCheckField({ service, version, tasks }: ServiceSnapshot, slot: number): Pick<Task, "routeCheck"> {
  const { spec } = version;
  if (service.isRollback || service.maintenance === true) return {};
  if (publicRoutesOf(spec).length === 0 || readinessPortsOf(spec) === undefined) return {};
  const old = tasks.find(
    ({ record, status, isActive, isHealthy, isCurrent }) =>
      record.slot === slot && isActive && isHealthy && !isCurrent && status?.listeningPorts !== undefined,
  );
  return old === undefined ? {} : { routeCheck: { role: "new", oldTaskId: old.record.id, isExcused: true } };
}

/** Returns the steps that begin, change and end the checks. */
export function planRouteChecks(view: ClusterView, snapshot: ServiceSnapshot): readonly Step[] {
  const active = snapshot.tasks.filter(({ isActive }) => isActive);
  const wanted = new Map<string, RouteCheck | undefined>();
  for (const { record } of active) if (record.routeCheck?.role === "old") wanted.set(record.id, undefined);
  for (const task of active) {
    const { id, routeCheck } = task.record;
    if (routeCheck?.role !== "new" || !task.isCurrent) continue;
    const { oldTaskId } = routeCheck;
    const isNeeded = isCheckNeeded(snapshot, task, oldTaskId);
    wanted.set(id, isNeeded ? { role: "new", oldTaskId, ...stageOf(view, snapshot, task) } : undefined);
    if (isNeeded) wanted.set(oldTaskId, { role: "old" });
  }
  return active.flatMap(({ record: { id, routeCheck } }): Step[] =>
    wanted.has(id) && !deepEqual(wanted.get(id), routeCheck)
      ? [{ kind: "routeCheck", taskId: id, check: wanted.get(id) }]
      : [],
  );
}

/**
 * Status 500 comes from broken code. Other errors and silence mean that the task is not ready yet. It gets requests
 * anyway if no old task serves, because its page may ask a user to start an upgrade.
 */
function stageOf(
  view: ClusterView,
  { service, tasks }: ServiceSnapshot,
  { status }: EvaluatedTask,
): { readonly isExcused?: true; readonly isServing?: true } {
  if (status?.healthy === true) return { isServing: true };
  const isExcused =
    status?.routeAnswer === SERVER_ERROR_STATUS
      ? view.callsChangingService(service)
      : tasks.some((task) => task.isActive && task.isHealthy && !task.isCurrent && !servesWithErrors(task.record));
  return isExcused ? { isExcused } : {};
}

function isCheckNeeded({ service, tasks }: ServiceSnapshot, task: EvaluatedTask, oldTaskId: string): boolean {
  const old = tasks.find(({ record }) => record.id === oldTaskId);
  const { healthy, routeAnswer: ownAnswer } = task.status ?? {};
  // A task with a health check in its image is not asked.
  const hasPassed = healthy === true && (ownAnswer === undefined || isGoodAnswer(ownAnswer));
  if (hasPassed || old === undefined || service.maintenance === true) return false;
  const { routeAnswer, state } = old.status ?? {};
  return routeAnswer === undefined ? state === "running" && !old.isOnLostNode : isGoodAnswer(routeAnswer);
}

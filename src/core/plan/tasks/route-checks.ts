// Decides which tasks of an update get a request of their route. A new task must answer it only as long as an old one
// does, or did before it stopped. The agents send the requests, and judge the new tasks. Pure.

import { readinessPortsOf } from "../../assignments/readiness-ports.ts";
import { publicRouteOf } from "../../assignments/route-request.ts";
import { deepEqual } from "../../base/canonical.ts";
import { isGoodAnswer, SERVER_ERROR_STATUS } from "../../facts/services/served-ports.ts";
import { isServerlessFunction } from "../../model/functions/function.ts";
import type { RouteCheck, Task } from "../../model/records.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";
import type { Step } from "./step.ts";

/** For a new task of the current version. An agent that reports no `listeningPorts` is too old to send the request. */
export function routeCheckField({ service, version, tasks }: ServiceSnapshot, slot: number): Pick<Task, "routeCheck"> {
  const { spec } = version;
  if (service.isRollback || service.maintenance === true || isServerlessFunction(spec.template.container)) return {};
  if (publicRouteOf(spec) === undefined || readinessPortsOf(spec) === undefined) return {};
  const old = tasks.find(
    ({ record, status, isActive, isHealthy, isCurrent }) =>
      record.slot === slot && isActive && isHealthy && !isCurrent && status?.listeningPorts !== undefined,
  );
  return old === undefined ? {} : { routeCheck: { role: "new", oldTaskId: old.record.id } };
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
    const isExcused = task.status?.routeAnswer === SERVER_ERROR_STATUS && view.callsChangingService(snapshot.service);
    wanted.set(id, isNeeded ? { role: "new", oldTaskId, ...(isExcused && { isExcused }) } : undefined);
    if (isNeeded) wanted.set(oldTaskId, { role: "old" });
  }
  return active.flatMap(({ record: { id, routeCheck } }): Step[] =>
    wanted.has(id) && !deepEqual(wanted.get(id), routeCheck)
      ? [{ kind: "routeCheck", taskId: id, check: wanted.get(id) }]
      : [],
  );
}

function isCheckNeeded({ tasks }: ServiceSnapshot, task: EvaluatedTask, oldTaskId: string): boolean {
  const old = tasks.find(({ record }) => record.id === oldTaskId);
  if (task.status?.healthy === true || old === undefined) return false;
  const { routeAnswer, state } = old.status ?? {};
  return routeAnswer === undefined ? state === "running" && !old.isOnLostNode : isGoodAnswer(routeAnswer);
}

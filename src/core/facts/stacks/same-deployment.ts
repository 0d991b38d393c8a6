// Answers what the other services of its deployment mean for the change of one service. Pure.

import { routeKey } from "../../model/network/ingress.ts";
import type { Service, ServiceVersion, TaskStatus } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import { deploymentOf, type History } from "../cluster/deployments.ts";
import { currentVersion, specOf } from "../services/current-version.ts";
import { currentRolloutOf } from "../services/rollouts.ts";
import { listensForConnections, SERVER_ERROR_STATUS } from "../services/served-ports.ts";
import { failedAttempts, isTaskUpToDate } from "../services/tasks.ts";
import { usedServiceNames } from "./service-uses.ts";

/** `isInternal`: it listens, and has neither a route nor a published port. Its callers may have its name in a file. */
export type StartingService = { readonly service: Service; readonly isInternal: boolean };

/** Returns the services whose change has placed tasks, of which none is healthy yet and none has failed. */
export function startingServices(state: State): readonly StartingService[] {
  const changing = [...state.service.values()].filter((service) => {
    const rollout = currentRolloutOf(state, service);
    return rollout?.isBlocked !== true && (rollout?.state === "updating" || rollout?.state === "rolling_back");
  });
  if (changing.length === 0) return [];
  const tasksByService = Map.groupBy(state.task.values(), ({ serviceId }) => serviceId);
  return changing.flatMap((service) => {
    const [tasks = [], version] = [tasksByService.get(service.id), currentVersion(state, service)];
    const statuses = tasks
      .filter(
        (task) =>
          task.desired === "running" && task.nodeId !== undefined && isTaskUpToDate(state, service, version, task),
      )
      .map(({ id }) => state.taskStatus.get(id));
    if (statuses.length === 0 || statuses.some(hasStarted)) return [];
    const { ingress = [], template } = version.spec;
    const hasListened = tasks.some(({ id }) => listensForConnections(state.taskStatus.get(id)));
    return { service, isInternal: hasListened && ingress.length + template.ports.length === 0 };
  });
}

function hasStarted(status: TaskStatus | undefined): boolean {
  return status?.healthy === true || failedAttempts(status) > 0 || status?.routeAnswer === SERVER_ERROR_STATUS;
}

/** Whether the service may call one of the starting services, which the same deployment has changed. */
export function callsChangingService(state: State, service: Service, starting: readonly StartingService[]): boolean {
  const others = starting.filter((other) => other.service.stack === service.stack && other.service.id !== service.id);
  if (others.length === 0) return false;
  const usedNames = usedServiceNames(specOf(state, service));
  const called = others.flatMap((other) =>
    other.isInternal || usedNames.includes(other.service.name) ? other.service : [],
  );
  return (deploymentOf(state, service, service.version)?.services ?? []).some(
    ({ id, version, isChanged }) => isChanged && called.some((other) => other.id === id && other.version === version),
  );
}

/** Whether this is the unproven version of a service for which the newest deployment has stopped another one. */
export function isSuccessor(
  histories: ReadonlyMap<string, History>,
  { serviceId, stable, spec }: ServiceVersion,
): boolean {
  const removed = stable ? [] : (histories.get(spec.stack ?? "")?.at(-1)?.removed ?? []);
  return removed.some(({ successorIds }) => successorIds?.includes(serviceId));
}

/** Whether another service had one of this service's routes before the deployment that added it. */
export function takesOverRoutes(state: State, service: Service): boolean {
  const keys = (specOf(state, service).ingress ?? []).map(routeKey);
  const { services = [], removed = [] } = deploymentOf(state, service, service.version) ?? {};
  return [...services.map(({ id, fromVersion = 0 }) => ({ id, version: fromVersion })), ...removed]
    .flatMap(({ id, version }) => state.serviceVersion.get(versionKey(id, version))?.spec.ingress ?? [])
    .some((route) => keys.includes(routeKey(route)));
}

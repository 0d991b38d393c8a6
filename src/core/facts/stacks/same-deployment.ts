// Answers what the other services of its deployment mean for the change of one service. Pure.

import { routeKey } from "../../model/network/ingress.ts";
import type { Service, ServiceVersion } from "../../model/records.ts";
import { type State, versionKey } from "../../model/world.ts";
import { deploymentOf, deploymentsOf } from "../cluster/deployments.ts";
import { upToDateTasks } from "../services/completion.ts";
import { specOf } from "../services/current-version.ts";
import { currentRolloutOf } from "../services/rollouts.ts";
import { failedAttempts } from "../services/tasks.ts";
import { usedServiceNames } from "./service-uses.ts";

/** Whether the service may call one that the same deployment is still starting, and that has not failed itself. */
export function callsChangingService(state: State, service: Service): boolean {
  const usedNames = usedServiceNames(specOf(state, service));
  return (deploymentOf(state, service, service.version)?.services ?? []).some(({ id, version, isChanged }) => {
    const other = isChanged && id !== service.id ? state.service.get(id) : undefined;
    const rollout = other?.version === version ? currentRolloutOf(state, other) : undefined;
    if (other === undefined || rollout === undefined || rollout.isBlocked) return false;
    if (rollout.state !== "updating" && rollout.state !== "rolling_back") return false;
    const placed = upToDateTasks(state, other).filter(
      ({ desired, nodeId }) => desired === "running" && nodeId !== undefined,
    );
    const statuses = placed.map((task) => state.taskStatus.get(task.id));
    if (placed.length === 0 || statuses.some((status) => status?.healthy === true || failedAttempts(status) > 0))
      return false;
    return usedNames.includes(other.name) || isInternalServer(state, other);
  });
}

/** Its callers may have its name in a file, where davit does not see it. */
function isInternalServer(state: State, service: Service): boolean {
  const { ingress = [], template } = specOf(state, service);
  return (
    ingress.length + template.ports.length === 0 &&
    state.task.values().some(({ id, serviceId }) => serviceId === service.id && state.taskStatus.get(id)?.isListening)
  );
}

/** Whether this is the unproven version of a service for which the newest deployment has stopped another one. */
export function isSuccessor(state: State, { serviceId, stable, spec }: ServiceVersion): boolean {
  const removed = stable ? [] : (deploymentsOf(state, spec.stack).at(-1)?.removed ?? []);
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

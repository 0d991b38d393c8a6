// Keeps a route working while an update moves it to another port: a task that does not listen there gets its requests
// on the port that it had. Pure.

import { isInProgress } from "../facts/services/rollouts.ts";
import { routeKey } from "../model/network/ingress.ts";
import type { EarlierPort } from "../model/network/routes.ts";
import type { Service, ServiceVersion, Task } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";

export function earlierPortsOf(state: State, service: Service, tasks: readonly Task[]): readonly EarlierPort[] {
  const rollout = state.rollout.get(service.id);
  const isChanging = rollout?.toVersion !== service.version || isInProgress(rollout);
  const versionOf = (number = 0): ServiceVersion | undefined =>
    state.serviceVersion.get(versionKey(service.id, number));
  const current = versionOf(service.version);
  const previous = service.isRollback ? undefined : versionOf(service.previousVersion);
  return tasks.flatMap(({ id: taskId, specVersion }) => {
    const [own, status] = [versionOf(specVersion), state.taskStatus.get(taskId)];
    if (specVersion === service.version || status?.state !== "running") return [];
    if (!isChanging && own?.templateHash === current?.templateHash) return [];
    // A change of only the routes replaces no task, so the task's own version may not have its last port.
    const earlier = previous?.stable === true && previous.templateHash === own?.templateHash ? previous : own;
    const ports = new Map(earlier?.spec.ingress?.map((route) => [routeKey(route), route.port]));
    return (current?.spec.ingress ?? []).flatMap((route) => {
      const port = ports.get(routeKey(route)) ?? route.port;
      const isNeeded = port !== route.port && status.ports?.open.includes(route.port) === false;
      return isNeeded ? { taskId, route: routeKey(route), port } : [];
    });
  });
}

// Finds the routes of a service that no task answers because the route's port is closed. Pure.

import type { TaskId } from "#core/base/ids.ts";
import { closedPortReason } from "#core/facts/services/served-ports.ts";
import { isOnLostNode, taskName } from "#core/facts/services/tasks.ts";
import type { World } from "#core/model/world.ts";
import type { ServiceSummary } from "./service-summary.ts";

type UnservedRoute = { readonly route: string; readonly taskId: TaskId; readonly reason: string };

/** A healthy task works unless its agent reports the port as closed.  */
export function unservedRoutes(world: World, summary: ServiceSummary): readonly UnservedRoute[] {
  const { state } = world;
  const { service, version, serving, healthy } = summary;
  if (service.maintenance === true) return [];
  return (version.spec.ingress ?? []).flatMap(({ host, path, port }) => {
    const reasonOf = (id: TaskId): string | undefined => closedPortReason(state.taskStatus.get(id), [port]);
    if (healthy.some(({ id }) => reasonOf(id) === undefined)) return [];
    const task = serving.find((candidate) => !isOnLostNode(world, candidate) && reasonOf(candidate.id) !== undefined);
    if (task === undefined) return [];
    return { route: `${host}${path}`, taskId: task.id, reason: `${taskName(task, state)}: ${reasonOf(task.id)}` };
  });
}

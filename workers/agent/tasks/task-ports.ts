// Decides which of the host's listening ports belong to tasks. The node reports all others as taken by other programs,
// and the coordinator places no task on those. Pure.

import type { TaskId } from "#core/base/ids.ts";
import { isUp, type ObservedContainer, type TaskRun } from "../plan/base/types.ts";

/** Returns ports such as "8080/tcp". Docker opens a container's ports well before it reports that the container runs. */
export function hostPortsOfTasks(
  containers: readonly ObservedContainer[],
  runs: ReadonlyMap<TaskId, TaskRun>,
): readonly string[] {
  const startingIds = new Set(
    runs.values().flatMap(({ status }) => (status.state === "starting" ? [status.containerId] : [])),
  );
  return containers
    .filter((container) => isUp(container) || startingIds.has(container.id))
    .flatMap(({ labels }) => labels["davit.ports"]?.split(",") ?? []);
}

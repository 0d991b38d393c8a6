// Builds the page's model of the cluster by applying the events of GET /v1/watch. Pure.

import type { WatchState } from "#contract/cluster/watch.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { CertificateView } from "#contract/network/ingress.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { JobView } from "#contract/services/jobs.ts";
import type { RolloutView } from "#contract/services/rollouts.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { compareProblems } from "#core/problems/order.ts";

export type Cluster = {
  readonly nodes: ReadonlyMap<string, NodeView>;
  readonly services: ReadonlyMap<string, ServiceView>;
  readonly tasks: ReadonlyMap<string, TaskView>;
  /** Keyed by service id, like `rollouts`. */
  readonly tasksByService: ReadonlyMap<string, readonly TaskView[]>;
  readonly rollouts: ReadonlyMap<string, RolloutView>;
  readonly jobs: ReadonlyMap<string, JobView>;
  readonly volumes: ReadonlyMap<string, VolumeView>;
  readonly certificates: ReadonlyMap<string, CertificateView>;
  readonly problems: ReadonlyMap<string, ClusterProblem>;
};

/** Returns the model after a `state` event. `previousCluster` is undefined for the first event of a stream. */
export function applyWatchState(previousCluster: Cluster | undefined, state: WatchState): Cluster {
  const changedTasks = state.tasks?.set.map(withLastFailure) ?? [];
  const tasks = mergeChanges(previousCluster?.tasks, state.tasks && { ...state.tasks, set: changedTasks }, "id");
  return {
    nodes: mergeChanges(previousCluster?.nodes, state.nodes, "id"),
    services: mergeChanges(previousCluster?.services, state.services, "id"),
    tasks,
    tasksByService: Map.groupBy(tasks.values(), ({ serviceId }) => serviceId),
    rollouts: mergeChanges(previousCluster?.rollouts, state.rollouts, "serviceId"),
    jobs: mergeChanges(previousCluster?.jobs, state.jobs, "id"),
    volumes: mergeChanges(previousCluster?.volumes, state.volumes, "id"),
    certificates: mergeChanges(previousCluster?.certificates, state.certificates, "name"),
    problems: mergeChanges(previousCluster?.problems, state.problems, "id"),
  };
}

export function problemsOf({ problems }: Cluster): readonly ClusterProblem[] {
  return [...problems.values()].sort(compareProblems);
}

function mergeChanges<Key extends string, View extends Readonly<Record<Key, string>>>(
  previousViews: ReadonlyMap<string, View> | undefined,
  change: { readonly set: readonly View[]; readonly removed: readonly string[] } | undefined,
  key: Key,
): ReadonlyMap<string, View> {
  if (change === undefined) return previousViews ?? new Map();
  const updatedViews = new Map(previousViews);
  for (const removed of change.removed) updatedViews.delete(removed);
  for (const view of change.set) updatedViews.set(view[key], view);
  return updatedViews;
}

/** Shows a restarted task's last failure until the task is healthy, so that users have time to read it. */
function withLastFailure(task: TaskView): TaskView {
  const isRetrying = task.desired === "running" && task.state === "running" && task.healthy === undefined;
  const isReachable = task.unseenSince === undefined && task.nodeSilent === undefined;
  return isRetrying && isReachable ? { ...task, ...task.lastFailure } : task;
}

const NAME_COLLATOR = new Intl.Collator("en", { numeric: true });

/** Sorts by name in natural order: web.2 comes before web.10. */
export function sortedByName<View extends { readonly name: string }>(views: Iterable<View>): readonly View[] {
  return [...views].sort((a, b) => NAME_COLLATOR.compare(a.name, b.name));
}

// Builds the page's model of the cluster by applying the events of GET /v1/watch. Pure.

import type { CertificateView } from "../../contract/ingress.ts";
import type { JobView } from "../../contract/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { RolloutView } from "../../contract/rollouts.ts";
import type { ServiceView } from "../../contract/services.ts";
import type { ClusterProblem } from "../../contract/status.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { VolumeView } from "../../contract/volumes.ts";
import type { WatchState } from "../../contract/watch.ts";
import { compareProblems } from "../../core/problems/order.ts";

export type Cluster = {
  readonly nodes: ReadonlyMap<string, NodeView>;
  readonly services: ReadonlyMap<string, ServiceView>;
  readonly tasks: ReadonlyMap<string, TaskView>;
  /** Keyed by service id, like `rollouts`. */
  readonly tasksOf: ReadonlyMap<string, readonly TaskView[]>;
  readonly rollouts: ReadonlyMap<string, RolloutView>;
  readonly jobs: ReadonlyMap<string, JobView>;
  readonly volumes: ReadonlyMap<string, VolumeView>;
  readonly certificates: ReadonlyMap<string, CertificateView>;
  /** Undefined if the coordinator is too old to report problems. */
  readonly problems: ReadonlyMap<string, ClusterProblem> | undefined;
};

/** Returns the model after a `state` event. `before` is undefined for the first event of a stream. */
export function applied(before: Cluster | undefined, state: WatchState): Cluster {
  const set = state.tasks?.set.map((task) => withLastFailure(task, before?.tasks.get(task.id))) ?? [];
  const tasks = merged(before?.tasks, state.tasks && { ...state.tasks, set }, "id");
  return {
    nodes: merged(before?.nodes, state.nodes, "id"),
    services: merged(before?.services, state.services, "id"),
    tasks,
    tasksOf: Map.groupBy(tasks.values(), ({ serviceId }) => serviceId),
    rollouts: merged(before?.rollouts, state.rollouts, "serviceId"),
    jobs: merged(before?.jobs, state.jobs, "id"),
    volumes: merged(before?.volumes, state.volumes, "id"),
    certificates: merged(before?.certificates, state.certificates, "name"),
    problems: state.problems === undefined ? before?.problems : merged(before?.problems, state.problems, "id"),
  };
}

export function problemsOf({ problems }: Cluster): readonly ClusterProblem[] {
  return [...(problems?.values() ?? [])].sort(compareProblems);
}

function merged<Key extends string, View extends Readonly<Record<Key, string>>>(
  before: ReadonlyMap<string, View> | undefined,
  change: { readonly set: readonly View[]; readonly removed: readonly string[] } | undefined,
  key: Key,
): ReadonlyMap<string, View> {
  if (change === undefined) return before ?? new Map();
  const after = new Map(before);
  for (const removed of change.removed) after.delete(removed);
  for (const view of change.set) after.set(view[key], view);
  return after;
}

/**
 * Keeps a task's last failure reason until the task is healthy, so that users can read it. Each new attempt would
 * otherwise clear it.
 */
function withLastFailure(task: TaskView, before: TaskView | undefined): TaskView {
  const isTrying = task.desired === "running" && task.attempt > 1 && task.healthy !== true && task.state !== "complete";
  const hasNews = task.reason !== "" && !task.reason.startsWith("waits until it listens");
  if (before === undefined || before.reason === "" || !isTrying || hasNews) return task;
  const { reason, lastOutput } = before;
  return { ...task, reason, ...(lastOutput === undefined ? {} : { lastOutput }) };
}

const ORDER = new Intl.Collator("en", { numeric: true });

/** Sorts by name in natural order: web.2 comes before web.10. */
export function byName<View extends { readonly name: string }>(views: Iterable<View>): readonly View[] {
  return [...views].sort((a, b) => ORDER.compare(a.name, b.name));
}

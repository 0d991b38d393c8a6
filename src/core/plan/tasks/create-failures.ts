// Decides when a task leaves a node that cannot create its container, for example because the disk is full. Pure.

import { isPausedByFailure } from "../../facts/services/rollouts.ts";
import { failedAttempts, failureCauseOf } from "../../facts/services/tasks.ts";
import { imagePathsOf, tyingDataOf } from "../../facts/volumes/local-data.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

const MAX_ATTEMPTS_ON_NODE = 3;
/**
 * The number of times that a failing task moves to another node. After that, the cause is probably the service itself.
 */
const MAX_MOVES = 2;

/**
 * Returns the reason for stopping the task and replacing it on another node. Returns undefined if the task stays.
 * `failedPredecessors` is the number of tasks that failed in the same slot directly before this one.
 */
export function reasonToRetryElsewhere(
  view: ClusterView,
  { service, rollout, versionOf }: ServiceSnapshot,
  task: EvaluatedTask,
  failedPredecessors: number,
): string | undefined {
  const { record, status } = task;
  if (status?.state !== "rejected" || status.exhausted || failedAttempts(status) < MAX_ATTEMPTS_ON_NODE)
    return undefined;
  if (failedPredecessors >= MAX_MOVES || failureCauseOf(status) === "image_unknown") return undefined;
  // A rollout that failed keeps its failed task for inspection.
  if (rollout?.toVersion === record.specVersion && isPausedByFailure(rollout)) return undefined;
  if (record.boundNodeId !== undefined || record.isPrepareOnly === true) return undefined;
  if (hasDataOnNode(view, task, versionOf(record.specVersion)?.spec)) return undefined;
  const target = view.simulatePlacement(service, record.specVersion, { slot: record.slot, replacedTask: task });
  const failingNodeIds = view.usage.failingNodes(service.id, record.specVersion, view.nowMs);
  if (target === undefined || failingNodeIds.has(target.nodeId)) return undefined;
  return `${view.nodeName(record.nodeId)} cannot create it: ${status.reason}`;
}

/** A volume counts only once its data is on a specific node, but then even if the task only reads it. */
function hasDataOnNode(view: ClusterView, { record, status }: EvaluatedTask, spec: ServiceSpec | undefined): boolean {
  const data = spec === undefined ? [] : tyingDataOf(spec, imagePathsOf(record, status));
  return data.some(({ kind }) => kind !== "volume") || view.usage.pinnedVolumesOf(record.volumes).length > 0;
}

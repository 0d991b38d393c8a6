// Applies changed resource limits and reservations to the running container where possible. The task keeps its
// container, address and connections. If the engine rejects the change, the task is replaced. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { failedAttempts } from "../../facts/services/tasks.ts";
import type { ResourceAmounts, TaskTemplate } from "../../model/services/service-spec.ts";
import { describeMissingResources } from "../../place/node-usage.ts";
import { reasonToMove } from "../tasks/moves.ts";
import type { PlanBuilder } from "../tasks/plan-builder.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "../view/service-snapshot.ts";

/**
 * Whether an engine can apply this change without a new container. Engines can change an existing limit, but cannot
 * remove it.
 */
export function canResize(before: TaskTemplate, after: TaskTemplate): boolean {
  if (!deepEqual({ ...before, resources: {} }, { ...after, resources: {} })) return false;
  const [from, to] = [before.resources, after.resources];
  const { cpuPeriodUs, cpuQuotaUs } = after.container.runtime;
  const hasNoCpuQuota = cpuPeriodUs === undefined && cpuQuotaUs === undefined;
  const keepsLimit = (oldValue: number, newValue: number): boolean => oldValue === 0 || newValue > 0;
  return (
    (hasNoCpuQuota || from.limits.cpus === to.limits.cpus) &&
    keepsLimit(from.limits.cpus, to.limits.cpus) &&
    keepsLimit(from.limits.memoryBytes, to.limits.memoryBytes) &&
    keepsLimit(from.reservations.memoryBytes, to.reservations.memoryBytes) &&
    deepEqual(from.reservations.generic, to.reservations.generic)
  );
}

/**
 * Returns the task of a slot (one replica) if the task can be resized in place and its node has room for the new size.
 * A task is not resized if the engine has already rejected this version's limits, or if the task is older than the
 * service's latest forced restart.
 */
export function resizableTask(
  view: ClusterView,
  { service, version, versionOf }: ServiceSnapshot,
  slot: Slot,
): EvaluatedTask | undefined {
  const [task] = slot.active;
  if (task?.record.nodeId === undefined || slot.active.length !== 1 || slot.terminating.length > 0) return undefined;
  const { record, status, template: before } = task;
  if (record.forceUpdateCount < service.forceUpdateCount) return undefined;
  if (versionOf(record.specVersion)?.imageDigest !== version.imageDigest) return undefined;
  const after = version.spec.template;
  if (before === undefined || !canResize(before, after)) return undefined;
  const usage = view.usage.usageOf(task.record.nodeId);
  if (usage === undefined || !task.isHealthy || status?.unresizedTo === version.version) return undefined;
  if (!view.isNodeReady(task.record.nodeId) || reasonToMove(view, task) !== undefined) return undefined;
  const hasRoom =
    view.usage.withoutTask(record, () => describeMissingResources(usage, after.resources.reservations)) === "";
  return hasRoom ? task : undefined;
}

/** Resizes a task in place. */
export function resizeInPlace(builder: PlanBuilder, { version }: ServiceSnapshot, task: EvaluatedTask): void {
  const { view } = builder;
  const { record, status, template: before } = task;
  const usage = record.nodeId === undefined ? undefined : view.usage.usageOf(record.nodeId);
  if (before !== undefined && usage !== undefined)
    view.usage.reserve(
      usage,
      reservationIncrease(before.resources.reservations, version.spec.template.resources.reservations),
    );
  builder.steps.push({
    kind: "resize",
    taskId: record.id,
    version: version.version,
    resize: { fromVersion: record.specVersion, atMs: view.nowMs, failures: failedAttempts(status) },
  });
}

/** Returns the increase in reservations. Resources freed by a decrease become available only after the resize. */
function reservationIncrease(before: ResourceAmounts, after: ResourceAmounts): ResourceAmounts {
  return {
    cpus: Math.max(0, after.cpus - before.cpus),
    memoryBytes: Math.max(0, after.memoryBytes - before.memoryBytes),
    generic: {},
  };
}

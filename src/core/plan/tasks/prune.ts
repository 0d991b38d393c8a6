// Removes records that are no longer needed: tasks beyond the history limit, tasks of removed slots and services,
// unused configs and secret values, and quarantined addresses (released, but not reusable yet). An address is reused
// only after every node, including disconnected ones, has removed the address from its routes. Otherwise a node that
// returns with old routes would send connections to the wrong service. Pure.

import type { ServiceId } from "../../base/ids.ts";
import { oldestAppliedGeneration } from "../../facts/nodes/nodes.ts";
import { hasReleasedResources } from "../../facts/services/tasks.ts";
import { usedConfigIds } from "../../facts/services/used-configs.ts";
import { keptFileIdsOf } from "../../facts/stacks/service-origins.ts";
import { secretValueIdsOf } from "../../model/access/secret.ts";
import { TASK_HISTORY_LIMIT, type Task } from "../../model/records.ts";
import { namedConfigsOf } from "../../model/services/named-config.ts";
import { sentPartsOf } from "../../model/volumes/sent-files.ts";
import type { State, World } from "../../model/world.ts";
import type { EvaluatedTask } from "../view/service-snapshot.ts";
import type { PlanBuilder } from "./plan-builder.ts";

/**
 * Removes the oldest ended tasks of one slot (replica number) until `historyLimit` remain. Also removes tasks whose
 * containers block the deletion of volume data.
 */
export function pruneHistory(
  builder: PlanBuilder,
  endedTasks: readonly EvaluatedTask[],
  historyLimit: number = TASK_HISTORY_LIMIT,
): void {
  const oldestFirst = endedTasks.toSorted(
    ({ record: a }, { record: b }) => (a.endedAtMs ?? 0) - (b.endedAtMs ?? 0) || (a.id < b.id ? -1 : 1),
  );
  for (const [index, task] of oldestFirst.entries())
    if (index < endedTasks.length - historyLimit || builder.view.usesVolumePendingDeletion(task.record))
      pruneTask(builder, task);
}

/**
 * Removes an ended task with a `removeTask` step. Normally the task's agent removes the container first. `isImmediate`
 * deletes the record without waiting for the agent.
 */
export function pruneTask(builder: PlanBuilder, { record, isOnDeadNode }: EvaluatedTask): void {
  builder.steps.push({
    kind: "removeTask",
    taskId: record.id,
    isImmediate: record.nodeId === undefined || isOnDeadNode,
  });
}

/** Removes ended tasks that no agent will ever report as removed, because their node was removed or is dead. */
export function pruneOrphans(builder: PlanBuilder, tasks: readonly EvaluatedTask[]): void {
  for (const { record, isOnDeadNode } of tasks) {
    if (record.desired === "running" || record.nodeId === undefined) continue;
    const isNodeRemoved = builder.view.node(record.nodeId) === undefined;
    if (isNodeRemoved || (record.desired === "remove" && isOnDeadNode))
      builder.steps.push({ kind: "removeTask", taskId: record.id, isImmediate: true });
  }
}

/** Stops the tasks of a removed service, then deletes its records, except the versions that a rollback needs. */
export function planRemovedService(
  builder: PlanBuilder,
  state: State,
  serviceId: ServiceId,
  tasks: readonly EvaluatedTask[],
): void {
  for (const task of tasks) {
    builder.finishDeregistration(task);
    builder.setStopGeneration(task);
    if (task.isActive) builder.stopGracefully(task, "its service was removed");
    else if (task.hasEnded) pruneTask(builder, task);
  }
  pruneOrphans(builder, tasks);
  if (tasks.length > 0) return;
  const versions = [...state.serviceVersion.values()]
    .filter((version) => version.serviceId === serviceId && !builder.view.isKeptForRollback(version.id))
    .map((version) => version.id);
  const runs = [...state.run.values()].filter((run) => run.serviceId === serviceId).map((run) => run.id);
  if (versions.length > 0 || state.rollout.has(serviceId) || state.job.has(serviceId) || runs.length > 0)
    builder.steps.push({ kind: "removeServiceRecords", serviceId, versions, runs });
}

/** Deletes config contents that no stored version mounts, and that no volume and no named config needs. */
export function pruneConfigs(builder: PlanBuilder, state: State): void {
  if (state.configFile.size === 0) return;
  const mountedIds = usedConfigIds([...state.serviceVersion.values()].map((version) => version.spec.template));
  const initialVolumeFiles = [...state.volume.values()].flatMap(sentPartsOf);
  const neededIds = new Set([...initialVolumeFiles, ...namedConfigsOf(state).map(({ file }) => file)]);
  const ids = [...state.configFile.keys()].filter((id) => !mountedIds.has(id) && !neededIds.has(id)).sort();
  if (ids.length > 0) builder.steps.push({ kind: "removeConfigs", ids });
}

/** Deletes the encrypted values that no secret, no stored service version and no deployment has. */
export function pruneSecrets(builder: PlanBuilder, state: State): void {
  if (state.secretValue.size === 0) return;
  const usedIds = secretValueIdsOf([...state.serviceVersion.values()].map(({ spec }) => spec.template.container));
  const currentIds = new Set([...state.secret.values().map(({ value }) => value), ...keptFileIdsOf(state)]);
  const ids = [...state.secretValue.keys()].filter((id) => !usedIds.has(id) && !currentIds.has(id)).sort();
  if (ids.length > 0) builder.steps.push({ kind: "removeSecrets", ids });
}

/**
 * Plans two steps. `quarantineAddresses` quarantines the addresses of ended tasks, and records the first generation
 * (version) of the routes that omits these addresses. `freeAddresses` makes the addresses reusable once all nodes have
 * applied that generation.
 */
export function releaseAddresses(builder: PlanBuilder, world: World): void {
  const { state, routesGeneration } = world;
  if (routesGeneration === 0) return;
  // Tasks that this plan stops are still in the routes of the committed state.
  const generation = routesGeneration + 1;
  const releasedTasks: Task[] = [];
  for (const task of state.task.values())
    if (task.address !== undefined && task.isAddressReleased !== true && hasReleasedResources(state, task))
      releasedTasks.push(task);
  const quarantinedAddresses = [...state.quarantinedAddress.values()];
  const pendingAddresses = quarantinedAddresses
    .filter((address) => address.generation === undefined)
    .map(({ id }) => id);
  if (releasedTasks.length + pendingAddresses.length > 0)
    builder.steps.push({
      kind: "quarantineAddresses",
      taskIds: releasedTasks.map(({ id }) => id).sort(),
      deletedTaskAddresses: pendingAddresses.sort(),
      generation,
    });
  const appliedGeneration = oldestAppliedGeneration(world);
  const reusableAddresses = quarantinedAddresses
    .filter((address) => (address.generation ?? Infinity) <= appliedGeneration)
    .map(({ id }) => id);
  if (reusableAddresses.length > 0) builder.steps.push({ kind: "freeAddresses", addresses: reusableAddresses.sort() });
}

// Restarts serverless functions after an upgrade has installed a new function runtime. A task uses its node's runtime
// when it starts, so the restart waits until all nodes have the same runtime. The cluster record is updated in the same
// commit, so the restart happens exactly once, even if the coordinator is killed. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { isEdgeNode } from "../../facts/nodes/sites.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { isOutdated } from "../../model/features.ts";
import { isServerlessFunction } from "../../model/functions/function.ts";
import { putEntry } from "../../model/lists.ts";
import type { Service } from "../../model/records.ts";
import { desiredReplicas } from "../../model/scale.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandOutcome, standardEvent, unchanged } from "../base/command.ts";
import { addRestart } from "./services.ts";

/**
 * Records the nodes' function runtimes. Restarts the functions when all nodes have the same new runtime. The main site
 * and the edge nodes are considered separately, so that neither waits for the other.
 */
export function syncFunctionRuntime(state: State, nowMs: number): CommandOutcome<void> {
  const mainSiteOutcome = syncGroup(state, nowMs, false);
  return mainSiteOutcome.changes.length > 0 ? mainSiteOutcome : syncGroup(state, nowMs, true);
}

/** Ignores lost nodes (`lastSeenAtMs` is set). Restarts a service by incrementing its `forceUpdateCount` counter. */
function syncGroup(state: State, nowMs: number, isEdge: boolean): CommandOutcome<void> {
  const isInGroup = (id: string | undefined): boolean => isEdgeNode(state.node.get(id ?? "")) === isEdge;
  const liveNodes = [...state.nodeStatus.values()].filter(
    ({ id, lastSeenAtMs }) => state.node.has(id) && isInGroup(id) && lastSeenAtMs === undefined,
  );
  const runtimes = [...new Set(liveNodes.flatMap(({ functionRuntime = [] }) => functionRuntime))].toSorted();
  const group = isEdge ? "edge" : "main";
  const earlier = state.functionRuntimes.get(group)?.entry.runtimes;
  if (runtimes.length === 0 || deepEqual(runtimes, earlier)) return unchanged(undefined);
  const changeSet = new ChangeSet();
  changeSet.addChange(putEntry("functionRuntimes", { group, runtimes }));
  // An outdated agent would get no replacements for its tasks.
  if (runtimes.length > 1 || earlier === undefined || liveNodes.some(isOutdated)) return changeSet.finish(undefined);
  const changeReason = `the nodes have a new runtime for functions (${runtimes.join("")})`;
  const runningTasks = [...state.task.values()].filter(({ desired }) => desired === "running");
  const tasksByService = Map.groupBy(runningTasks, ({ serviceId }) => serviceId);
  for (const service of state.service.values()) {
    const isConcerned = tasksByService.get(service.id)?.some(({ nodeId }) => isInGroup(nodeId)) ?? !isEdge;
    if (!isConcerned || !isRunningFunction(state, service)) continue;
    // A restart would resume the update.
    if (state.rollout.get(service.id)?.state.endsWith("paused") !== true)
      addRestart(changeSet, service, changeReason, nowMs);
    else
      changeSet.addEvent(standardEvent("service.not_restarted", service, `${changeReason}, but its update is paused`));
  }
  return changeSet.finish(undefined);
}

/**
 * True if the service is a function that must be restarted. A job needs no restart, and neither does a function that is
 * scaled to zero: their next task gets the new runtime.
 */
function isRunningFunction(state: State, service: Service): boolean {
  const { container } = currentVersion(state, service).spec.template;
  return isServerlessFunction(container) && !isJobMode(service.mode) && desiredReplicas(service) !== 0;
}

// Merges an agent's report about its node into the node's stored status. The merge keeps the fields that
// the coordinator sets: the times at which the node was lost and recovered. Pure.

import type { NodeId } from "../base/ids.ts";
import { mapConditions, type NodeConditions } from "../model/nodes/node-conditions.ts";
import type { NodeStatus } from "../model/records.ts";
import type { Welcome } from "../protocol/frames.ts";

type NodeReport = Welcome["node"];

/**
 * Returns the new status. A stored field is dropped if the report omits it. An omitted field means that the problem it
 * described is resolved, or that the node now runs an older agent.
 */
export function mergeNodeReport(
  id: NodeId,
  stored: NodeStatus | undefined,
  reported: NodeReport,
  nowMs: number,
): NodeStatus {
  const { conditions: _, uncheckedConditions: __, ...reportedFields } = reported;
  const conditions = mergeConditions(stored?.conditions ?? {}, reported, nowMs);
  const lastSeenAtMs = stored?.lastSeenAtMs;
  const hasRecovered = Object.keys(stored?.conditions ?? {}).some((name) => !(name in conditions));
  const recoveredAtMs = hasRecovered ? nowMs : stored?.recoveredAtMs;
  return {
    lostAtMs: stored?.lostAtMs ?? [],
    ...reportedFields,
    ...(reported.engineVersion === "" && stored !== undefined ? engineFieldsOf(stored) : {}),
    id,
    ...(Object.keys(conditions).length === 0 ? {} : { conditions }),
    ...(lastSeenAtMs === undefined ? {} : { lastSeenAtMs }),
    ...(recoveredAtMs === undefined ? {} : { recoveredAtMs }),
  };
}

/**
 * Returns the fields that come from the container engine. An agent that starts while its engine is down cannot report
 * these fields. If the labels were dropped, tasks with constraints on those labels would be moved.
 */
function engineFieldsOf({ engineVersion, engineLabels, platform, kernel, resources }: NodeStatus): Partial<NodeStatus> {
  return { engineVersion, engineLabels, platform, kernel, resources };
}

/**
 * Merges the node's current problems (conditions). Each keeps its start time, even across agent restarts. A stored
 * condition is kept if the agent has not checked it yet. The `mesh` condition is always kept, because the coordinator
 * sets it, not the agent.
 */
function mergeConditions(stored: NodeConditions, reported: NodeReport, nowMs: number): NodeConditions {
  const keptConditions = Object.entries(stored).filter(
    ([name]) => name === "mesh" || reported.uncheckedConditions?.some((uncheckedName) => uncheckedName === name),
  );
  return mapConditions(
    { ...Object.fromEntries(keptConditions), ...reported.conditions },
    ({ reason, isReadOnly }, name) => ({
      reason,
      ...(isReadOnly === undefined ? {} : { isReadOnly }),
      sinceMs: stored[name]?.sinceMs ?? nowMs,
    }),
  );
}

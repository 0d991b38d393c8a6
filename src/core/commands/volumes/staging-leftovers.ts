// Records leftovers: staging volumes (temporary volumes that receive copied data) that could not be deleted yet.
// `davit volume ls` lists them. Pure.

import { deepEqual } from "../../base/canonical.ts";
import type { NodeId } from "../../base/ids.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import type { StagingLeftover } from "../../model/volumes/staging-volume.ts";
import type { State } from "../../model/world.ts";
import { type CommandOutcome, outcomeOf, unchanged } from "../base/command.ts";

export function stagingLeftoversOnNode(state: State, nodeId: NodeId): readonly StagingLeftover[] {
  return clusterOf(state).stagingLeftovers?.filter((leftover) => leftover.nodeId === nodeId) ?? [];
}

/** Replaces the leftovers of a node, and drops those of removed nodes. */
export function recordStagingLeftovers(
  state: State,
  nodeId: NodeId,
  leftovers: readonly StagingLeftover[],
): CommandOutcome<void> {
  if (deepEqual(leftovers, stagingLeftoversOnNode(state, nodeId))) return unchanged(undefined);
  const { stagingLeftovers = [], ...cluster } = clusterOf(state);
  const others = stagingLeftovers.filter((other) => other.nodeId !== nodeId && state.node.has(other.nodeId));
  const all = [...others, ...leftovers];
  const record = all.length === 0 ? cluster : { ...cluster, stagingLeftovers: all };
  return outcomeOf(undefined, [putCluster(record)]);
}

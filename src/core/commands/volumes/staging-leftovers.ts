// Records leftovers: staging volumes (temporary volumes that receive copied data) that could not be deleted yet.
// `davit volume ls` lists them. Pure.

import { deepEqual } from "../../base/canonical.ts";
import type { NodeId } from "../../base/ids.ts";
import { listOf, replaceList } from "../../model/lists.ts";
import type { StagingLeftover } from "../../model/volumes/staging-volume.ts";
import type { State } from "../../model/world.ts";
import { type CommandOutcome, outcomeOf, unchanged } from "../base/command.ts";

export function stagingLeftoversOnNode(state: State, nodeId: NodeId): readonly StagingLeftover[] {
  return listOf(state, "stagingLeftover").filter((leftover) => leftover.nodeId === nodeId);
}

/** Replaces the leftovers of a node, and drops those of removed nodes. */
export function recordStagingLeftovers(
  state: State,
  nodeId: NodeId,
  leftovers: readonly StagingLeftover[],
): CommandOutcome<void> {
  if (deepEqual(leftovers, stagingLeftoversOnNode(state, nodeId))) return unchanged(undefined);
  const others = listOf(state, "stagingLeftover").filter(
    (other) => other.nodeId !== nodeId && state.node.has(other.nodeId),
  );
  return outcomeOf(undefined, replaceList(state, "stagingLeftover", [...others, ...leftovers]));
}

// Chooses the node on which a volume starts empty after the user has abandoned its data with `davit volume forget`.
// The choice is needed only if every node that can run the volume's services has an old (outdated) copy of the volume.
// No task is placed on a node with an old copy, so an empty volume must first replace that copy. Pure.

import type { NodeId } from "../../base/ids.ts";
import { copyOn, isWithoutCurrentCopy, pinOf } from "../../facts/volumes/copies.ts";
import { hasOtherDataOn } from "../../facts/volumes/volume-replicas.ts";
import { isMountedByGlobalService, mountedTogether } from "../../facts/volumes/volume-users.ts";
import type { Volume } from "../../model/records.ts";
import type { World } from "../../model/world.ts";
import { targetNodeProblem } from "../../place/volume-move.ts";

/** The node, and the volumes whose old copies on that node must be replaced by empty volumes. */
export type EmptyStart = { readonly nodeId: NodeId; readonly volumesWithOldCopy: readonly Volume[] };

/**
 * Returns undefined if the services can start without replacing an old copy. Also returns undefined if they cannot
 * start anyway, because another of their volumes still has its data on a lost node.
 */
export function planEmptyStart(world: World, nowMs: number, volume: Volume): EmptyStart | undefined {
  const { state } = world;
  const volumesWithoutData = mountedTogether(state, volume)
    .filter((id) => isWithoutCurrentCopy(state, id))
    .flatMap((id) => state.volume.get(id) ?? []);
  if (volumesWithoutData.length === 0 || isMountedByGlobalService(state, volume)) return undefined;
  const ids = volumesWithoutData.map(({ id }) => id);
  const candidates = [...state.node.values()]
    .filter(
      ({ id }) =>
        !hasOtherDataOn(state, volumesWithoutData, id) && targetNodeProblem(world, nowMs, ids, id) === undefined,
    )
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ id: nodeId }) => ({
      nodeId,
      volumesWithOldCopy: volumesWithoutData.filter(({ id }) => copyOn(pinOf(state, id), nodeId, "inactive")),
    }));
  return candidates.some(({ volumesWithOldCopy }) => volumesWithOldCopy.length === 0) ? undefined : candidates[0];
}

// Chooses the node that the advice to restore a volume names, so that the command works when it is pasted. Pure.

import { volumeGroupOf } from "./volume-groups.ts";
import { dataNodesOf } from "../facts/copies.ts";
import type { World } from "../model/world.ts";
import { bestNodeFor } from "../place/volume-move.ts";

/** Returns undefined if the volume's own node answers, if it has no backups, or if its services fit nowhere else. */
export function nodeForRestore(world: World, nowMs: number, volumeId: string): string | undefined {
  const { state, presence } = world;
  const volume = state.volume.get(volumeId);
  const [from] = dataNodesOf(state.volumePin.get(volumeId));
  if (volume === undefined || from === undefined || presence.get(from) === "ready") return undefined;
  if (volume.backup === undefined && !state.volumeBackup.has(volumeId)) return undefined;
  const volumeIds = volumeGroupOf(state, volume, from).map(({ id }) => id);
  const placement = bestNodeFor(world, nowMs, volumeIds, from);
  return "nodeId" in placement ? state.node.get(placement.nodeId)?.name : undefined;
}

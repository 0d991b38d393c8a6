// Chooses the volumes and the node that the advice for lost data names, so that the command works when it is pasted.
// Pure.

import { nodesWithBackupsOf, volumeProtectionOf } from "../backups/protection/protection.ts";
import { byName } from "../base/compare.ts";
import type { NodeId } from "../base/ids.ts";
import { mainSiteNodes } from "../facts/nodes/sites.ts";
import { volumeBlockReason } from "../facts/volumes/blocked-volumes.ts";
import { dataNodesOf } from "../facts/volumes/copies.ts";
import { isConfiguration } from "../facts/volumes/sent-files.ts";
import type { Volume } from "../model/records.ts";
import type { World } from "../model/world.ts";
import { bestNodeFor } from "../place/volume-move.ts";
import { volumeGroupOf } from "./volume-groups.ts";

type RestoreTarget = {
  readonly restoreNode?: string | undefined;
  /** Set if the services can run on no other node now, not even on `restoreNode`. */
  readonly isUnsuitable?: boolean;
};

/** `volumes` must all leave their node before their services start. Configuration follows by itself, and is left out. */
export type Recovery = RestoreTarget & { readonly volumes: readonly Volume[] };

/** Returns undefined if the volume's own node works. */
export function planRecovery(world: World, nowMs: number, volumeId: string): Recovery | undefined {
  const { state } = world;
  const volume = state.volume.get(volumeId);
  const [from] = dataNodesOf(state.volumePin.get(volumeId));
  if (volume === undefined || from === undefined || isWorking(world, from)) return undefined;
  const group = volumeGroupOf(state, volume, from);
  const volumes = group.filter((one) => !isConfiguration(state, one) && volumeBlockReason(state, one) === undefined);
  const mayHaveBackups = group.some(
    (one) => (one.backup ?? state.volumeBackup.get(one.id) ?? volumeProtectionOf(state, one).last) !== undefined,
  );
  return { volumes, ...(mayHaveBackups && restoreTargetOf(world, nowMs, group, from)) };
}

function isWorking({ state, presence }: World, id: NodeId): boolean {
  return presence.get(id) === "ready" && state.node.get(id)?.confirmedDeadAtMs === undefined;
}

/** Prefers a node without the backups, because the next loss would otherwise take both. */
function restoreTargetOf(world: World, nowMs: number, group: readonly Volume[], from: NodeId): RestoreTarget {
  const { state } = world;
  const ids = group.map(({ id }) => id);
  const holders = nodesWithBackupsOf(state, group);
  const apart = bestNodeFor(world, nowMs, ids, from, (id) => (holders.has(id) ? "it has the backups" : undefined));
  const placement = "nodeId" in apart ? apart : bestNodeFor(world, nowMs, ids, from);
  if ("nodeId" in placement) return { restoreNode: state.node.get(placement.nodeId)?.name };
  const working = mainSiteNodes(state)
    .filter(({ id, availability }) => availability === "active" && isWorking(world, id))
    .sort(byName);
  return { restoreNode: (working.find(({ id }) => !holders.has(id)) ?? working[0])?.name, isUnsuitable: true };
}

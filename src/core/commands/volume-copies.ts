// Plans volume replicas on a second node (`x-davit.copies: 2`): which volumes get one, on which node, and which sync
// stage is next. `VolumeReplicaController` copies the data, and `promoteVolumeReplica` handles failover. Pure.

import { copyOf, homeOf, oldCopiesOf } from "../facts/volume-copies.ts";
import { transferOf } from "../facts/volume-transfers.ts";
import { isSame } from "../model/canonical.ts";
import type { NodeId } from "../model/ids.ts";
import type { Change, Volume } from "../model/records.ts";
import { DEFAULT_COPY_EVERY_MS, type VolumeCopy } from "../model/volume-copy.ts";
import type { State, World } from "../model/world.ts";
import { bestNodeFor } from "../place/volume-move.ts";
import { type CommandOutcome, unchanged } from "./command.ts";
import { Draft } from "./draft.ts";
import { putPin } from "./node-data.ts";
import { FIRST_PROTOCOL_WITH_COMMANDS } from "./volume-deletions.ts";
import { together } from "./volume-transfers.ts";

/** Returns the changes that make the replica records match the volumes' settings. */
export function alignCopies(world: World, nowMs: number): readonly Change[] {
  const { state } = world;
  const changes: Change[] = [];
  const wanted = [...state.volume.values()].filter(({ copy, perReplica }) => copy !== undefined && perReplica !== true);
  for (const copy of state.volumeCopy.values())
    if (!wanted.some(({ id }) => copy.volumeIds.includes(id)))
      changes.push({ op: "delete", kind: "volumeCopy", id: copy.id });
  const seen = new Set<string>();
  for (const volume of wanted.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const { nodeIds = [], madeOn = [] } = state.volumePin.get(volume.id) ?? {};
    const [home] = nodeIds;
    // Leave the replica unchanged unless the volume has data on exactly one existing node.
    if (seen.has(volume.id) || nodeIds.length !== 1 || home === undefined || !madeOn.includes(home)) continue;
    if (!state.node.has(home)) continue;
    const volumes = together(state, volume, home);
    for (const { id } of volumes) seen.add(id);
    changes.push(...alignCopy(world, nowMs, volumes, home));
  }
  return changes;
}

function alignCopy(world: World, nowMs: number, volumes: readonly Volume[], home: NodeId): readonly Change[] {
  const { state } = world;
  const volumeIds = volumes.map(({ id }) => id);
  const [id] = volumeIds;
  const known = volumeIds.flatMap((one) => copyOf(state, one) ?? [])[0];
  const isThere = known !== undefined && known.nodeId !== home && state.node.has(known.nodeId);
  if (id === undefined || (isThere && isSame(known.volumeIds, volumeIds))) return [];
  // Never overwrite stale data, or data that is pending deletion.
  const isTaken = (nodeId: NodeId): boolean =>
    volumes.some(
      (volume) =>
        oldCopiesOf(state, volume).includes(nodeId) ||
        state.volumeDeletion.get(volume.name)?.copies.some((copy) => copy.nodeId === nodeId) === true,
    );
  const found = isThere ? known : bestNodeFor(world, nowMs, volumeIds, home, isTaken);
  const gone = known === undefined ? [] : [{ op: "delete", kind: "volumeCopy", id: known.id } as const];
  if (!("nodeId" in found)) return gone;
  return [...gone, { op: "put", kind: "volumeCopy", record: { id, volumeIds, nodeId: found.nodeId } }];
}

/** The next action for a replica. */
export type CopyStage =
  | { readonly kind: "wait" }
  /** New data is staged and must now replace the previous replica. */
  | { readonly kind: "place"; readonly atMs: number }
  | { readonly kind: "copy"; readonly from: NodeId };

export function copyStage({ state, presence }: World, copy: VolumeCopy, nowMs: number): CopyStage {
  const isAble = (id: NodeId): boolean =>
    presence.get(id) === "ready" && (state.nodeStatus.get(id)?.protocol ?? 1) >= FIRST_PROTOCOL_WITH_COMMANDS;
  if (!isAble(copy.nodeId)) return { kind: "wait" };
  if (copy.arrivedAtMs !== undefined) return { kind: "place", atMs: copy.arrivedAtMs };
  const from = homeOf(state, copy);
  if (from === undefined || !isAble(from) || copy.volumeIds.some((id) => transferOf(state, id) !== undefined))
    return { kind: "wait" };
  const everyMs = copy.volumeIds.flatMap((id) => {
    const wish = state.volume.get(id)?.copy;
    return wish === undefined ? [] : (wish.everyMs ?? DEFAULT_COPY_EVERY_MS);
  });
  const isDue = copy.doneAtMs === undefined || nowMs - copy.doneAtMs >= Math.min(...everyMs);
  return isDue ? { kind: "copy", from } : { kind: "wait" };
}

type Update = (state: State) => CommandOutcome<void>;

/** Updates the record, but only if it still refers to the same volumes on the same node. */
function updated(copy: VolumeCopy, change: (known: VolumeCopy, draft: Draft, state: State) => VolumeCopy): Update {
  return (state) => {
    const known = state.volumeCopy.get(copy.id);
    const isOther = known?.nodeId !== copy.nodeId || !isSame(known.volumeIds, copy.volumeIds);
    if (known === undefined || isOther) return unchanged(undefined);
    const draft = new Draft();
    const record = change(known, draft, state);
    if (isSame(record, known)) return unchanged(undefined);
    draft.change({ op: "put", kind: "volumeCopy", record });
    return draft.finish(undefined);
  };
}

/** Records that all changes up to `atMs` are staged on the replica's node. */
export function copyArrived(copy: VolumeCopy, atMs: number): Update {
  return updated(copy, (known) => ({ ...known, arrivedAtMs: atMs }));
}

/** Records that the staged data has replaced the previous replica. */
export function copyPlaced(copy: VolumeCopy, nowMs: number): Update {
  return updated(copy, ({ failure, arrivedAtMs, ...known }, draft, state) => {
    for (const id of known.volumeIds) {
      const pin = state.volumePin.get(id);
      const { old = [] } = pin ?? {};
      if (pin !== undefined && !old.includes(known.nodeId))
        draft.change(putPin({ ...pin, old: [...old, known.nodeId] }));
    }
    if (known.atMs === undefined || failure !== undefined) tell(state, draft, known, "volume.copied", "is complete");
    return { ...known, doneAtMs: nowMs, ...(arrivedAtMs === undefined ? {} : { atMs: arrivedAtMs }) };
  });
}

export function copyFailed(copy: VolumeCopy, failure: string): Update {
  return updated(copy, (known, draft, state) => {
    if (known.failure === undefined)
      tell(state, draft, known, "volume.copy_failed", `could not be renewed: ${failure}`);
    return { ...known, failure };
  });
}

function tell(state: State, draft: Draft, { volumeIds, nodeId }: VolumeCopy, type: string, what: string): void {
  const node = state.node.get(nodeId)?.name ?? "a removed node";
  for (const id of volumeIds) {
    const name = state.volume.get(id)?.name ?? id;
    draft.event({ type, subject: { kind: "volume", id, name }, message: `copy of volume ${name} on ${node} ${what}` });
  }
}

// Activates staged data: a node swaps newly copied data from a staging volume into the real volume. Also checks that
// the source of a copy has the current data, using the history file that each node keeps for its data. A `lineage`
// lists the generations (versions) that a volume's data has gone through. A replica is a standby copy of a volume's
// data on another node. A `volumePin` records which nodes have a volume's data, and `store` runs volume operations on a
// node.

import { DavitError, kindOf } from "#core/base/errors.ts";
import { replacedDataName } from "#core/commands/volumes/replaced-data.ts";
import { checkNotBlocked, hadGenerationOn, hadHistoryOn } from "#core/facts/volumes/blocked-volumes.ts";
import { copyOn, holdersOf, pinOf } from "#core/facts/volumes/copies.ts";
import { volumeReplicaOf } from "#core/facts/volumes/volume-replicas.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { type DataHistory, includesGeneration, nextLineage } from "#core/model/volumes/data-history.ts";
import { stagingName } from "#core/model/volumes/staging-volume.ts";
import type { VolumeReplica } from "#core/model/volumes/volume-replica.ts";
import type { UnfinishedMove, VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import type { State } from "#core/model/world.ts";
import { type ActivateRequest, type StagedContent } from "#core/protocol/volume-store-calls.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";

export type ActivationClient = Pick<VolumeStoreClient, "assignRole" | "swapInStagedData">;

/** Returns the history of the data that is to be copied. Rejects with `conflict` unless it is the current data. */
export async function checkedSourceHistory(
  store: ActivationClient,
  state: State,
  sourceNode: Node,
  volume: Volume,
): Promise<DataHistory> {
  const errorPrefix = `cannot copy ${volume.name} from ${sourceNode.name}`;
  checkNotBlocked(state, volume, errorPrefix);
  const pin = pinOf(state, volume.id);
  const { lineage } = pin;
  if (copyOn(pin, sourceNode.id, "current") === undefined)
    throw new DavitError("conflict", `${errorPrefix}: that node no longer holds the volume's current data`);
  const hadHistory = hadHistoryOn(state, volume, sourceNode.id);
  const assignment = {
    role: "primary",
    isCopied: true,
    ...(lineage && { lineage }),
    ...(hadHistory && { hadHistory }),
    ...(hadGenerationOn(pin, sourceNode.id) && { hadGeneration: true as const }),
  } as const;
  const history = await store.assignRole(sourceNode, { volume: volume.name, assignment });
  if (lineage === undefined || includesGeneration(history.lineage, lineage.generation)) return history;
  throw new DavitError("conflict", `${errorPrefix}: the data there is not the current data`);
}

/**
 * Activates the staged data of a move, an import or a restore. If this replaces existing data, the node keeps the old
 * data in a separate volume. Returns the names of those separate volumes, keyed by the ID of the original volume.
 */
export async function activateTransfer(
  store: ActivationClient,
  state: State,
  transfer: VolumeTransfer,
  nowMs: number,
): Promise<ReadonlyMap<string, string>> {
  const [from, to] = [state.node.get(transfer.from ?? ""), state.node.get(transfer.to)];
  const replacedDataVolumes = new Map<string, string>();
  if (to === undefined) return replacedDataVolumes;
  for (const volume of transfer.volumeIds.flatMap((id) => state.volume.get(id) ?? [])) {
    const content: StagedContent =
      from === undefined
        ? { kind: "new", lineage: nextLineage(transfer.id, state.volumePin.get(volume.id)?.lineage) }
        : { kind: "copy", source: await checkedSourceHistory(store, state, from, volume), copiedAtMs: nowMs };
    const staging = transfer.undoFromVolume ?? stagingName("incoming", volume.id);
    const { keptAs } = await store.swapInStagedData(to, {
      ...baseActivateRequest(state, volume, to, transfer.id),
      staging,
      content,
    });
    if (keptAs !== undefined) replacedDataVolumes.set(volume.id, keptAs);
  }
  return replacedDataVolumes;
}

/**
 * Saves the data that an unfinished move has copied to its target node in separate volumes ("replaced data"), and
 * returns their names. The inventory controller creates the records of these volumes later.
 */
export async function keepUnfinishedMove(
  store: ActivationClient,
  { id, staging = "incoming" }: UnfinishedMove,
  to: Node,
  volumes: readonly Volume[],
): Promise<readonly string[]> {
  const names: string[] = [];
  for (const volume of volumes) {
    // Add a suffix, because the move may already have saved an old copy on the target under the name without it.
    const name = `${replacedDataName(volume, id)}-unfinished`;
    try {
      await store.swapInStagedData(to, {
        volume: name,
        labels: dockerLabelsOf(volume),
        staging: stagingName(staging, volume.id),
        content: { kind: "unfinished", volume: volume.name },
        operationId: id,
        keepAs: `${name}-2`,
        existingData: "unknown",
      });
      names.push(name);
    } catch (error) {
      if (kindOf(error) !== "staged_data_missing") throw error;
    }
  }
  return names;
}

/**
 * Returns the names of the volumes whose existing data on the target node must be kept. Data must be kept unless it is
 * an earlier replica of the same source. The new replica must not share hard links with kept data. Otherwise, once the
 * replica becomes the live volume, tasks that write to it would also change the kept data.
 */
export async function volumesWithDataToKeep(
  store: Pick<VolumeStoreClient, "list">,
  { snapshotAtMs }: VolumeReplica,
  to: Node,
  sources: readonly DataHistory[],
): Promise<readonly string[]> {
  const inventory = await store.list(to);
  return sources.flatMap(({ volume, dataId }) => {
    const stored = inventory?.get(volume);
    if (stored === undefined) return [];
    const { history } = stored;
    const isEarlierReplica =
      history === undefined ? snapshotAtMs !== undefined : history.role === "replica" && history.dataId === dataId;
    return isEarlierReplica ? [] : [volume];
  });
}

/**
 * Activates the staged replica of a volume. The node may keep existing data in a separate volume. Recording that volume
 * is left to the inventory controller.
 */
export async function activateReplica(
  store: ActivationClient,
  state: State,
  { volume, to }: { readonly volume: Volume; readonly to: Node },
  content: Extract<StagedContent, { kind: "copy" }>,
): Promise<void> {
  await store.swapInStagedData(to, {
    ...baseActivateRequest(state, volume, to, Math.round(content.copiedAtMs).toString(36)),
    staging: stagingName("copying", volume.id),
    content,
    mayBeUnchanged: true,
  });
}

function baseActivateRequest(
  state: State,
  volume: Volume,
  to: Node,
  operationId: string,
): Omit<ActivateRequest, "staging" | "content"> {
  const replica = volumeReplicaOf(state, volume.id);
  const isReplica = replica?.nodeId === to.id && replica.snapshotAtMs !== undefined;
  const isRecordedInPin = holdersOf(pinOf(state, volume.id)).includes(to.id);
  return {
    volume: volume.name,
    labels: dockerLabelsOf(volume),
    operationId,
    keepAs: replacedDataName(volume, operationId),
    existingData: isReplica ? "replica" : isRecordedInPin ? "known" : "unknown",
  };
}

/** The label keeps `davit node rm --volumes` from deleting a user's own volume that davit has copied to the node. */
export function dockerLabelsOf({ labels, external }: Volume): Volume["labels"] {
  return external ? { ...labels, "davit.external": "true" } : labels;
}

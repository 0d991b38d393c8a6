// Creates records for two kinds of data that nodes report but the coordinator does not know. One is a volume that was
// created after the backup from which the coordinator was restored, or in an earlier cluster. The other is "replaced
// data": the old data that a node kept when a volume's data was replaced. A `history` is the file in which a node
// tracks the versions of a volume's data. Pure.

import { eventOf } from "../commands/base/command.ts";
import { recordReplacedData } from "../commands/volumes/replaced-data.ts";
import { clusterOf, nodeName } from "../facts/nodes/nodes.ts";
import { tracksDataHistory } from "../facts/volumes/blocked-volumes.ts";
import { holdersOf, nodesWith, pinOf } from "../facts/volumes/copies.ts";
import { isMountedByGlobalService } from "../facts/volumes/volume-users.ts";
import type { Node, Volume } from "../model/records.ts";
import { IMAGE_VOLUME_PREFIX } from "../model/services/mounts.ts";
import { parseRepository } from "../model/volumes/backup-repository.ts";
import { parseStagingName } from "../model/volumes/staging-volume.ts";
import { trialOfVolume } from "../model/volumes/verification.ts";
import { volumeByName } from "../model/world.ts";
import type { StoredVolume } from "../protocol/volume-store-calls.ts";
import { putPin } from "../volumes/copy-list.ts";
import { copiesOf, isMissingOnNode } from "../volumes/inventory.ts";
import { makeCurrent } from "../volumes/make-current.ts";
import { observe } from "../volumes/observe.ts";
import type { PinReconcileContext } from "./reconcile-pin.ts";
import { findReusedVolumes } from "./reused-volumes.ts";

/**
 * Matches the name of a per-replica volume, which belongs to one replica of a service. In `shop_data.2`, `shop_data` is
 * the declared volume (the template), and 2 is the replica's slot.
 */
const PER_REPLICA_NAME = /^(.+)\.([1-9]\d*)$/;

/** Replaced data is kept under a new name, but its history still names the original volume. */
function isReplacedData({ name, history }: StoredVolume): boolean {
  return history !== undefined && history.volume !== name;
}

/**
 * Creates the missing records for davit's volumes on these nodes. A volume counts as davit's if it has a history or
 * this cluster's label. The volumes have no stack (`isUnclaimed`) until a deployment declares them. A volume is skipped
 * if its data is mounted from somewhere else (`isMounted`), for example by a volume driver.
 */
export function recordUnknownVolumes(context: PinReconcileContext, nodes: readonly Node[]): readonly Volume[] {
  const { state, inventories, changeSet, nowMs, newId } = context;
  const volumesByName = new Map([...state.volume.values()].map((volume) => [volume.name, volume]));
  const create = (name: string, fields: Partial<Volume>): Volume => {
    const spec = { name, driver: "local", driverOpts: {}, labels: {}, external: false, ...fields };
    const volume: Volume = { ...spec, id: newId(), createdAtMs: nowMs, index: 1, isUnclaimed: true };
    changeSet.create("volume", volume);
    volumesByName.set(name, volume);
    return volume;
  };
  const created: Volume[] = [];
  for (const stored of nodes.flatMap(({ id }) => [...(inventories.get(id)?.values() ?? [])])) {
    const { name, history, labels, isMounted } = stored;
    const isOfDavit = history !== undefined || labels["davit.cluster"] === clusterOf(state).id;
    const needsNoRecord =
      volumesByName.has(name) || state.volumeDeletion.has(name) || parseStagingName(name) !== undefined;
    if (!isOfDavit || needsNoRecord || isMounted === true || isReplacedData(stored)) continue;
    // A volume that was created for an image's VOLUME instruction belongs to one task. If it had a record, it would
    // count as unused and could be pruned.
    if (name.startsWith(IMAGE_VOLUME_PREFIX)) continue;
    if (trialOfVolume(name) !== undefined) continue;
    const [, templateName, slot] = PER_REPLICA_NAME.exec(name) ?? [];
    const template =
      templateName === undefined
        ? undefined
        : (volumesByName.get(templateName) ?? create(templateName, { perReplica: true }));
    created.push(
      create(
        name,
        template?.perReplica === true ? { replica: { templateName: template.name, slot: Number(slot) } } : {},
      ),
    );
  }
  return created;
}

/**
 * Records the reports of these nodes in the pins, while a restored coordinator still waits for other nodes. If the
 * reported data is deleted during the wait, the pin shows that data is missing, so the service does not start with an
 * empty volume or an older copy. Which copy is the newest is still decided when the last node answers.
 */
export function recordEarlyAnswers(context: PinReconcileContext, nodes: readonly Node[]): void {
  const { state, inventories, changeSet } = context;
  // With a pin, another stack's data would pass for the recorded data when the last node answers.
  const reused = new Set(findReusedVolumes(state, inventories));
  const ownVolumes = [...state.volume.values()].filter((volume) => !reused.has(volume));
  for (const volume of [...ownVolumes, ...recordUnknownVolumes(context, nodes)]) {
    const { id, name } = volume;
    if (state.volumeDeletion.has(name) || !tracksDataHistory(volume)) continue;
    const copies = copiesOf(inventories, name).flatMap(({ nodeId, history }) =>
      history?.role === "primary" ? { nodeId, lineage: history.lineage } : [],
    );
    const [first] = copies;
    if (first === undefined || isMountedByGlobalService(state, volume)) continue;
    const stored = state.volumePin.get(id);
    const found = makeCurrent(pinOf(state, id), [first.nodeId], { kind: "found" });
    let pin = stored ?? observe(found, { kind: "generation", lineage: first.lineage });
    for (const copy of copies) pin = observe(pin, { kind: "unchecked", ...copy });
    if (pin !== stored) changeSet.addChange(putPin(pin));
  }
}

/**
 * Records the backups that these nodes have made, and that a restored coordinator does not know. They may be in another
 * repository, and a restore must not take an older backup for the newest.
 */
export function recordNewerBackups(
  { state, inventories, changeSet }: PinReconcileContext,
  nodes: readonly Node[],
): void {
  for (const { id, name } of nodes.length === 0 ? [] : state.volume.values()) {
    const record = state.volumeBackup.get(id) ?? { id };
    const known = record.newerBackup ?? record.lastBackup;
    const [newerBackup] = nodes
      .flatMap((node) => inventories.get(node.id)?.get(name)?.lastBackup ?? [])
      .filter(({ repository, atMs }) => parseRepository(repository) !== undefined && atMs > (known?.atMs ?? -Infinity))
      .sort((a, b) => b.atMs - a.atMs);
    if (newerBackup !== undefined && newerBackup.snapshot !== known?.snapshot)
      changeSet.addChange({ op: "put", kind: "volumeBackup", record: { ...record, newerBackup } });
  }
}

/** Records replaced data, so that users can list it, bring it back and prune it. */
export function recordReplacedVolumes({ state, inventories, changeSet, nowMs, newId }: PinReconcileContext): void {
  const volumesByName = new Map([...state.volume.values()].map((volume) => [volume.name, volume]));
  const recordedNames = new Set<string>();
  for (const [nodeId, inventory] of inventories) {
    // Skip the target node of a running transfer. When the transfer completes, it creates the record for the replaced
    // data itself.
    if ([...state.volumeTransfer.values()].some(({ to }) => to === nodeId)) continue;
    for (const stored of inventory?.values() ?? []) {
      const { name, history } = stored;
      const hasRecord = volumesByName.has(name) || recordedNames.has(name) || state.volumeDeletion.has(name);
      if (history === undefined || !isReplacedData(stored)) continue;
      const isKeptAfterDataLoss = history.keptBytes !== undefined;
      const record = volumesByName.get(name);
      // If the volume moved to the node of its second copy, the move created this record without the flag.
      if (isKeptAfterDataLoss && record?.originalName !== undefined && record.isKeptAfterDataLoss !== true)
        changeSet.replace("volume", record, { ...record, isKeptAfterDataLoss });
      if (hasRecord) continue;
      recordedNames.add(name);
      const original = volumesByName.get(history.volume) ?? { name: history.volume };
      const id = newId<"volume">();
      recordReplacedData(changeSet, original, { id, name, nodeId, atMs: nowMs, isKeptCopy: isKeptAfterDataLoss });
      if (!isKeptAfterDataLoss) continue;
      const message = `most of the data of volume ${original.name} was deleted or rewritten, its disk went back to an earlier state, or somebody changed the second copy by hand, so the second copy from before stays as old data in volume ${name} on ${nodeName(state, nodeId)}`;
      changeSet.addEvent(eventOf("volume.copy_kept", { id, name }, message));
    }
  }
}

/**
 * Marks the volumes of previews whose data was on a host before the preview. The missing label of the Docker volume
 * shows that only on the first node, because a move or a second copy creates a volume with this cluster's label.
 */
export function markDataFromBeforePreviews({ state, inventories, changeSet }: PinReconcileContext): void {
  for (const volume of state.volume.values()) {
    const { id, name, stack = "", expiresAtMs, predatesPreview, originalName, replica } = volume;
    const template = replica && volumeByName(state, replica.templateName);
    if ((expiresAtMs ?? template?.expiresAtMs) === undefined || predatesPreview === true || originalName !== undefined)
      continue;
    const earlier = copiesOf(inventories, name).find(
      ({ nodeId, labels }) =>
        holdersOf(pinOf(state, id)).includes(nodeId) && labels["davit.cluster"] !== clusterOf(state).id,
    );
    if (earlier === undefined) continue;
    changeSet.replace("volume", volume, { ...volume, predatesPreview: true });
    const message = `the Docker volume ${name} on ${nodeName(state, earlier.nodeId)} existed before the preview ${stack}, so the volume stays when the preview expires`;
    changeSet.addEvent(eventOf("volume.data_kept", { id, name }, message));
  }
}

/** Removes the records of replaced data that is gone: its node was removed, or a tool such as Docker deleted it. */
export function removeLostReplacedVolumes({ state, inventories, changeSet }: PinReconcileContext): void {
  for (const volume of state.volume.values()) {
    const { id, name, originalName } = volume;
    const [nodeId] = nodesWith(pinOf(state, id), "current");
    if (originalName === undefined || (nodeId !== undefined && !isMissingOnNode(inventories, nodeId, name))) continue;
    // A transfer that brings the data back removes the record itself.
    if ([...state.volumeTransfer.values()].some(({ to }) => to === nodeId)) continue;
    changeSet.remove("volume", volume);
    changeSet.addChange({ op: "delete", kind: "volumePin", id });
    const message = `volume ${name}, with old data of ${originalName}, is gone from ${nodeId === undefined ? "its node" : nodeName(state, nodeId)}`;
    changeSet.addEvent(eventOf("volume.removed", { id, name }, message));
  }
}

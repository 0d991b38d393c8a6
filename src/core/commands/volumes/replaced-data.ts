// Preserves the data that an import or a restore replaces. That data becomes a separate, unused volume on the same
// node, so the usual commands can list, export and delete it. Pure.

import { asId } from "../../model/ids.ts";
import type { Volume } from "../../model/records.ts";
import type { VolumeTransfer } from "../../model/volume-transfer.ts";
import type { ChangeSet } from "../change-set.ts";
import { putPin } from "./node-data.ts";

/**
 * Returns the name of the volume for the replaced data. The name is the same for every attempt of a transfer, so a
 * retry finds the data that an earlier attempt saved.
 */
export function replacedDataName(volume: Volume, transfer: VolumeTransfer): string {
  return `${volume.name}.replaced-${transfer.id.slice(0, 8)}`;
}

/**
 * Records the volume that holds the replaced data. `replacedIn` names the original volume, and `madeOn` records that
 * the data exists on the transfer's target node.
 */
export function recordReplacedData(changeSet: ChangeSet, volume: Volume, transfer: VolumeTransfer): void {
  const id = asId<"volume">(transfer.id);
  changeSet.create("volume", {
    id,
    name: replacedDataName(volume, transfer),
    ...(volume.stack === undefined ? {} : { stack: volume.stack }),
    driver: "local",
    driverOpts: {},
    labels: {},
    external: false,
    replacedIn: volume.name,
    createdAtMs: transfer.startedAtMs,
  });
  changeSet.change(putPin({ id, nodeIds: [transfer.to], madeOn: [transfer.to] }));
}

// Keeps the data that an import or a restore replaces. It becomes a volume of its own on the same node, which no service uses. So the usual
// commands list, export and delete it. Pure.

import { asId } from "../../model/ids.ts";
import type { Volume } from "../../model/records.ts";
import type { VolumeTransfer } from "../../model/volume-transfer.ts";
import type { ChangeSet } from "../change-set.ts";
import { putPin } from "./node-data.ts";

/** The same for each try of a transfer, so that a later try finds what an earlier one has kept. */
export function replacedDataName(volume: Volume, transfer: VolumeTransfer): string {
  return `${volume.name}.replaced-${transfer.id.slice(0, 8)}`;
}

/** Records the volume that holds the replaced data on the target node of the transfer. */
export function recordReplacedData(draft: ChangeSet, volume: Volume, transfer: VolumeTransfer): void {
  const id = asId<"volume">(transfer.id);
  draft.create("volume", {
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
  draft.change(putPin({ id, nodeIds: [transfer.to], madeOn: [transfer.to] }));
}

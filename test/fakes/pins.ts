// Lets tests describe a volume's copies by lists of nodes, which is shorter than one entry for each copy. The lists are
// those of schema 16, so these tests also pass through its migration.

import { withSetFields } from "#core/base/set-fields.ts";
import type { VolumePin } from "#core/model/volumes/volume-pin.ts";
import { parsePin, serializePin, type StoredPin } from "#migrations/0017_pins.ts";

export type PinLists = Omit<StoredPin, "madeOn" | "old" | "isRenewed" | "isForgotten"> &
  Pick<VolumePin, "hasReplacedData" | "wasResetToEmpty"> & {
    readonly createdOnNodeIds?: StoredPin["nodeIds"];
    readonly staleNodeIds?: StoredPin["nodeIds"];
  };

export function pinFrom({
  createdOnNodeIds,
  staleNodeIds,
  hasReplacedData,
  wasResetToEmpty,
  ...lists
}: PinLists): VolumePin {
  const renamed = {
    madeOn: createdOnNodeIds,
    old: staleNodeIds,
    isRenewed: hasReplacedData,
    isForgotten: wasResetToEmpty,
  };
  return parsePin(withSetFields<StoredPin>({ ...lists, ...renamed }));
}

export function listsOf(pin: VolumePin): PinLists;
export function listsOf(pin: VolumePin | undefined): PinLists | undefined;
export function listsOf(pin: VolumePin | undefined): PinLists | undefined {
  if (pin === undefined) return undefined;
  const { madeOn, old, isRenewed, isForgotten, ...lists } = serializePin(pin);
  const renamed = {
    createdOnNodeIds: madeOn,
    staleNodeIds: old,
    hasReplacedData: isRenewed,
    wasResetToEmpty: isForgotten,
  };
  return withSetFields<PinLists>({ ...lists, ...renamed });
}

export function allLists(pins: ReadonlyMap<string, VolumePin>): readonly PinLists[] {
  return [...pins.values()].map((pin) => listsOf(pin));
}

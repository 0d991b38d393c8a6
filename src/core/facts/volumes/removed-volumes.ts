// Finds what is left of removed volumes: their kept data, and the versions that mount them. The tasks of such a version
// would get an empty volume, or whichever Docker volume has that name on their node, without a record of it. Pure.

import type { NodeId } from "../../base/ids.ts";
import type { ServiceVersion, Volume } from "../../model/records.ts";
import type { VolumeSpec } from "../../model/services/service-spec.ts";
import type { RemovedVolumeWithData } from "../../model/volumes/volume-pin.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { holdersOf, nodesWith, pinOf } from "./copies.ts";

/** Returns the name of a volume that the version mounts, and that has been removed. */
export function removedVolumeOf({ volume }: State, version: ServiceVersion | undefined): string | undefined {
  return (version?.spec.template.container.mounts ?? [])
    .flatMap((mount) => (mount.kind === "volume" ? mount.volume : []))
    .find((name) => !volume.values().some((other) => other.name === name));
}

/** Returns the record of the data that a removed volume of this name has left on nodes. */
export function keptDataOf(state: State, name: string): RemovedVolumeWithData | undefined {
  return state.removedVolume.get(name)?.entry;
}

/**
 * For a volume that has never had data: returns the nodes with data under its name, one of which its first task must
 * get. That is the newest data of a removed volume, or else a foreign volume.
 */
export function earlierDataNodesOf(state: State, { id, name }: Volume): readonly NodeId[] {
  const pin = pinOf(state, id);
  if (holdersOf(pin).length > 0 || (pin.lineage ?? pin.hasReplacedData ?? pin.wasResetToEmpty) !== undefined) return [];
  const nodeIds = keptDataOf(state, name)?.nodeIds.slice(0, 1) ?? nodesWith(pin, "foreign");
  return nodeIds.filter((nodeId) => state.node.has(nodeId));
}

export function volumeExists(state: State, name: string): boolean {
  return volumeByName(state, name) !== undefined;
}

/** Whether the volume has a non-local driver or driver options, for example to mount a host folder or a file server. */
export function hasDriverSettings({ driver, driverOpts }: Pick<VolumeSpec, "driver" | "driverOpts">): boolean {
  return driver !== "local" || Object.keys(driverOpts).length > 0;
}

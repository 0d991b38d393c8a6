// Tells whether a service can still return to an earlier version. Its tasks would get an empty volume in place of a
// removed one, or whichever Docker volume has that name on their node, and davit would have no record of it. Pure.

import type { ServiceVersion } from "../model/records.ts";
import type { State } from "../model/world.ts";

/** Returns the name of a volume that the version mounts, and that has been removed. */
export function removedVolumeOf({ volume }: State, version: ServiceVersion | undefined): string | undefined {
  return (version?.spec.template.container.mounts ?? [])
    .flatMap((mount) => (mount.kind === "volume" ? mount.volume : []))
    .find((name) => !volume.values().some((other) => other.name === name));
}

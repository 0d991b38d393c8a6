// Finds the services that mount a volume. Pure.

import type { Service, Volume } from "../model/records.ts";
import { declaredName } from "../facts/replica-volumes.ts";
import type { State } from "../model/world.ts";
import { specOf } from "./versions.ts";

/** Whether the current version of a service mounts a volume. */
export function mounts(state: State, service: Service, volume: Volume): boolean {
  return specOf(state, service).template.container.mounts.some(
    (mount) => mount.kind === "volume" && mount.volume === declaredName(volume),
  );
}

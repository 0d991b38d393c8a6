// Warns if a deployment replaces the volume that a service mounts at a path, because the service then starts without
// its data. Pure.

import type { StackSpec } from "../../model/service-spec.ts";
import type { State } from "../../model/world.ts";
import { specOf } from "../versions.ts";

/** Leaves out the volumes that the stack no longer declares, because their removal has a warning of its own. */
export function swappedVolumeWarnings(state: State, { services, volumes }: StackSpec): readonly string[] {
  return services.flatMap(({ name, template: { container } }) => {
    const service = [...state.service.values()].find((candidate) => candidate.name === name);
    return (service === undefined ? [] : specOf(state, service).template.container.mounts).flatMap((before) => {
      const after = container.mounts.find(({ target }) => target === before.target);
      if (before.kind !== "volume" || after?.kind !== "volume" || after.volume === before.volume) return [];
      if (!volumes.some((volume) => volume.name === before.volume)) return [];
      return `${name} gets the volume ${after.volume} instead of ${before.volume} at ${before.target}. Its data so far stays in ${before.volume}, and is not copied`;
    });
  });
}

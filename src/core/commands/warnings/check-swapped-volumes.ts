// Warns if a deployment replaces or removes the volume that a service mounts at a path, because the service then starts
// without its data. Pure.

import { specOf } from "../../facts/services/current-version.ts";
import { hiddenPathWarnings, unmountedPathWarning } from "../../facts/volumes/changed-volumes.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";

/** Leaves out a volume that is removed from the stack together with its mount, because that has a warning of its own. */
export function swappedVolumeWarnings(state: State, { services, volumes }: StackSpec): readonly string[] {
  return services.flatMap(({ name, template: { container } }) => {
    const service = [...state.service.values()].find((candidate) => candidate.name === name);
    const earlierMounts = service === undefined ? [] : specOf(state, service).template.container.mounts;
    return earlierMounts.flatMap((before) => {
      const after = container.mounts.find(({ target }) => target === before.target);
      if (before.kind !== "volume") return [];
      if (after === undefined && !volumes.some((volume) => volume.name === before.volume)) return [];
      if (after?.kind !== "volume") return unmountedPathWarning(name, before, container.mounts) ?? [];
      if (after.volume === before.volume) return hiddenPathWarnings(name, before, earlierMounts, container.mounts);
      return `${name} gets the volume ${after.volume} instead of ${before.volume} at ${before.target}. Its data so far stays in ${before.volume}, and is not copied`;
    });
  });
}

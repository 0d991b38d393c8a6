// Finds the config files that a service's tasks need. Pure.

import type { VolumeAssignment } from "../../model/assignments.ts";
import type { ContainerSpec } from "../../model/services/service-spec.ts";

/** Returns the IDs of the configs that these tasks mount, or that initialise their new volumes. */
export function usedConfigIds(
  tasks: Iterable<{
    readonly container: Pick<ContainerSpec, "mounts">;
    readonly volumes?: readonly Pick<VolumeAssignment, "parts">[];
  }>,
): ReadonlySet<string> {
  const ids = new Set<string>();
  for (const { container, volumes = [] } of tasks) {
    for (const mount of container.mounts) {
      if (mount.kind === "config") ids.add(mount.config);
      else if (mount.kind === "folder") for (const part of mount.parts) ids.add(part);
    }
    for (const { parts = [] } of volumes) for (const part of parts) ids.add(part);
  }
  return ids;
}

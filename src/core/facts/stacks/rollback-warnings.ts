// Tells what a rollback does not bring back, because it is no part of a service's version. Pure.

import type { ServiceSpec } from "../../model/services/service-spec.ts";
import { changedVolumeWarnings } from "../volumes/changed-volumes.ts";

/**
 * A label with this prefix names a setting that a function's update has dropped and that no rollback restores, such as
 * "backups". Its value has the flags that set it.
 */
export const DROPPED_LABEL_PREFIX = "davit-function-dropped-";

/** `current` has the present number of replicas, and `target` the one with which its version was deployed. */
export function rollbackWarnings(current: ServiceSpec, target: ServiceSpec): readonly string[] {
  const dropped = Object.entries(current.labels)
    .filter(([label, flags]) => label.startsWith(DROPPED_LABEL_PREFIX) && target.labels[label] !== flags)
    .map(
      ([label, flags]) =>
        `${current.name} does not get back its ${label.slice(DROPPED_LABEL_PREFIX.length)}, which the update dropped. Deploy it with ${flags} and its other flags`,
    );
  return [...changedVolumeWarnings(current, target), ...dropped, ...zeroReplicaWarnings(current, target)];
}

function zeroReplicaWarnings({ name, mode }: ServiceSpec, { mode: earlier }: ServiceSpec): readonly string[] {
  if (mode.kind !== "replicated" || earlier.kind !== "replicated" || mode.replicas > 0 || earlier.replicas === 0)
    return [];
  return [
    `${name} stays stopped, because a rollback keeps its 0 replicas. To start it, run \`davit service scale ${name}=${earlier.replicas}\``,
  ];
}

// Warns if several tasks of one service write to the same volume. Some programs support that, but most databases would
// lose data. Pure.

import { mostTasksOf } from "../../facts/volumes/shared-data.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";

/** Returns the warning, or undefined if at most one task at a time writes to each volume. */
export function sharedVolumeWarning(spec: ServiceSpec, configurationNames: readonly string[] = []): string | undefined {
  const { name, template } = spec;
  const taskCount = mostTasksOf(spec);
  if (taskCount < 2) return undefined;
  const writableVolumes = template.container.mounts.flatMap((mount) =>
    mount.kind === "volume" &&
    !mount.readOnly &&
    mount.perReplica !== true &&
    !configurationNames.includes(mount.volume)
      ? [mount.volume]
      : [],
  );
  if (writableVolumes.length === 0) return undefined;
  const volumes = [...new Set(writableVolumes)].join(", ");
  return `${name}: ${taskCount} tasks share volume ${volumes}, which can damage a database: set 'replicas: 1' unless the program supports shared files`;
}

// Warns if several tasks of one service write to the same volume. Some programs support that, but most databases would
// lose data. Pure.

import type { ServiceMode, ServiceSpec } from "../../model/services/service-spec.ts";

/** Returns the warning, or undefined if at most one task at a time writes to each volume. */
export function sharedVolumeWarning(
  { name, mode, template, autoscale }: ServiceSpec,
  configurationNames: readonly string[] = [],
): string | undefined {
  const taskCount = autoscale?.max ?? concurrentTaskCount(mode);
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

/** A global service counts as one task, because it has a separate volume on each node. */
function concurrentTaskCount(mode: ServiceMode): number {
  if (mode.kind === "replicated") return mode.replicas;
  return mode.kind === "replicated-job" ? Math.min(mode.concurrency, mode.completions) : 1;
}

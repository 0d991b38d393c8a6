// Compares an existing Docker volume with the specification. If a volume's name already exists, Docker ignores the
// requested driver and options. Without this check, a task would get the storage of the existing volume. Has no side
// effects.

import type { VolumeAssignment } from "#core/model/assignments.ts";
import type { VolumeDriver } from "#ports/container-engine.ts";

/**
 * Describes the difference with a phrase such as "has the driver nfs instead of local". Returns undefined if a task may
 * mount the volume. The phrase omits option values, because they can contain passwords.
 */
export function describeVolumeMismatch(wanted: VolumeAssignment, found: VolumeDriver): string | undefined {
  if (wanted.checksDriver !== true || wanted.external) return undefined;
  if (withoutDefaultTag(found.driver) !== withoutDefaultTag(wanted.driver))
    return `has the driver ${found.driver} instead of ${wanted.driver}`;
  const different = Object.keys(found.options).filter((name) => found.options[name] !== wanted.driverOpts[name]);
  if (different.length > 0) return `has other driver_opts than the Compose file (${different.toSorted().join(", ")})`;
  // Other options may be absent: a plugin reports them only on the node that created the volume, and a volume that
  // davit has copied from another node has no options.
  const lacksDevice = wanted.driver === "local" && "device" in wanted.driverOpts && !("device" in found.options);
  return lacksDevice ? "lacks the driver_opts of the Compose file" : undefined;
}

/** Docker adds this tag to the name of a plugin. */
function withoutDefaultTag(driver: string): string {
  return driver.replace(/:latest$/, "");
}

// Compares an existing Docker volume with the specification. Docker ignores the driver and the options of a request if
// the name exists, so a task would get whatever an earlier volume of that name has mounted. Has no side effects.

import type { VolumeAssignment } from "../../../src/core/model/assignments.ts";
import type { VolumeDriver } from "../../../src/ports/container-engine.ts";

/**
 * Returns a phrase that follows the volume's name, or undefined if a task may mount the volume. The phrase omits
 * option values, because they can contain passwords.
 */
export function describeVolumeMismatch(wanted: VolumeAssignment, found: VolumeDriver): string | undefined {
  if (wanted.checksDriver !== true || wanted.external) return undefined;
  if (withoutDefaultTag(found.driver) !== withoutDefaultTag(wanted.driver))
    return `has the driver ${found.driver} instead of ${wanted.driver}`;
  const different = Object.keys(found.options).filter((name) => found.options[name] !== wanted.driverOpts[name]);
  if (different.length > 0) return `has other driver_opts than the Compose file (${different.toSorted().join(", ")})`;
  // Other options may be absent: a plugin reports them only on the node that created the volume, and a copy has none.
  const lacksDevice = wanted.driver === "local" && "device" in wanted.driverOpts && !("device" in found.options);
  return lacksDevice ? "lacks the driver_opts of the Compose file" : undefined;
}

/** Docker adds this tag to the name of a plugin. */
function withoutDefaultTag(driver: string): string {
  return driver.replace(/:latest$/, "");
}

// Checks volumes that both a global service and another service mount. A global service creates the volume on every
// node, and the other service may then start on any of them, with other data. Pure.

import { DavitError } from "../../model/errors.ts";
import { isPinnedVolume, type ServiceSpec, type VolumeSpec } from "../../model/service-spec.ts";
import type { State } from "../../model/world.ts";
import { isMountedGlobally } from "../volumes/volume-users.ts";

/**
 * Throws `conflict` if `spec` is the first global service to mount a volume in which another service has data. Returns
 * warnings for the other shared volumes. `services` are all services as they will be after the deployment.
 */
export function checkGlobalVolumes(
  state: State,
  spec: ServiceSpec,
  services: readonly ServiceSpec[],
  declaredVolumes: readonly VolumeSpec[],
): readonly string[] {
  return volumeNamesOf(spec).flatMap((name) => {
    const other = services.find((service) => isGlobal(service) !== isGlobal(spec) && mounts(service, name));
    if (other === undefined) return [];
    const volume = [...state.volume.values()].find((candidate) => candidate.name === name);
    const settings = volume ?? declaredVolumes.find((candidate) => candidate.name === name);
    if (settings === undefined || !isPinnedVolume(settings) || "device" in settings.driverOpts) return [];
    const [global, tied] = isGlobal(spec) ? [spec, other] : [other, spec];
    const [nodeId, ...otherNodeIds] = state.volumePin.get(volume?.id ?? "")?.nodeIds ?? [];
    const remedy = `make ${global.name} a replicated service, which runs where the data is, or give it a volume of its own`;
    if (volume !== undefined && nodeId !== undefined && otherNodeIds.length === 0 && !isMountedGlobally(state, volume))
      throw new DavitError(
        "conflict",
        `cannot deploy ${spec.name}: the global service ${global.name} would create an empty volume ${name} on every node, and ${tied.name} could start with one of them instead of its data`,
        { hint: remedy },
      );
    // If both services are in one stack, only one of them warns.
    if (spec === tied && global.stack === tied.stack) return [];
    return `volume ${name} has separate data on each node, because the global service ${global.name} mounts it. So ${tied.name} gets other data when it changes to another node. To avoid that, ${remedy}`;
  });
}

function isGlobal({ mode }: ServiceSpec): boolean {
  return mode.kind.startsWith("global");
}

function volumeNamesOf({ template }: ServiceSpec): readonly string[] {
  return [...new Set(template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])))];
}

function mounts(spec: ServiceSpec, volume: string): boolean {
  return volumeNamesOf(spec).includes(volume);
}

// Warns of volumes that both a global service and another service have mounted. The global service has a separate volume on
// each node, so it sees the other service's data on only one node. Pure.

import { isGlobalService, nodesWith, tiedNodesOf } from "../../facts/volumes/copies.ts";
import { isNodeLocalVolume, type ServiceSpec, type VolumeSpec } from "../../model/services/service-spec.ts";
import { type State, volumeByName } from "../../model/world.ts";

/** `services` are all services as they will be after the deployment. */
export function globalVolumeWarnings(
  state: State,
  spec: ServiceSpec,
  services: readonly ServiceSpec[],
  declaredVolumes: readonly VolumeSpec[],
): readonly string[] {
  return volumeNamesOf(spec).flatMap((name) => {
    const other = services.find(
      (service) => isGlobalService(service) !== isGlobalService(spec) && volumeNamesOf(service).includes(name),
    );
    const settings = [...state.volume.values(), ...declaredVolumes].find((candidate) => candidate.name === name);
    if (settings === undefined || !isNodeLocalVolume(settings) || "device" in settings.driverOpts) return [];
    if (other === undefined) return changedModeWarnings(state, spec, name);
    const [globalService, nonGlobalService] = isGlobalService(spec) ? [spec, other] : [other, spec];
    // If both services are in one stack, the warning is returned only for the global service.
    if (spec === nonGlobalService && globalService.stack === nonGlobalService.stack) return [];
    return `volume ${name} has separate data on each node, because the global service ${globalService.name} mounts it. ${nonGlobalService.name} stays on the node with its own data, and the volume cannot move or get a second copy. If ${globalService.name} needs only that data, make it a replicated service`;
  });
}

function changedModeWarnings(state: State, spec: ServiceSpec, name: string): readonly string[] {
  const pin = state.volumePin.get(volumeByName(state, name)?.id ?? "");
  if (pin === undefined) return [];
  const nodeIds = nodesWith(pin, "current");
  if (isGlobalService(spec)) {
    const node = state.node.get(nodeIds[0] ?? "");
    if (node === undefined || pin.isShared || nodeIds.length > 1 || state.node.size === 1) return [];
    if (state.service.values().some((service) => service.name === spec.name && isGlobalService(service))) return [];
    return [
      `volume ${name} has its data on ${node.name}, so the global service ${spec.name} gets an empty volume on each other node`,
    ];
  }
  if (nodeIds.length < 2 || tiedNodesOf(pin).length > 0) return [];
  return [
    `volume ${name} has separate data on ${nodeIds.length} nodes, and ${spec.name} gets only that of the node on which it starts. To choose the node: \`davit volume use ${name} --node NODE\``,
  ];
}

function volumeNamesOf({ template }: ServiceSpec): readonly string[] {
  return [...new Set(template.container.mounts.flatMap((mount) => (mount.kind === "volume" ? mount.volume : [])))];
}

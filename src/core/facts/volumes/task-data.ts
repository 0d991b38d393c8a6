// Answers on which node a service has its data, and whether its replicas wait for that node. Pure.

import type { NodeId } from "../../base/ids.ts";
import type { Service } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { FolderPin } from "../../model/volumes/volume-pin.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { servicesAwaiting } from "../services/completion.ts";
import { specOf } from "../services/current-version.ts";
import { dataNodesOf, isGlobalService, nodesWith, pinOf } from "./copies.ts";
import { folderPinsOf, isExcludedByName, isPinOf, nodeOfPin, slotsOf } from "./host-folders.ts";
import { imageVolumePinsOf, passesOnImageVolumes, tyingImagePaths } from "./image-volumes.ts";
import { type LocalData, tyingDataOf } from "./local-data.ts";
import { mountedVolumeName } from "./per-replica-volumes.ts";
import { isConfiguration } from "./sent-files.ts";

/** For an image's VOLUME, `source` is the name of its Docker volume. */
export type PlacedData = LocalData & {
  readonly service: string;
  /** 0 for a global service. */
  readonly slot: number;
  /** This may be a removed node. */
  readonly nodeId: NodeId;
  /** Whether the replica waits for that node, instead of starting elsewhere without this data. */
  readonly isAwaited: boolean;
};

/** Returns the data that a service's replicas have on the nodes' disks, except for the paths in `x-davit.unpinned`. */
export function dataOf(state: State, service: Service): readonly PlacedData[] {
  const spec = { ...specOf(state, service), mode: service.mode };
  const slots = isGlobalService(service) ? [0] : slotsOf(service);
  const { constraints } = spec.template.placement;
  const hasVolumes = spec.template.container.mounts.some(({ kind }) => kind === "volume");
  const volumes = hasVolumes ? slots.flatMap((slot) => volumeDataOf(state, spec, slot)) : [];
  const awaitsFolder = (pin: FolderPin): boolean =>
    service.keepsHostTies === true && !isExcludedByName(state, constraints, pin);
  // A user can copy a folder to the node that a constraint names, but not an image's volume. Only `!=` gives that up.
  const exclusions = constraints.filter(({ operator }) => operator === "!=");
  const awaitsImageVolume = (pin: FolderPin, path: string): boolean =>
    !volumes.some(({ isAwaited }) => isAwaited) &&
    // A migration often takes the image of its database only for the client.
    (volumes.length === 0 || servicesAwaiting(state, service).length === 0) &&
    !isExcludedByName(state, exclusions, pin) &&
    tyingImagePaths(spec, [path]).length > 0;
  const positionOf = (pin: FolderPin): Pick<PlacedData, "slot" | "nodeId"> => ({
    slot: pin.slot,
    nodeId: nodeOfPin(state, pin)?.id ?? pin.nodeId,
  });
  const keptData = (kind: LocalData["kind"], imagePaths?: readonly string[]): readonly LocalData[] =>
    tyingDataOf(spec, imagePaths).filter((data) => data.kind === kind);
  const folders = folderPinsOf(state)
    .filter((pin) => isPinOf(service, pin))
    .flatMap((pin) =>
      keptData("hostFolder")
        .filter(({ source }) => pin.paths.includes(source))
        .map((data) => ({ ...data, ...positionOf(pin), isAwaited: awaitsFolder(pin) })),
    );
  const imageVolumes = imageVolumePinsOf(state)
    .filter(({ serviceId }) => serviceId === service.id && passesOnImageVolumes(spec))
    .flatMap((pin) =>
      keptData("imageVolume", pin.paths).map((data) => ({
        ...data,
        ...positionOf(pin),
        source: pin.volumes[data.target] ?? data.source,
        isAwaited: awaitsImageVolume(pin, data.target),
      })),
    );
  return [...volumes, ...folders, ...imageVolumes]
    .filter(({ slot }) => slots.includes(slot))
    .map((data) => ({ ...data, service: service.name }));
}

/** A task needs the volumes that it only reads too. */
function volumeDataOf(state: State, { template }: ServiceSpec, slot: number): readonly Omit<PlacedData, "service">[] {
  return template.container.mounts.flatMap((mount) => {
    const volume = mount.kind === "volume" ? volumeByName(state, mountedVolumeName(mount, slot)) : undefined;
    if (volume === undefined) return [];
    const pin = pinOf(state, volume.id);
    const data = { kind: "volume", target: mount.target, source: volume.name, slot } as const;
    const nodeIds = slot === 0 ? nodesWith(pin, "current") : dataNodesOf(pin);
    return nodeIds.map((nodeId) => ({ ...data, nodeId, isAwaited: !isConfiguration(state, volume) }));
  });
}

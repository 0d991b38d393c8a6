// Answers what data a task has, and on which node. A named volume, a `./folder` and a `./file` are volumes, which davit
// can copy. An image's VOLUME and a host's folder stay on their node. Pure.

import type { NodeId } from "../../base/ids.ts";
import type { Service } from "../../model/records.ts";
import type { ContainerSpec, ServiceSpec } from "../../model/services/service-spec.ts";
import type { FolderPin } from "../../model/volumes/volume-pin.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { servicesAwaiting } from "../services/completion.ts";
import { specOf } from "../services/current-version.ts";
import { dataNodesOf, isGlobalService, nodesWith, pinOf } from "./copies.ts";
import {
  isSystemPath,
  folderPinsOf,
  isExcludedByName,
  isPinOf,
  nodeOfPin,
  plainPath,
  slotsOf,
} from "./host-folders.ts";
import { imageVolumePinsOf, passesOnImageVolumes, tyingImagePaths } from "./image-volumes.ts";
import { mountedVolumeName } from "./per-replica-volumes.ts";
import { isConfiguration } from "./sent-files.ts";

export type LocalData = {
  readonly kind: "volume" | "imageVolume" | "hostFolder";
  /** The path in the container. */
  readonly target: string;
  /** The name of the volume, or the path on the host or in the image. */
  readonly source: string;
};

/** Returns the places where a container's writes outlast it. `imagePaths` are those of its image's VOLUME. */
export function localDataOf(
  { mounts }: Pick<ContainerSpec, "mounts">,
  imagePaths: readonly string[] = [],
): readonly LocalData[] {
  const mounted = mounts.flatMap((mount): readonly LocalData[] => {
    const { target } = mount;
    if (mount.kind === "volume" && !mount.readOnly) return [{ kind: "volume", target, source: mount.volume }];
    const isHostFolder = mount.kind === "bind" && !mount.readOnly && !isSystemPath(plainPath(mount.source));
    return isHostFolder ? [{ kind: "hostFolder", target, source: plainPath(mount.source) }] : [];
  });
  const unmounted = imagePaths.filter((path) => !mounts.some(({ target }) => target === path));
  return [...mounted, ...unmounted.map((path) => ({ kind: "imageVolume", target: path, source: path }) as const)];
}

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
  const volumes = slots.flatMap((slot) => volumeDataOf(state, spec, slot));
  const awaitsFolder = (pin: FolderPin): boolean =>
    service.keepsHostTies === true && !isExcludedByName(constraints, pin);
  // A user can copy a folder to the node that a constraint names, but not an image's volume. Only `!=` gives that up.
  const exclusions = constraints.filter(({ operator }) => operator === "!=");
  const awaitsImageVolume = (pin: FolderPin, path: string): boolean =>
    !volumes.some(({ isAwaited }) => isAwaited) &&
    // A migration often takes the image of its database only for the client.
    (volumes.length === 0 || servicesAwaiting(state, service).length === 0) &&
    !isExcludedByName(exclusions, pin) &&
    tyingImagePaths(spec, [path]).length > 0;
  const positionOf = (pin: FolderPin): Pick<PlacedData, "slot" | "nodeId"> => ({
    slot: pin.slot,
    nodeId: nodeOfPin(state, pin)?.id ?? pin.nodeId,
  });
  const keptData = (kind: LocalData["kind"], imagePaths?: readonly string[]): readonly LocalData[] =>
    localDataOf(spec.template.container, imagePaths).filter(
      (data) => data.kind === kind && spec.unpinned?.includes(plainPath(data.target)) !== true,
    );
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

/** Returns the name under which users know the data. */
export function placeOf({ kind, source, target }: LocalData): string {
  return kind === "imageVolume" ? `its image's volume ${target}` : source;
}

/** Says how an image's volume or a host's folder gets to another node, while its own node works. */
export function leavingAdvice({ kind, source, target }: LocalData): string {
  return kind === "imageVolume"
    ? `make ${target} a named volume, which davit volume move can move: declare "NAME: { name: ${source} }" under volumes, mount it as NAME:${target}, and deploy`
    : "copy the folder to another node and deploy with the constraint node.hostname == THAT_NODE";
}

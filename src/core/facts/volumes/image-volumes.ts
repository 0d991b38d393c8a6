// Decides what becomes of the data in the paths that an image declares with VOLUME. Only the node knows these paths, so
// its agent reports the Docker volumes that it has made for them. The replica's next task on that node gets the same
// ones, and a service with one replica waits for that node. Pure.

import type { NodeId } from "../../base/ids.ts";
import { listOf } from "../../model/lists.ts";
import type { Task, TaskStatus } from "../../model/records.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import type { ImageVolumePin } from "../../model/volumes/volume-pin.ts";
import { type State, versionKey } from "../../model/world.ts";
import { needsStopFirst } from "../services/stop-first.ts";
import { imagePathsOf, localDataOf, placeOf } from "./local-data.ts";

export function imageVolumePinsOf(state: State): readonly ImageVolumePin[] {
  return listOf(state, "imageVolumePin");
}

/** A global service has the slot 0, and a pin on each node. */
export function findImageVolumePin(
  state: State,
  serviceId: string,
  slot = 0,
  nodeId?: NodeId,
): ImageVolumePin | undefined {
  return imageVolumePinsOf(state).find(
    (pin) => pin.serviceId === serviceId && pin.slot === slot && (slot > 0 || pin.nodeId === nodeId),
  );
}

/** Tasks that run side by side must not write to the same files. A rollback's order gives way to the data instead. */
export function passesOnImageVolumes({ mode, template, update }: ServiceSpec): boolean {
  const overlaps = update.strategy !== undefined || update.order === "start-first";
  return !isJobMode(mode) && (!overlaps || needsStopFirst(template));
}

/** Returns why a new task cannot start first even if the file says so: it takes over the old one's image volumes. */
export function handOverReason(
  spec: ServiceSpec,
  old: { readonly record: Task; readonly status: TaskStatus | undefined },
): string | undefined {
  if (!passesOnImageVolumes(spec)) return undefined;
  const paths = imagePathsOf(old.record, old.status);
  const data = localDataOf(spec.template.container, paths).find(({ kind }) => kind === "imageVolume");
  return data && `it writes to ${placeOf(data)}`;
}

/** Returns those of the image's paths that make the service wait for its node. Several replicas fail over instead. */
export function tyingImagePaths(spec: ServiceSpec, paths: readonly string[]): readonly string[] {
  const { mode, autoscale, template, unpinned = [] } = spec;
  const isSingle = mode.kind === "replicated" && mode.replicas <= 1 && autoscale === undefined;
  if (!isSingle || !passesOnImageVolumes(spec)) return [];
  return paths.filter(
    (path) => !unpinned.includes(path) && !template.container.mounts.some(({ target }) => target === path),
  );
}

type TaskPosition = Pick<Task, "serviceId" | "boundNodeId"> & { readonly slot?: number };

/** Returns the pin whose volumes a new task gets if it is placed on the pin's node. */
export function pinToInherit(state: State, { serviceId, slot, boundNodeId }: TaskPosition): ImageVolumePin | undefined {
  const pin = findImageVolumePin(state, serviceId, slot, boundNodeId);
  const spec = pin && state.serviceVersion.get(versionKey(serviceId, state.service.get(serviceId)?.version ?? 0))?.spec;
  return spec !== undefined && passesOnImageVolumes(spec) ? pin : undefined;
}

export function inheritedVolumesField(state: State, request: TaskPosition, nodeId: NodeId): Pick<Task, "imageVolumes"> {
  const pin = pinToInherit(state, request);
  const node = pin && state.node.get(nodeId);
  // A host that has joined again has a new ID.
  return pin !== undefined && (pin.nodeId === nodeId || pin.nodeName === node?.name)
    ? { imageVolumes: pin.volumes }
    : {};
}

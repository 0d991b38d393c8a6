// Lists the images that the target of a move must have before any task stops for it. Pure.

import { sidecarsByMainId } from "../facts/services/sidecars.ts";
import { tiesVolumes } from "../facts/volumes/copies.ts";
import { tasksUsingTransfer } from "../facts/volumes/volume-transfers.ts";
import type { ServiceVersion, Task } from "../model/records.ts";
import { isClusterImage } from "../model/services/image.ts";
import { isJobMode } from "../model/services/service-spec.ts";
import type { VolumeTransfer } from "../model/volumes/volume-transfer.ts";
import { type State, versionKey } from "../model/world.ts";
import type { PrepareImageRequest } from "../protocol/image-calls.ts";
import { withImageDigest } from "./assignments.ts";

/** Only running tasks count, so that the data of a stopped service can move although its image is gone. */
export function imagesForMove(state: State, transfer: VolumeTransfer): readonly PrepareImageRequest[] {
  const requests = interruptedTasksOf(state, transfer).flatMap(({ serviceId, specVersion }) => {
    const version = state.serviceVersion.get(versionKey(serviceId, specVersion));
    return version === undefined ? [] : imageRequestOf(version);
  });
  return [...new Map(requests.map((request) => [request.image, request])).values()];
}

export function imageRequestOf({ spec, imageDigest }: ServiceVersion): PrepareImageRequest {
  const { container, resolvedFrom } = withImageDigest(spec.template.container, imageDigest);
  const { image, pullPolicy } = container;
  const mayPull = pullPolicy !== "never" || isClusterImage(image);
  return { image, mayPull, ...(resolvedFrom && { isDigestOfTag: true as const }) };
}

/** A sidecar and its main task move together, whichever of them mounts the volume. */
function interruptedTasksOf(state: State, transfer: VolumeTransfer): readonly Task[] {
  const mainIds = new Map<string, string>(
    [...sidecarsByMainId(state)].flatMap(([id, sidecars]) => sidecars.map(({ service }) => [service.id, id] as const)),
  );
  const unitOf = ({ serviceId, slot }: Task): string => `${mainIds.get(serviceId) ?? serviceId} ${slot}`;
  const units = new Set(tasksUsingTransfer(state, transfer).map(unitOf));
  return [...state.task.values()].filter((task) => {
    const service = state.service.get(task.serviceId);
    if (task.nodeId !== transfer.from || service === undefined || !units.has(unitOf(task))) return false;
    const isRunning = task.desired === "running" && state.taskStatus.get(task.id)?.state === "running";
    return isRunning && tiesVolumes(service) && !isJobMode(service.mode);
  });
}

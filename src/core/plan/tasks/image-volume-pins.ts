// Notes which Docker volumes each replica has for its image's VOLUME paths, so that they outlast the task. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { returnableServices } from "../../facts/cluster/deployments.ts";
import { findImageVolumePin, imageVolumePinsOf } from "../../facts/volumes/image-volumes.ts";
import { replaceList } from "../../model/lists.ts";
import type { Change } from "../../model/records.ts";
import { MAX_IMAGE_VOLUMES } from "../../model/services/mounts.ts";
import { isJobMode } from "../../model/services/service-spec.ts";
import type { ImageVolumePin } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { type EvaluatedTask, isHealthyOrCompleted, type ServiceSnapshot } from "../view/service-snapshot.ts";

/** Returns the pins that are new or have changed. */
export function changedImageVolumePins(state: State, { service, tasks }: ServiceSnapshot): readonly ImageVolumePin[] {
  const hasVolumes = ({ status }: EvaluatedTask): boolean => status?.imageVolumes !== undefined;
  const { id: serviceId, name, stack, mode } = service;
  if (
    isJobMode(mode) ||
    !(tasks.some(hasVolumes) || imageVolumePinsOf(state).some((pin) => pin.serviceId === serviceId))
  )
    return [];
  const active = tasks.filter(({ isActive }) => isActive);
  return [...Map.groupBy(active, ({ record }) => record.boundNodeId ?? record.slot).values()].flatMap((slotTasks) => {
    const { slot = 0, boundNodeId } = slotTasks[0]?.record ?? {};
    const old = findImageVolumePin(state, serviceId, slot, boundNodeId);
    // A pin leaves its node only for a task that works, so that a rollback returns to the data.
    const task =
      slotTasks.findLast((one) => hasVolumes(one) && (old === undefined || one.record.nodeId === old.nodeId)) ??
      slotTasks.findLast(isHealthyOrCompleted);
    const node = state.node.get(task?.record.nodeId ?? "");
    if (task === undefined || node === undefined) return [];
    const reported = task.status?.imageVolumes;
    if (reported === undefined) return old === undefined || old.paths.length === 0 ? [] : { ...old, paths: [] };
    const volumes = Object.fromEntries(
      Object.entries({ ...task.record.imageVolumes, ...reported }).slice(-MAX_IMAGE_VOLUMES),
    );
    const place = { nodeId: node.id, nodeName: node.name, hostKey: node.hostKey };
    const pin = {
      serviceId,
      service: name,
      ...(stack !== undefined && { stack }),
      slot,
      paths: Object.keys(reported).sort(),
      volumes,
      ...place,
    };
    return deepEqual(pin, old) ? [] : pin;
  });
}

/** Saves pins in place of the earlier ones of their replicas, and drops those of services that cannot return. */
export function saveImageVolumePins(state: State, pins: readonly ImageVolumePin[]): readonly Change[] {
  const replaced = new Set(
    pins.map(({ serviceId, slot, nodeId }) => findImageVolumePin(state, serviceId, slot, nodeId)),
  );
  const mayRun = new Set([...state.service.keys(), ...returnableServices(state).map(({ id }) => id)]);
  const others = imageVolumePinsOf(state).filter((pin) => !replaced.has(pin) && mayRun.has(pin.serviceId));
  return replaceList(state, "imageVolumePin", [...others, ...pins]);
}

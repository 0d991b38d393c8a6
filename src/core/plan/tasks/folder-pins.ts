// Notes on which node each replica writes to folders of its host. The pins follow from the tasks, so they also appear
// for tasks that an earlier release has placed, or that a restored coordinator has found. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { tiesVolumes } from "../../facts/volumes/copies.ts";
import {
  folderPinsOf,
  isOnNetwork,
  isPinOf,
  pinSlotOf,
  writableHostFolders,
} from "../../facts/volumes/host-folders.ts";
import { replaceList } from "../../model/lists.ts";
import type { Change, Service } from "../../model/records.ts";
import type { FolderPin } from "../../model/volumes/volume-pin.ts";
import type { State } from "../../model/world.ts";
import { type EvaluatedTask, isHealthyOrCompleted, type ServiceSnapshot } from "../view/service-snapshot.ts";

/** Previews come and go under new names, so only so many pins of removed services are kept, the newest ones. */
const MAX_PINS_OF_REMOVED_SERVICES = 500;

/** Returns the pins that are new or have changed. */
export function changedFolderPins(state: State, { service, version, tasks }: ServiceSnapshot): readonly FolderPin[] {
  if (!tiesVolumes(service) || writableHostFolders(version.spec).length === 0) return [];
  const placed = tasks.filter(({ isActive, record }) => isActive && state.node.has(record.nodeId ?? ""));
  return [...Map.groupBy(placed, ({ record }) => pinSlotOf(service, record.slot))].flatMap(([slot, slotTasks]) => {
    const old = folderPinsOf(state).find((pin) => isPinOf(service, pin) && pin.slot === slot);
    // A pin leaves its node only for a task that works, so that the rollback of a failed move returns to the data.
    const task =
      slotTasks.findLast(({ record }) => old === undefined || record.nodeId === old.nodeId) ??
      slotTasks.findLast(isHealthyOrCompleted);
    const pin = task && pinOf(state, service, task);
    return pin === undefined || deepEqual(pin, old) || (old === undefined && pin.paths.length === 0) ? [] : pin;
  });
}

function pinOf(state: State, service: Service, { record, template }: EvaluatedTask): FolderPin | undefined {
  const node = state.node.get(record.nodeId ?? "");
  const paths = template === undefined ? [] : writableHostFolders({ template });
  if (node === undefined || paths.length === 0) return undefined;
  return {
    service: service.name,
    ...(service.stack === undefined ? {} : { stack: service.stack }),
    slot: pinSlotOf(service, record.slot),
    paths: paths.filter((path) => !isOnNetwork(state.nodeStatus.get(node.id), path)),
    nodeId: node.id,
    nodeName: node.name,
    hostKey: node.hostKey,
  };
}

/** Saves pins in place of the earlier ones of their replicas. A pin without paths only deletes the earlier one. */
export function saveFolderPins(state: State, pins: readonly FolderPin[]): readonly Change[] {
  const names = new Set(state.service.values().map(({ name }) => name));
  const others = folderPinsOf(state).filter(
    (old) =>
      !pins.some(({ service, stack, slot }) => service === old.service && stack === old.stack && slot === old.slot),
  );
  const expired = others.filter(({ service }) => !names.has(service)).slice(0, -MAX_PINS_OF_REMOVED_SERVICES);
  const folderPins = [...others, ...pins].filter((pin) => pin.paths.length > 0 && !expired.includes(pin));
  return replaceList(state, "folderPin", folderPins);
}

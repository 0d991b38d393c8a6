// Finds the volumes that were deleted after the coordinator's backup, and whose name another stack has used since. The
// restored stack must neither start on that data nor delete it with its own. Pure.

import type { ChangeSet } from "../commands/change-set.ts";
import { mountsVolume } from "../commands/volumes/volume-users.ts";
import { includesGeneration } from "../model/data-history.ts";
import type { Volume } from "../model/records.ts";
import type { MissingService } from "../model/restore.ts";
import type { State } from "../model/world.ts";
import { copiesOf, type Inventories } from "./inventory.ts";

/**
 * Takes such volumes away from their stacks, together with their backup settings. Returns the entries that put them on
 * hold until their services are deployed again or removed.
 */
export function disownReusedVolumes(
  state: State,
  inventories: Inventories,
  changeSet: ChangeSet,
): readonly MissingService[] {
  return [...state.volume.values()].flatMap((volume) => {
    const { id, name, stack, backup: _backup, index: _index, ...settings } = volume;
    if (stack === undefined || !hasOtherStacksData(state, inventories, volume)) return [];
    changeSet.replace("volume", volume, { ...settings, id, name, isUnclaimed: true });
    // A confined token reads this text, so it must not name the other stack.
    const description = `${name} was deleted after the backup, and now has the data of another stack`;
    changeSet.addEvent({
      type: "volume.other_data_found",
      subject: { kind: "volume", id, name },
      message: `volume ${description}. It belongs to no stack until a deployment declares it`,
    });
    return [...state.service.values()]
      .filter((service) => service.stack === stack && mountsVolume(state, service, volume))
      .map(
        ({ id: serviceId, name: service }) =>
          ({ kind: "service", name: service, stack, serviceId, description, heldVolumes: [name] }) as const,
      );
  });
}

/**
 * Returns the state without the recorded histories of such volumes. The data would otherwise be marked as their
 * successor, and pass for the stack's own in another restore.
 */
export function withoutReusedHistories(state: State, inventories: Inventories): State {
  const volumePin = new Map(state.volumePin);
  for (const volume of state.volume.values()) {
    const pin = volumePin.get(volume.id);
    if (pin === undefined || volume.stack === undefined || !hasOtherStacksData(state, inventories, volume)) continue;
    const { lineage: _lineage, reportedData: _reportedData, movedFrom: _movedFrom, ...rest } = pin;
    volumePin.set(volume.id, rest);
  }
  return { ...state, volumePin };
}

/** Whether the data does not descend from the recorded data, and only services of other stacks have used it. */
function hasOtherStacksData(state: State, inventories: Inventories, volume: Volume): boolean {
  const generation = state.volumePin.get(volume.id)?.lineage?.generation;
  if (generation === undefined || volume.external) return false;
  const histories = copiesOf(inventories, volume.name).flatMap(({ history }) => history ?? []);
  if (histories.some(({ lineage }) => includesGeneration(lineage, generation))) return false;
  const services = histories.flatMap(({ lastStarts = [] }) => lastStarts.map(({ service }) => service));
  const isOfStack = (name: string): boolean =>
    (state.service.values().find((service) => service.name === name)?.stack ?? name.slice(0, name.lastIndexOf("_"))) ===
    volume.stack;
  return services.length > 0 && !services.some(isOfStack);
}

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
    const otherService = otherStacksServiceOf(state, inventories, volume);
    if (stack === undefined || otherService === undefined) return [];
    changeSet.replace("volume", volume, { ...settings, id, name, isUnclaimed: true });
    const description = `${name} was deleted after the backup, and now has the data of ${otherService}`;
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

/** Returns the last service of data that does not descend from the recorded data, unless the volume's stack has used it. */
function otherStacksServiceOf(state: State, inventories: Inventories, volume: Volume): string | undefined {
  const generation = state.volumePin.get(volume.id)?.lineage?.generation;
  if (generation === undefined || volume.external) return undefined;
  const histories = copiesOf(inventories, volume.name).flatMap(({ history }) => history ?? []);
  if (histories.some(({ lineage }) => includesGeneration(lineage, generation))) return undefined;
  const services = histories.flatMap(({ lastStarts = [] }) => lastStarts.map(({ service }) => service));
  const isOfStack = (name: string): boolean =>
    (state.service.values().find((service) => service.name === name)?.stack ?? name.slice(0, name.lastIndexOf("_"))) ===
    volume.stack;
  return services.some(isOfStack) ? undefined : services[0];
}

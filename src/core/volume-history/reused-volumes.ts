// Finds the volumes that were deleted after the coordinator's backup, and whose name another stack has used since. The
// restored stack must neither start on that data nor delete it with its own. Pure.

import type { ChangeSet } from "../commands/base/change-set.ts";
import { eventOf } from "../commands/base/command.ts";
import { hasConfinedWriter } from "../facts/access/confined-stacks.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { mountsVolume, servicesMounting } from "../facts/volumes/volume-users.ts";
import { fitsOneStack } from "../grants/stack-scope.ts";
import type { MissingService } from "../model/cluster/restore.ts";
import type { Volume } from "../model/records.ts";
import { includesGeneration } from "../model/volumes/data-history.ts";
import type { State } from "../model/world.ts";
import { copiesOf, type Inventories } from "../volumes/inventory.ts";
import { observe } from "../volumes/observe.ts";

/** Returns such volumes. The volumes of a service's replicas count together with their template. */
export function findReusedVolumes(state: State, inventories: Inventories): readonly Volume[] {
  const volumes = [...state.volume.values()].filter(
    ({ stack, external, originalName }) => stack !== undefined && !external && originalName === undefined,
  );
  const storedNames = new Set([...inventories.values()].flatMap((inventory) => [...(inventory?.keys() ?? [])]));
  const dataNamesOf = ({ name, perReplica }: Volume): readonly string[] =>
    perReplica === true ? [...storedNames].filter((stored) => stored.replace(/\.\d+$/, "") === name) : [name];
  const reusedNames = new Set(
    volumes
      .filter((volume) => dataNamesOf(volume).some((name) => hasOtherStacksData(state, inventories, volume, name)))
      .map(declaredVolumeName),
  );
  return volumes.filter((volume) => reusedNames.has(declaredVolumeName(volume)));
}

/**
 * Takes the volumes away from their stacks, together with their backup settings. Returns the entries that put them on
 * hold until their services are deployed again or removed.
 */
export function disownReusedVolumes(
  state: State,
  volumes: readonly Volume[],
  changeSet: ChangeSet,
): readonly MissingService[] {
  return volumes.flatMap((volume) => {
    const { id, name, stack = "" } = volume;
    changeSet.replace("volume", volume, withoutOwner(volume));
    // A confined token reads this text, so it must not name the other stack.
    const description = `${name} was deleted after the backup, and may now have the data of another stack`;
    const message = `volume ${description}. It belongs to no stack until a deployment declares it`;
    changeSet.addEvent(eventOf("volume.other_data_found", { id, name }, message));
    return [...state.service.values()]
      .filter((service) => service.stack === stack && mountsVolume(state, service, volume))
      .map(
        ({ id: serviceId, name: service }) =>
          ({ kind: "service", name: service, stack, serviceId, description, heldVolumes: [name] }) as const,
      );
  });
}

/**
 * Returns the state in which the volumes have no owner and no recorded history. Their replaced data would otherwise go
 * to the former owner. And their data would be marked as the successor of the recorded data, and so pass for the former
 * owner's in another restore.
 */
export function withReusedVolumesForgotten(state: State, volumes: readonly Volume[]): State {
  if (volumes.length === 0) return state;
  const [volume, volumePin] = [new Map(state.volume), new Map(state.volumePin)];
  for (const reused of volumes) {
    volume.set(reused.id, withoutOwner(reused));
    const pin = volumePin.get(reused.id);
    if (pin !== undefined) volumePin.set(reused.id, observe(pin, { kind: "generation", lineage: undefined }));
  }
  return { ...state, volume, volumePin };
}

function withoutOwner({ stack: _stack, backup: _backup, ...settings }: Volume): Volume {
  return { ...settings, isUnclaimed: true };
}

/**
 * Whether the data under `name` does not descend from the recorded data, and no service of the volume's stack has used it.
 * If no service at all has, as after an import, only a confined stack loses it, and only if another stack could have that name.
 */
function hasOtherStacksData(state: State, inventories: Inventories, volume: Volume, name: string): boolean {
  const histories = copiesOf(inventories, name).flatMap(({ history }) => history ?? []);
  const record =
    name === volume.name
      ? volume
      : state.volume.values().find((other) => other.name === name && other.stack === volume.stack);
  const generation = state.volumePin.get(record?.id ?? "")?.lineage?.generation;
  if (histories.length === 0) return false;
  if (generation !== undefined && histories.some(({ lineage }) => includesGeneration(lineage, generation)))
    return false;
  // Without a recorded history, the first user may be a service of another stack that shares the volume.
  const sharing = generation === undefined ? servicesMounting(state, volume) : [];
  const expected = new Set([volume, ...sharing].map(({ stack = "" }) => stack));
  const users = histories.flatMap(({ stacks = [] }) => stacks);
  if (users.length > 0) return !users.some((stack) => expected.has(stack));
  return hasConfinedWriter(state, volume.stack) && !fitsOneStack(name);
}

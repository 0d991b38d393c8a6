// Finds the data that a move of volumes would take their tasks away from: an image's VOLUME and a host's folder, which
// davit cannot copy. Such a move is refused. Pure.

import { DavitError } from "../base/errors.ts";
import { nodeName } from "../facts/nodes/nodes.ts";
import { sidecarsByMainId } from "../facts/services/sidecars.ts";
import { tiesVolumes } from "../facts/volumes/copies.ts";
import { unpinnedLine } from "../facts/volumes/host-folders.ts";
import { leavingAdvice, placeOf } from "../facts/volumes/local-data.ts";
import { dataOf, type PlacedData } from "../facts/volumes/task-data.ts";
import { mountsVolume } from "../facts/volumes/volume-users.ts";
import type { VolumeTransfer } from "../model/volumes/volume-transfer.ts";
import type { State } from "../model/world.ts";

/** An automatic move may leave the data that no task waits for, as any other move of these tasks does. */
export function dataLeftBy(state: State, { volumeIds, from, isAutomatic }: VolumeTransfer): readonly PlacedData[] {
  const volumes = volumeIds.flatMap((id) => state.volume.get(id) ?? []);
  const sidecars = sidecarsByMainId(state);
  const services = [...state.service.values()]
    .map((service) => [service, ...(sidecars.get(service.id) ?? []).map((sidecar) => sidecar.service)])
    .filter((unit) => unit.some((service) => volumes.some((volume) => mountsVolume(state, service, volume))));
  return [...new Set(services.flat())]
    .filter(tiesVolumes)
    .flatMap((service) => dataOf(state, service))
    .filter(({ nodeId, slot }) => nodeId === from && volumes.some(({ replica }) => (replica?.slot ?? slot) === slot))
    .filter(({ kind, isAwaited }) => kind !== "volume" && (isAwaited || (kind === "imageVolume" && !isAutomatic)));
}

export function leftDataError(state: State, { volumeIds }: VolumeTransfer, data: PlacedData): DavitError {
  const names = volumeIds.map((id) => state.volume.get(id)?.name).join(", ");
  const remedy =
    data.kind === "imageVolume"
      ? `${leavingAdvice(data)}. If the data does not matter,`
      : "copy the folder to the other node if it is needed there. Then";
  return new DavitError(
    "conflict",
    `cannot move ${names}: ${data.service} also has data in ${placeOf(data)}, which would stay behind on ${nodeName(state, data.nodeId)}`,
    { hint: `${remedy} deploy the service with ${unpinnedLine([data])}` },
  );
}

// Handles per-replica volumes (`x-davit.per_replica`), where each replica of a service has its own volume. Resolves
// which volume a command refers to, and reports the data that remains after scaling down. Pure.

import { DavitError } from "../../base/errors.ts";
import { perReplicaVolumesOf } from "../../facts/volumes/per-replica-volumes.ts";
import type { Volume } from "../../model/records.ts";
import type { ServiceSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { findByNameOrId } from "../base/resolve.ts";

/**
 * Throws `conflict` if the name of a new volume collides with the names of per-replica volumes. For the per-replica
 * volume `data.1`, `replica.templateName` is `data`, the name in the Compose file.
 */
export function checkPerReplicaNames(state: State, { name, perReplica }: VolumeSpec): void {
  const baseName = /^(.*)\.\d+$/.exec(name)?.[1];
  if ([...state.volume.values()].some((volume) => volume.name === baseName && volume.perReplica === true))
    throw new DavitError(
      "conflict",
      `cannot create volume ${name}: the name is reserved for a replica of ${baseName}`,
      {
        hint: "give the volume another name. To mount the volume of that replica, scale its service up first",
      },
    );
  if (perReplica !== true) return;
  const conflictingVolume = [...state.volume.values()].find(
    (volume) =>
      volume.replica?.templateName !== name && volume.name.startsWith(`${name}.`) && /\.\d+$/.test(volume.name),
  );
  if (conflictingVolume !== undefined)
    throw new DavitError(
      "conflict",
      `cannot create volume ${name}: one of its per-replica volumes would have the same name as the existing volume ${conflictingVolume.name}`,
      {
        hint: "give the volume another name",
      },
    );
}

/**
 * Finds a volume that holds data. Throws `conflict` if the volume is only the template from which per-replica volumes
 * are created. `operation` appears in the error message, for example "export".
 */
export function resolveDataVolume(state: State, ref: string, operation: string): Volume {
  const volume = findByNameOrId("volume", state.volume.values(), ref);
  if (volume.perReplica !== true) return volume;
  const names = perReplicaVolumesOf(state, volume).map(({ name }) => name);
  throw new DavitError("conflict", `cannot ${operation} ${volume.name}: each replica has a volume of its own`, {
    hint: names.length === 0 ? "scale its service up first" : `name one of them: ${names.join(", ")}`,
  });
}

/** Returns a note about volumes whose replicas no longer exist after scaling down, or undefined if there are none. */
export function retainedDataNote(
  { name, mode, template }: ServiceSpec,
  volumes: Iterable<Pick<Volume, "name">>,
): string | undefined {
  if (mode.kind !== "replicated") return undefined;
  const perReplicaMounts = template.container.mounts.flatMap((mount) =>
    mount.kind === "volume" && mount.perReplica ? [mount] : [],
  );
  const retainedVolumes = [...volumes].filter((volume) =>
    perReplicaMounts.some((mount) => {
      const slot = volume.name.startsWith(`${mount.volume}.`) ? volume.name.slice(mount.volume.length + 1) : "";
      return /^\d+$/.test(slot) && Number(slot) > mode.replicas;
    }),
  );
  if (retainedVolumes.length === 0) return undefined;
  const names = retainedVolumes.map((volume) => volume.name).sort();
  return `${name}: ${names.join(", ")} ${names.length === 1 ? "keeps its" : "keep their"} data for when you scale up again; \`davit volume rm\` deletes it`;
}

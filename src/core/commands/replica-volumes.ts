// Handles per-replica volumes (`x-davit.per_replica`), where each replica of a service has its own volume. Validates
// their settings, resolves which volume a command refers to, and reports the data that remains after scaling down.
// Pure.

import { replicasOf } from "../facts/replica-volumes.ts";
import { DavitError } from "../model/errors.ts";
import type { Volume } from "../model/records.ts";
import type { ServiceSpec, StackSpec, VolumeSpec } from "../model/service-spec.ts";
import type { State } from "../model/world.ts";
import { type Fault, invalid } from "./fault.ts";
import { resolveRef } from "./resolve.ts";

const KEY = "x-davit.per_replica";

export function replicaVolumeFaults({ services, volumes }: StackSpec): readonly Fault[] {
  const each = volumes.filter(({ perReplica }) => perReplica === true);
  const names = new Set(each.map(({ name }) => name));
  return [
    ...each.flatMap(volumeFaults),
    ...volumes.flatMap(({ name }) => {
      const of = /^(.*)\.\d+$/.exec(name)?.[1] ?? "";
      return names.has(of) ? [invalid(`volumes.${name}`, `has the name of a replica's own volume of ${of}`)] : [];
    }),
    ...services.flatMap((service) => mountFaults(service, names)),
  ];
}

function volumeFaults({ name, external, folder, driver, driverOpts }: VolumeSpec): readonly Fault[] {
  const where = `volumes.${name}`;
  if (external) return [invalid(where, `${KEY} cannot be combined with external`)];
  const isOnePlace = folder !== undefined || (driver === "local" && driverOpts["device"] !== undefined);
  return isOnePlace ? [invalid(where, `${KEY} cannot be combined with a device: all replicas would share it`)] : [];
}

function mountFaults({ name, mode, template }: ServiceSpec, each: ReadonlySet<string>): readonly Fault[] {
  return template.container.mounts.flatMap((mount) => {
    if (mount.kind !== "volume") return [];
    if (each.has(mount.volume) !== (mount.perReplica === true))
      return [invalid(name, `mounts volume ${mount.volume}, and only one of both has perReplica`)];
    if (mount.perReplica !== true || mode.kind === "replicated") return [];
    const hint = mode.kind === "global" ? ": a global service has a separate volume on each node anyway" : "";
    return [invalid(name, `mounts volume ${mount.volume}: ${KEY} works only for replicated services${hint}`)];
  });
}

/** Throws `conflict` if the name of a new volume collides with the names of per-replica volumes. */
export function checkReplicaNames(state: State, { name, perReplica }: VolumeSpec): void {
  const of = /^(.*)\.\d+$/.exec(name)?.[1];
  if ([...state.volume.values()].some((volume) => volume.name === of && volume.perReplica === true))
    throw new DavitError("conflict", `cannot create volume ${name}: the name is reserved for a replica of ${of}`, {
      wayOut: "give the volume another name. To mount the volume of that replica, scale its service up first",
    });
  if (perReplica !== true) return;
  const other = [...state.volume.values()].find(
    (volume) => volume.replica?.of !== name && volume.name.startsWith(`${name}.`) && /\.\d+$/.test(volume.name),
  );
  if (other !== undefined)
    throw new DavitError("conflict", `cannot create volume ${name}: a replica's own volume would be ${other.name}`, {
      wayOut: "give the volume another name",
    });
}

/**
 * Resolves a volume that holds data. Throws `conflict` for a declared volume that is only the template of per-replica
 * volumes. `verb` starts the error message, for example "export".
 */
export function resolveWithData(state: State, ref: string, verb: string): Volume {
  const volume = resolveRef("volume", state.volume.values(), ref);
  if (volume.perReplica !== true) return volume;
  const names = replicasOf(state, volume).map(({ name }) => name);
  throw new DavitError("conflict", `${verb} ${volume.name}: each replica has a volume of its own`, {
    wayOut: names.length === 0 ? "scale its service up first" : `name one of them: ${names.join(", ")}`,
  });
}

/** Returns a note about volumes whose replicas no longer exist after scaling down, or undefined if there are none. */
export function keptDataNote(
  { name, mode, template }: ServiceSpec,
  volumes: Iterable<Pick<Volume, "name">>,
): string | undefined {
  if (mode.kind !== "replicated") return undefined;
  const own = template.container.mounts.flatMap((mount) =>
    mount.kind === "volume" && mount.perReplica ? [mount] : [],
  );
  const kept = [...volumes].filter((volume) =>
    own.some((mount) => {
      const slot = volume.name.startsWith(`${mount.volume}.`) ? volume.name.slice(mount.volume.length + 1) : "";
      return /^\d+$/.test(slot) && Number(slot) > mode.replicas;
    }),
  );
  if (kept.length === 0) return undefined;
  const names = kept.map((volume) => volume.name).sort();
  return `${name}: ${names.join(", ")} ${names.length === 1 ? "keeps its" : "keep their"} data for when you scale up again; davit volume rm deletes it`;
}

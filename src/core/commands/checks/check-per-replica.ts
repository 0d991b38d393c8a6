// Validates per-replica volumes (`x-davit.per_replica`) and the services that mount them.

import type { ServiceSpec, StackSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

const PER_REPLICA_KEY = "x-davit.per_replica";

export function validatePerReplicaVolumes({ services, volumes }: StackSpec): readonly ValidationError[] {
  const perReplicaVolumes = volumes.filter(({ perReplica }) => perReplica === true);
  const names = new Set(perReplicaVolumes.map(({ name }) => name));
  return [
    ...perReplicaVolumes.flatMap(validateVolume),
    ...volumes.flatMap(({ name }) => {
      const baseName = /^(.*)\.\d+$/.exec(name)?.[1] ?? "";
      return names.has(baseName)
        ? [validationError(`volumes.${name}`, `this name is reserved for a per-replica volume of ${baseName}`)]
        : [];
    }),
    ...services.flatMap((service) => validateMounts(service, names)),
  ];
}

function validateVolume({ name, external, folder, driver, driverOpts }: VolumeSpec): readonly ValidationError[] {
  const where = `volumes.${name}`;
  if (external) return [validationError(where, `${PER_REPLICA_KEY} cannot be combined with external`)];
  const isSingleLocation = folder !== undefined || (driver === "local" && driverOpts["device"] !== undefined);
  return isSingleLocation
    ? [validationError(where, `${PER_REPLICA_KEY} cannot be combined with a device: all replicas would share it`)]
    : [];
}

function validateMounts(
  { name, mode, template }: ServiceSpec,
  perReplicaNames: ReadonlySet<string>,
): readonly ValidationError[] {
  return template.container.mounts.flatMap((mount) => {
    if (mount.kind !== "volume") return [];
    if (perReplicaNames.has(mount.volume) !== (mount.perReplica === true))
      return [
        validationError(name, `mounts volume ${mount.volume}, but the mount and the volume disagree on perReplica`),
      ];
    if (mount.perReplica !== true || mode.kind === "replicated") return [];
    const hint = mode.kind === "global" ? ": a global service has a separate volume on each node anyway" : "";
    return [
      validationError(
        name,
        `mounts volume ${mount.volume}: ${PER_REPLICA_KEY} works only for replicated services${hint}`,
      ),
    ];
  });
}

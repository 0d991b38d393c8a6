// Decides how each named volume is exported: as a claim, a StatefulSet's claim template, an NFS share, a directory on
// the node, or memory. Pods that share a pinned volume (one on a node's local disk) are placed on one node, as davit
// does with their tasks. Pure.

import {
  isNodeLocalVolume,
  type ServiceSpec,
  type StackSpec,
  type VolumeSpec,
} from "#core/model/services/service-spec.ts";
import { type AddNote, formatValue } from "./manifest.ts";
import { NameAllocator, shortName } from "./names.ts";

export type VolumePlan =
  /**
   * A PersistentVolumeClaim. With `isClaimTemplate`, a StatefulSet creates one claim per pod. `isPinned`: the
   * volume is on a node's local disk. `colocatedServices`: the services that must run on one node to share the claim.
   */
  | {
      readonly kind: "claim";
      readonly name: string;
      readonly isClaimTemplate: boolean;
      readonly isReadWriteMany: boolean;
      readonly shouldCreate: boolean;
      readonly isPinned: boolean;
      readonly colocatedServices: readonly string[];
    }
  | { readonly kind: "nfs"; readonly name: string; readonly share: NfsShare }
  | { readonly kind: "directory"; readonly path: string; readonly shouldCreate: boolean }
  | { readonly kind: "memory"; readonly size: string | undefined };

export type NfsShare = {
  readonly server: string;
  readonly path: string;
  readonly readOnly: boolean;
  readonly mountOptions: readonly string[];
};

/**
 * Returns a plan for each mounted volume, by full volume name.
 * `noteAdderFor` returns a function that adds a note (a warning in the export). A note names a field, the problem with
 * it, and what to do.
 */
export function planVolumes(
  stack: StackSpec,
  noteAdderFor: (subject: string) => AddNote,
): ReadonlyMap<string, VolumePlan> {
  const servicesByVolume = new Map<string, ServiceSpec[]>();
  for (const service of stack.services)
    for (const mount of service.template.container.mounts)
      if (mount.kind === "volume") {
        const services = servicesByVolume.get(mount.volume) ?? [];
        if (!services.includes(service)) servicesByVolume.set(mount.volume, [...services, service]);
      }
  for (const volume of stack.volumes)
    if (!servicesByVolume.has(volume.name))
      noteAdderFor(`volumes.${shortName(volume.name, stack.name)}`)(
        "use",
        "no service mounts it, so no claim is made",
        "remove it from the file",
      );
  const names = new NameAllocator().allocateAll(
    [...servicesByVolume.keys()].map((name) => shortName(name, stack.name)),
  );
  const declaredVolumes = new Map(stack.volumes.map((volume) => [volume.name, volume]));
  return new Map(
    [...servicesByVolume].map(([fullName, services]) => {
      const composeName = shortName(fullName, stack.name);
      const volume = declaredVolumes.get(fullName) ?? { ...UNDECLARED_VOLUME_DEFAULTS, name: fullName };
      return [
        fullName,
        planOf(volume, names.get(composeName) ?? composeName, services, noteAdderFor(`volumes.${composeName}`)),
      ];
    }),
  );
}

const UNDECLARED_VOLUME_DEFAULTS = { driver: "local", driverOpts: {}, labels: {}, external: false } as const;

function shortId(id: string): string {
  return id.slice(0, 12);
}

function planOf(volume: VolumeSpec, name: string, services: readonly ServiceSpec[], note: AddNote): VolumePlan {
  if (volume.copy !== undefined)
    note(
      "x-davit.copies",
      `${formatValue(volume.copy)}: Kubernetes keeps no second copy of a volume`,
      "choose a --storage-class that replicates its volumes",
    );
  if (volume.folder !== undefined) {
    // `parts` are the IDs of the configs that hold the chunks of the uploaded folder.
    const { path, parts = [], image = [], digest = [], isFile = false, isDevice = false } = volume.folder;
    const ids = [parts.map(shortId), image, digest].flat();
    const relation = isDevice ? "its driver_opts.device is" : "it replaces";
    const initialFiles = ids.length === 0 ? "" : `, and is initialised with its files (${ids.join(", ")})`;
    note(
      "folder",
      `${relation} the ${isFile ? "file" : "folder"} '${path}' on this machine${initialFiles}`,
      "copy the files into the volume",
    );
  }
  if (volume.backup !== undefined)
    note(
      "x-davit.backup",
      `Kubernetes makes no backups (${formatValue(volume.backup)})`,
      "use a program such as Velero",
    );
  if (volume.external) {
    note(
      "external",
      `a claim named ${name} must exist already`,
      "create the claim, or remove 'external' from the volume",
    );
    const isPinned = isNodeLocalVolume(volume);
    return {
      kind: "claim",
      name,
      isClaimTemplate: false,
      isReadWriteMany: false,
      shouldCreate: false,
      isPinned,
      colocatedServices: colocatedServicesOf(volume, services),
    };
  }
  const driverPlan = volume.driver === "local" ? localPlan(volume, name, note) : undefined;
  if (driverPlan !== undefined) return driverPlan;
  if (volume.driver !== "local")
    note(
      "driver",
      `the driver ${volume.driver} is only for Docker: Kubernetes uses a storage class`,
      "choose one with --storage-class",
    );
  if (services.every((service) => service.mode.kind === "global" || service.mode.kind === "global-job")) {
    note(
      "nodes",
      "a global service mounts it, so each node needs its own: it becomes a directory on the node",
      "use your cluster's driver for local volumes, if it has one",
    );
    return { kind: "directory", path: `/var/lib/davit/volumes/${volume.name}`, shouldCreate: true };
  }
  return claimPlan(volume, name, services, note);
}

/**
 * Plans the claim for a volume. If a single pod uses a pinned volume (one on a node's local disk), the claim becomes a
 * StatefulSet's claim template. If several pods share a volume, they must either run on one node or use a ReadWriteMany
 * claim.
 */
function claimPlan(volume: VolumeSpec, name: string, services: readonly ServiceSpec[], note: AddNote): VolumePlan {
  if (volume.perReplica === true) {
    if (services.length > 1)
      note(
        "x-davit.per_replica",
        `${services.map((service) => shortName(service.name, volume.stack ?? "")).join(" and ")} share the data of each replica in davit: here each has its own`,
        "run them as containers of one pod",
      );
    return {
      kind: "claim",
      name,
      isClaimTemplate: true,
      isReadWriteMany: false,
      shouldCreate: true,
      isPinned: true,
      colocatedServices: [],
    };
  }
  const podCount = totalPodCount(services);
  const isPinned = isNodeLocalVolume(volume);
  const isClaimTemplate = isPinned && podCount === 1 && services[0]?.mode.kind === "replicated";
  const colocatedServices = colocatedServicesOf(volume, services);
  const isReadWriteMany = podCount > 1 && colocatedServices.length === 0;
  if (isReadWriteMany)
    note(
      "access",
      `${podCount === Infinity ? "pods on every node" : `${podCount} pods on any node`} mount it: the claim needs ReadWriteMany`,
      "choose a --storage-class that offers it, or use a separate volume for each service",
    );
  return { kind: "claim", name, isClaimTemplate, isReadWriteMany, shouldCreate: true, isPinned, colocatedServices };
}

/**
 * Returns the services that must run on one node to share a pinned volume. Returns an empty list if one of the
 * services is global, because a global service runs on every node.
 */
function colocatedServicesOf(volume: VolumeSpec, services: readonly ServiceSpec[]): readonly string[] {
  const podCount = totalPodCount(services);
  return isNodeLocalVolume(volume) && podCount > 1 && podCount < Infinity ? services.map(({ name }) => name) : [];
}

function totalPodCount(services: readonly ServiceSpec[]): number {
  return services.reduce((sum, { mode }) => sum + podCountOf(mode), 0);
}

function podCountOf(mode: ServiceSpec["mode"]): number {
  switch (mode.kind) {
    case "replicated":
      return Math.max(1, mode.replicas);
    case "replicated-job":
      return Math.max(1, Math.min(mode.completions, mode.concurrency));
    case "global":
    case "global-job":
      return Infinity;
  }
}

/** Derives a plan from the options of the local driver. Returns undefined for an ordinary Docker volume. */
function localPlan({ driverOpts }: VolumeSpec, name: string, note: AddNote): VolumePlan | undefined {
  const { type = "", device = "", o = "", ...otherOptions } = driverOpts;
  const options = o.split(",").filter((option) => option !== "");
  if (Object.keys(otherOptions).length > 0)
    note(
      "driver_opts",
      `${Object.keys(otherOptions).join(", ")}: Kubernetes has no such option`,
      "set it in the storage class",
    );
  if (type.startsWith("nfs")) return nfsPlan(name, device, options, type, note);
  if (options.includes("bind") && isSafePath(device)) return { kind: "directory", path: device, shouldCreate: false };
  if (type === "tmpfs") {
    const size = options.find((option) => option.startsWith("size="))?.slice("size=".length);
    note(
      "driver_opts",
      "each pod gets its own tmpfs volume, but in davit the tasks on a node share one",
      "use 'tmpfs' in the service",
    );
    return { kind: "memory", size: size === undefined ? undefined : sizeToQuantity(size) };
  }
  if (type !== "" || device !== "" || o !== "")
    note(
      "driver_opts",
      `type ${type === "" ? "none" : type} needs a storage class that mounts it`,
      "choose one with --storage-class",
    );
  return undefined;
}

function nfsPlan(
  name: string,
  device: string,
  options: readonly string[],
  type: string,
  note: AddNote,
): VolumePlan | undefined {
  const server = options.find((option) => option.startsWith("addr="))?.slice("addr=".length) ?? "";
  const path = device.replace(/^[^:/]*:/, "");
  if (server === "" || !isSafePath(path)) {
    note(
      "driver_opts",
      "the address of the NFS share is incomplete",
      "set 'o' to 'addr=SERVER' and 'device' to ':/path'",
    );
    return undefined;
  }
  const rest = options.filter((option) => !/^addr=|^(ro|rw)$/.test(option));
  const version = type === "nfs4" && !rest.some((option) => /^(nfs)?vers=/.test(option)) ? ["nfsvers=4"] : [];
  const share = { server, path, readOnly: options.includes("ro"), mountOptions: [...version, ...rest] };
  return { kind: "nfs", name, share };
}

/** Checks that a path is absolute and has no "..", as Kubernetes requires. */
export function isSafePath(path: string): boolean {
  return path.startsWith("/") && !path.split("/").includes("..");
}

/** Converts a size from a mount option, such as "64m", to a Kubernetes quantity. */
export function sizeToQuantity(text: string): string | undefined {
  const match = /^(\d+)([kmgt]?)(?:i?b)?$/i.exec(text);
  const unit = (match?.[2] ?? "").toUpperCase();
  return match === null ? undefined : `${match[1]}${unit === "" ? "" : `${unit}i`}`;
}

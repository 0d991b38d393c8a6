// Translates the mounts, secrets and configs of a Swarm container to davit's mounts, and describes the volumes that
// they need. Pure.

import { posix } from "node:path";
import type { Mount } from "#core/model/services/mounts.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import { defined, type References, SECRETS_FOLDER, splitStackLabel, unlessEmpty } from "./conventions.ts";
import { invalidField, quote, unsupported } from "./shapes.ts";
import type { SwarmContainerSpec, SwarmFile, SwarmMount } from "./swarm-types.ts";

const PATH = "TaskTemplate.ContainerSpec";
const DEFAULT_FILE_MODE = 0o444;

/** `service` is the service's full name. */
export function fromSwarmMounts(container: SwarmContainerSpec, service: string, { secrets }: References): Mount[] {
  const mounts = [
    ...(container.Mounts ?? []).map((mount, index) => fromMount(mount, service, `${PATH}.Mounts[${index}]`)),
    ...(container.Secrets ?? []).map(({ File, SecretID, SecretName }, index): Mount => {
      const secret = SecretName || secrets.find(({ id }) => id === SecretID)?.name;
      if (secret === undefined) throw invalidField(`${PATH}.Secrets[${index}]`, "needs a SecretName");
      return { kind: "secret", secret, ...fromFile(File, SECRETS_FOLDER, `${PATH}.Secrets[${index}].File`) };
    }),
    ...(container.Configs ?? []).map(({ File, ConfigID, ConfigName = "" }, index): Mount => {
      if (!ConfigID) throw invalidField(`${PATH}.Configs[${index}]`, "needs a ConfigID");
      const file = fromFile(File, "/", `${PATH}.Configs[${index}].File`);
      return { kind: "config", config: ConfigID, name: ConfigName, ...file };
    }),
  ];
  const twice = mounts.find(({ target }, index) => mounts.findIndex((other) => other.target === target) < index);
  if (twice !== undefined) throw invalidField(PATH, `has two mounts at ${quote(twice.target)}`);
  return mounts;
}

/**
 * Returns the volumes that the container mounts. `docker stack deploy` puts the stack's label on the volumes that the
 * Compose file declares. So in a stack, a named volume without that label is external.
 */
export function volumesOf(container: SwarmContainerSpec, service: string, stack: string | undefined): VolumeSpec[] {
  const volumes = (container.Mounts ?? [])
    .filter(({ Type }) => Type === "volume")
    .map((mount): VolumeSpec => {
      const { Labels, DriverConfig } = mount.VolumeOptions ?? {};
      const { labels, stack: owner } = splitStackLabel(Labels);
      return {
        name: volumeNameOf(mount, service),
        ...defined({ stack }),
        driver: DriverConfig?.Name || "local",
        driverOpts: DriverConfig?.Options ?? {},
        labels,
        external: stack !== undefined && owner !== stack && Boolean(mount.Source),
      };
    });
  return [...new Map(volumes.map((volume) => [volume.name, volume])).values()];
}

/** An anonymous volume is named after its service and path, as in a Compose file. */
function volumeNameOf({ Source, Target = "" }: SwarmMount, service: string): string {
  if (Source?.includes("{{") === true)
    throw unsupported(
      `placeholders in the name of the volume ${quote(Source)}`,
      "set x-davit.per_replica on the volume in a Compose file, and run `davit deploy`",
    );
  return Source || `${service}${cleanPath(Target).replaceAll(/[^a-zA-Z0-9_.-]+/g, "-")}`;
}

function cleanPath(path: string): string {
  return posix.normalize(path).replace(/(?<=.)\/$/, "");
}

function fromMount(mount: SwarmMount, service: string, path: string): Mount {
  const { Type = "bind", Source = "", Target = "", ReadOnly: readOnly = false } = mount;
  if (!Target.startsWith("/")) throw invalidField(`${path}.Target`, "must be an absolute path");
  const target = cleanPath(Target);
  const { BindOptions, VolumeOptions, TmpfsOptions } = mount;
  for (const [type, options] of Object.entries({ bind: BindOptions, volume: VolumeOptions, tmpfs: TmpfsOptions }))
    if (type !== Type && unlessEmpty(options) !== undefined)
      throw invalidField(path, `has options for the type ${type}, but its type is ${Type}`);
  if (Type === "volume") {
    const options = { noCopy: VolumeOptions?.NoCopy || undefined, subpath: VolumeOptions?.Subpath || undefined };
    return { kind: "volume", volume: volumeNameOf(mount, service), target, readOnly, ...defined(options) };
  }
  if (Type === "tmpfs") {
    if (Source !== "") throw invalidField(`${path}.Source`, "must be empty for a tmpfs");
    const { SizeBytes, Mode, Options = [] } = TmpfsOptions ?? {};
    const options = unlessEmpty([...(readOnly ? ["ro"] : []), ...Options.map((option) => option.join("="))]);
    return {
      kind: "tmpfs",
      target,
      ...defined({ sizeBytes: SizeBytes || undefined, mode: Mode || undefined, options }),
    };
  }
  if (!Source.startsWith("/")) throw invalidField(`${path}.Source`, "must be an absolute path");
  const options = { createSource: BindOptions?.CreateMountpoint || undefined, propagation: BindOptions?.Propagation };
  return { kind: "bind", source: Source, target, readOnly, ...defined(options) };
}

function fromFile(file: SwarmFile | undefined, folder: string, path: string) {
  if (!file?.Name) throw invalidField(path, "needs a Name");
  const idOf = (field: "UID" | "GID"): number | undefined => {
    if (!/^\d{0,10}$/.test(file[field] ?? "")) throw invalidField(`${path}.${field}`, "must be a number");
    return Number(file[field] ?? "") || undefined;
  };
  return {
    target: cleanPath(file.Name.startsWith("/") ? file.Name : folder + file.Name),
    mode: file.Mode ?? DEFAULT_FILE_MODE,
    ...defined({ uid: idOf("UID"), gid: idOf("GID") }),
  };
}

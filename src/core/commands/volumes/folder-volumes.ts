// Maps bind-mounted folders next to the Compose file to volumes. The first deployment creates the volumes and stores
// which volume belongs to which folder, so later deployments from any machine use the same data. Pure.

import { DavitError } from "../../base/errors.ts";
import { usedConfigIds } from "../../facts/services/used-configs.ts";
import type { Volume } from "../../model/records.ts";
import type { Mount } from "../../model/services/mounts.ts";
import type { ServiceSpec, StackSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import { unusedVolumeName } from "../../model/volumes/folder-volume.ts";
import type { State } from "../../model/world.ts";
import { withEditsInMounts } from "./volume-edits.ts";
import { withSettings } from "./volume-settings.ts";

/**
 * Assigns each folder its existing volume, or a new volume with an unused name. `isDevice` means that the Compose file
 * declares a volume with the folder as its `device` option.
 */
export function resolveFolderVolumes(state: State, spec: StackSpec, hash: (text: string) => string): StackSpec {
  const folderVolumes = [...state.volume.values()].filter(
    ({ stack, folder }) => stack === spec.name && folder !== undefined,
  );
  const declaredVolumes = spec.volumes.filter(({ folder }) => folder === undefined);
  for (const { name } of declaredVolumes) throwIfNameConflict(folderVolumes.find((volume) => volume.name === name));
  if (declaredVolumes.length === spec.volumes.length) return spec;
  const byFolder = new Map(folderVolumes.map((volume) => [volume.folder?.path, volume]));
  const usedNames = new Set([...declaredVolumes, ...state.volume.values()].map(({ name }) => name));
  const reusable = new Map(
    [...state.volume.values()]
      .filter((volume) => isReusableByName(volume, spec))
      .map((volume) => [volume.name, volume]),
  );
  const names = new Map<string, string>();
  const volumes = spec.volumes.map((volume): VolumeSpec => {
    if (volume.folder === undefined) return volume;
    const { path, isDevice } = volume.folder;
    const legacyVolume = isDevice === true ? legacyDeviceVolume(state, volume) : undefined;
    if (legacyVolume !== undefined) return withSettings(legacyVolume, volume);
    const possibleNames = [unusedVolumeName(volume.name, path, new Set([volume.name]), hash), volume.name];
    const existing = byFolder.get(path) ?? possibleNames.flatMap((name) => reusable.get(name) ?? [])[0];
    const name = existing?.name ?? unusedVolumeName(volume.name, path, usedNames, hash);
    reusable.delete(name);
    names.set(volume.name, name);
    const hasNewFiles = existing?.folder !== undefined && volume.folder.digest !== undefined;
    if (existing === undefined || hasNewFiles) return { ...volume, name };
    return { ...volume, name, folder: { path, ...(volume.folder.isFile === true && { isFile: true }) } };
  });
  const services = spec.services.map((service) =>
    withEditsInMounts(state, withRenamedVolumes(service, names), volumes),
  );
  return { ...spec, volumes, services, ...withoutUnneededConfigs(spec, volumes) };
}

/**
 * Whether a folder without a volume gets this one if their names match. A volume that was restored, found on a host or
 * reconstructed has no record of its folder. And a folder's path changes from `./data` to `../data` if the Compose file moves.
 */
function isReusableByName({ name, stack, folder, isUnclaimed, isReconstructed }: Volume, spec: StackSpec): boolean {
  const isTaken = spec.volumes.some((other) =>
    other.folder === undefined ? other.name === name : other.folder.path === folder?.path,
  );
  return !isTaken && (isUnclaimed === true || (stack === spec.name && (isReconstructed ?? folder) !== undefined));
}

/**
 * Returns the existing volume if an earlier davit release created it. Earlier releases treated a `device` path as a
 * folder on the node, not on the user's machine. Such a volume is therefore kept as it is.
 */
function legacyDeviceVolume(state: State, { name, stack }: VolumeSpec): VolumeSpec | undefined {
  const legacyVolume = [...state.volume.values()].find((volume) => volume.name === name && volume.stack === stack);
  if (
    legacyVolume === undefined ||
    legacyVolume.folder !== undefined ||
    legacyVolume.driverOpts["device"]?.startsWith("/") !== true
  )
    return undefined;
  const { id: _id, index: _index, createdAtMs: _created, ...spec } = legacyVolume;
  return spec;
}

/**
 * A new folder volume starts with the folder's files. They are sent as configs, whose IDs are listed in `folder.parts`.
 * This function drops those configs for volumes that already exist.
 */
function withoutUnneededConfigs(spec: StackSpec, volumes: readonly VolumeSpec[]): Pick<StackSpec, "configs"> {
  const configIdsOf = (list: readonly VolumeSpec[]): readonly string[] =>
    list.flatMap(({ folder }) => folder?.parts ?? []);
  const mountedIds = usedConfigIds(spec.services.map(({ template }) => template));
  const initialFileIds = new Set(configIdsOf(volumes));
  const unneededIds = new Set(configIdsOf(spec.volumes).filter((id) => !initialFileIds.has(id) && !mountedIds.has(id)));
  return spec.configs === undefined ? {} : { configs: spec.configs.filter(({ id }) => !unneededIds.has(id)) };
}

/** Throws because a declared volume has the same name as this folder volume. Does nothing if `volume` is undefined. */
function throwIfNameConflict(volume: Volume | undefined): void {
  if (volume === undefined) return;
  const { name, folder, stack } = volume;
  throw new DavitError(
    "conflict",
    `cannot deploy ${stack ?? ""}: volume ${name} already has the data of the folder '${folder?.path ?? ""}'`,
    {
      hint: `to go on with that data, add this line to the declared volume: driver_opts: { type: none, o: bind, device: ${JSON.stringify(folder?.path)} }\nFor a new, empty volume, give the declared one another name`,
    },
  );
}

function withRenamedVolumes(service: ServiceSpec, names: ReadonlyMap<string, string>): ServiceSpec {
  const { template } = service;
  const { mounts } = template.container;
  if (!mounts.some((mount) => mount.kind === "volume" && (names.get(mount.volume) ?? mount.volume) !== mount.volume))
    return service;
  const renamedMounts = mounts.map((mount): Mount =>
    mount.kind === "volume" ? { ...mount, volume: names.get(mount.volume) ?? mount.volume } : mount,
  );
  return { ...service, template: { ...template, container: { ...template.container, mounts: renamedMounts } } };
}

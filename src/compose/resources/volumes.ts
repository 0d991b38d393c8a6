// Reads the top-level `volumes` of a Compose file, and generates names for volumes that have none. Pure.

import { optionalField } from "#core/base/optional-field.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import { unusedVolumeName } from "#core/model/volumes/folder-volume.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import { bindsFolder, startsWithPwdOrHome } from "../tree/paths.ts";
import { readExternal } from "../values/external.ts";
import { nonExtensionEntries, type ComposeReader } from "../values/reader.ts";
import { type BackupContext, readBackup } from "./volume-backup.ts";

/** `folder` is set if the `device` of the volume is a local folder. */
type DeclaredVolume = { readonly spec: VolumeSpec; readonly folder?: string };
/** Volumes by their keys in the Compose file. */
export type DeclaredVolumes = ReadonlyMap<string, DeclaredVolume>;

export function readVolumes(context: BackupContext, root: MapNode, stack: string): DeclaredVolumes {
  const { reader } = context;
  const volumes = new Map<string, DeclaredVolume>();
  for (const [key, { keyAt, node }] of nonExtensionEntries(reader.map(get(root, "volumes"), "volumes"))) {
    const path = `volumes.${key}`;
    const map = reader.section(node, path, "volumes.*");
    const { external, name } = readExternal(reader, map, path);
    for (const option of ["driver", "driver_opts", "labels"])
      if (external && nonNull(get(map, option)) !== undefined)
        reader.reportProblem(
          keyAt,
          `${path}.${option}`,
          "cannot be combined with 'external', because an external volume already exists",
        );
    const driver = reader.text(get(map, "driver"), `${path}.driver`) ?? "local";
    const extension = reader.section(get(map, "x-davit"), `${path}.x-davit`, "volumes.*.x-davit");
    const isPerReplica = reader.bool(get(extension, "per_replica"), `${path}.x-davit.per_replica`) === true;
    const backup = readBackup(context, get(extension, "backup"), `${path}.x-davit.backup`, { root, stack });
    const spec = {
      name: name ?? (external ? key : `${stack}_${key}`),
      stack,
      driver: driver === "default" || driver === "" ? "local" : driver,
      driverOpts: reader.textMap(get(map, "driver_opts"), `${path}.driver_opts`),
      labels: reader.textMap(get(map, "labels"), `${path}.labels`),
      external,
      ...(isPerReplica ? { perReplica: true as const } : {}),
      ...optionalField("backup", backup),
      ...readReplication(reader, extension, `${path}.x-davit`),
    };
    const folder = deviceFolder(get(map, "driver_opts"));
    volumes.set(key, { spec, ...optionalField("folder", folder) });
  }
  return volumes;
}

/**
 * Reads the settings for keeping a standby copy of the volume on a second node.
 * Example: `{copies: 2, copy_every: 10m, auto_promote: 1h}`. To promote the copy means to start the volume's services
 * from it. `extension` is the volume's `x-davit` section.
 */
function readReplication(
  reader: ComposeReader,
  extension: MapNode | undefined,
  path: string,
): Pick<VolumeSpec, "copy"> {
  const copies = reader.number(get(extension, "copies"), `${path}.copies`, { min: 1, max: 2, integerOnly: true }) ?? 1;
  const everyMs = reader.duration(get(extension, "copy_every"), `${path}.copy_every`);
  const promoteMs = reader.duration(get(extension, "auto_promote"), `${path}.auto_promote`);
  if (copies === 2)
    return {
      copy: {
        ...optionalField("everyMs", everyMs),
        ...optionalField("promoteMs", promoteMs),
      },
    };
  for (const key of ["copy_every", "auto_promote"]) {
    const entry = extension?.entries.get(key);
    if (entry !== undefined) reader.reportProblem(entry.keyAt, `${path}.${key}`, "works only with copies: 2");
  }
  return {};
}

/** The maximum length of the part of a volume name that is derived from a path. */
const MAX_NAME_LENGTH = 100;

export type VolumeNamingContext = {
  readonly stack: string;
  /** Returns the SHA-256 hash in lower-case hex. */
  readonly hash: (bytes: Uint8Array) => string;
  /** The full volume names already used in the stack. New names are added to this set. */
  readonly usedNames: Set<string>;
};

/**
 * Derives a volume name from a path: `./data/db` → `shop_data-db`. If that name is already taken, `id` is used to make
 * the name unique. `ownName` is a used name that this volume may have.
 */
export function nameVolume(
  { stack, hash, usedNames }: VolumeNamingContext,
  path: string,
  id: string,
  ownName?: string,
): string {
  const part = path
    .replaceAll(/[^a-zA-Z0-9_.-]+/g, "-")
    .replace(/^[^a-zA-Z0-9]+/, "")
    .slice(0, MAX_NAME_LENGTH);
  const preferredName = `${stack}_${part === "" ? "folder" : part}`;
  if (preferredName === ownName) return ownName;
  const name = unusedVolumeName(preferredName, id, usedNames, (text) => hash(new TextEncoder().encode(text)));
  usedNames.add(name);
  return name;
}

/** Returns the `device` of a volume if it is a folder on the local machine. */
function deviceFolder(options: ComposeNode | undefined): string | undefined {
  const device = bindsFolder(options) ? get(options, "device") : undefined;
  if (device?.kind !== "scalar" || device.text === "") return undefined;
  return device.text.startsWith("/") && !startsWithPwdOrHome(device) ? undefined : device.text;
}

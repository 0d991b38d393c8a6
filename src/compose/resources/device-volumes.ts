// Finds the declared volume whose `device` is a local folder. Its settings apply to that folder's volume, whether services
// mount it by its name or by its path. Warns of each key that cannot apply. Pure.

import { deepEqual } from "#core/base/canonical.ts";
import { hasBackupOrReplica } from "#core/commands/volumes/volume-settings.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import { mapAt, type MapNode } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";

/** A declared volume with its key in the Compose file. `folder` is the normalized path of its device. */
export type DeviceVolume = { readonly key: string; readonly spec: VolumeSpec; readonly folder: string };

/** The field of the specification that each key sets. `driver_opts` is special, because it also names the folder. */
const FIELD_BY_KEY = {
  name: "name",
  driver: "driver",
  labels: "labels",
  "x-davit.per_replica": "perReplica",
  "x-davit.backup": "backup",
  "x-davit.copies": "copy",
} as const satisfies Record<string, keyof VolumeSpec>;

/** Of several volumes with one folder, the first that protects its data counts. */
export function findDevice(devices: readonly DeviceVolume[], folder: string): VolumeSpec | undefined {
  const specs = devices.flatMap((device) => (device.folder === folder ? device.spec : []));
  return specs.find(hasBackupOrReplica) ?? specs[0];
}

/** `volumes` are the volumes of all mounted folders. */
export function warnOfUnusedDeviceKeys(
  reader: ComposeReader,
  root: MapNode,
  devices: readonly DeviceVolume[],
  volumes: readonly VolumeSpec[],
): void {
  for (const { key, spec, folder } of devices) {
    const volume = volumes.find((one) => one.folder?.path === folder);
    const reason =
      volume === undefined
        ? `no active service mounts '${folder}' as a volume of its own`
        : `davit keeps '${folder}' in a single, ordinary volume, ${volume.name}`;
    const declaration = mapAt(mapAt(root, "volumes"), key);
    for (const path of unusedKeys(spec, volume)) {
      const [first = "", second] = path.split(".");
      const entry = (second === undefined ? declaration : mapAt(declaration, first))?.entries.get(second ?? first);
      if (entry !== undefined) reader.reportWarning(entry.keyAt, `volumes.${key}.${path}`, `has no effect: ${reason}`);
    }
  }
}

function unusedKeys(declared: VolumeSpec, volume: VolumeSpec | undefined): readonly string[] {
  const { type: _type, device: _device, o: flags = "", ...otherOptions } = declared.driverOpts;
  const hasOtherFlags = flags.split(",").some((flag) => flag !== "bind" && flag !== "rw");
  return [
    ...Object.entries(FIELD_BY_KEY).flatMap(([key, field]) => (deepEqual(declared[field], volume?.[field]) ? [] : key)),
    ...Object.keys(otherOptions).map((option) => `driver_opts.${option}`),
    ...(hasOtherFlags ? ["driver_opts.o"] : []),
  ];
}

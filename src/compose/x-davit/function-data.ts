// Reads `x-davit.function.data`, which names the volume that holds a function's state. The function then has one task
// that stops before its successor starts, and the volume's backups take consistent copies of its SQLite files. Pure.

import { DATA_FOLDER, FILE_VARIABLES, functionHas, snapshotCommand } from "#core/model/functions/function-files.ts";
import type { ServiceSpec, VolumeSpec } from "#core/model/services/service-spec.ts";
import type { ServiceContext } from "../resources/service-context.ts";
import type { ComposeNode } from "../tree/node.ts";
import { type KeyTable, keyRow } from "../values/key-row.ts";

export const FUNCTION_DATA_KEYS: KeyTable = {
  "services.*.x-davit.function.data": keyRow("davit", `the volume for the function's state, at ${DATA_FOLDER}`),
};

/**
 * Adds the data volume's mount and variables to a function. `node` is the value of the key `data`, or undefined if the
 * key is absent.
 */
export function withData(
  { reader, volumes }: ServiceContext,
  spec: ServiceSpec,
  node: ComposeNode | undefined,
  path: string,
): ServiceSpec {
  const key = reader.text(node, path);
  if (node === undefined || key === undefined) return spec;
  const declared = volumes.get(key);
  if (declared === undefined)
    reader.reportProblem(
      node.at,
      path,
      `volume '${key}' is not declared under volumes: at the top level${reader.didYouMean(key, volumes.keys())}`,
    );
  else if (declared.folder !== undefined || declared.spec.perReplica === true)
    reader.reportProblem(
      node.at,
      path,
      `volume '${key}' is a local folder or has per_replica: name an ordinary volume`,
    );
  const { container } = spec.template;
  const mount = { kind: "volume", volume: declared?.spec.name ?? key, target: DATA_FOLDER, readOnly: false } as const;
  const env = { DATA_DIR: DATA_FOLDER, ...container.env, [FILE_VARIABLES.data]: DATA_FOLDER };
  return {
    ...spec,
    template: { ...spec.template, container: { ...container, env, mounts: [...container.mounts, mount] } },
  };
}

/**
 * Adds the commands for SQLite files to the backups of a function's data, unless the user has set `before` or `after`.
 */
export function withSnapshots(volumes: readonly VolumeSpec[], services: readonly ServiceSpec[]): readonly VolumeSpec[] {
  return volumes.map((volume) => withSnapshotCommands(volume, services));
}

function withSnapshotCommands(volume: VolumeSpec, services: readonly ServiceSpec[]): VolumeSpec {
  const { backup } = volume;
  const owner = services.find(
    ({ template: { container } }) =>
      functionHas(container, "data") &&
      container.mounts.some(
        (mount) => mount.kind === "volume" && mount.volume === volume.name && mount.target === DATA_FOLDER,
      ),
  );
  if (backup === undefined || owner === undefined || (backup.before ?? backup.after) !== undefined) return volume;
  const commands = { service: owner.name, before: snapshotCommand("before"), after: snapshotCommand("after") };
  return { ...volume, backup: { ...backup, ...commands } };
}

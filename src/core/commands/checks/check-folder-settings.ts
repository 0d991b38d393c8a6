// Checks the settings of a local folder's volume. A file whose backups or second copy cannot start there is deployed
// without them and with a warning, because it may be deployed already. Once they run, errors are refused. Pure.

import { volumeViolations } from "../../grants/missing-grants.ts";
import { StackScope } from "../../grants/stack-scope.ts";
import { renderGrants } from "../../model/access/grants.ts";
import type { ServiceSpec, StackSpec, VolumeSpec } from "../../model/services/service-spec.ts";
import { type State, volumeByName } from "../../model/world.ts";
import type { CommandContext } from "../base/command.ts";
import { validateBackup } from "./check-backups.ts";
import { validateVolumeReplicas } from "./check-volume-replicas.ts";

type Deployment = {
  readonly desired: StackSpec;
  /** The same stack, with the volumes that its folders have in the cluster, in the same order. */
  readonly resolved: StackSpec;
  /** The stack's services that stay as they are. */
  readonly keptServices: readonly ServiceSpec[];
};

export type CheckedStack = { readonly spec: StackSpec; readonly warnings: readonly string[] };

export function withUsableFolderSettings(
  state: State,
  { desired, resolved, keptServices }: Deployment,
  context: CommandContext,
): CheckedStack {
  const warnings: string[] = [];
  const volumes = resolved.volumes.map((volume, index): VolumeSpec => {
    const declared = desired.volumes[index];
    if (declared?.folder === undefined) return volume;
    const { backup, copy, ...plain } = volume;
    const { name } = volume;
    if (declared.folder.isDevice === true && declared.name !== name)
      warnings.push(
        `the volume of '${declared.folder.path}' has the name ${name}, not ${declared.name}. Declare it with 'name: ${name}', so that a new cluster finds its data and backups`,
      );
    const existing = volumeByName(state, name);
    const backupErrors = existing?.backup
      ? []
      : [
          ...validateBackup(volume, [...resolved.services, ...keptServices], context).map(({ message }) => message),
          ...(backup && context.isConfined ? missingBackupGrants(new StackScope(state, resolved.name), volume) : []),
        ];
    const copyErrors = existing?.copy ? [] : validateVolumeReplicas({ ...resolved, volumes: [volume] });
    warnings.push(
      ...backupErrors.map((message) => `volume ${name} gets no backups: ${message}`),
      ...copyErrors.map(({ message }) => `volume ${name} gets no second copy: ${message}`),
    );
    return {
      ...plain,
      ...(backup && backupErrors.length === 0 && { backup }),
      ...(copy && copyErrors.length === 0 && { copy }),
    };
  });
  return { spec: { ...resolved, volumes }, warnings };
}

/** If the volume lacks a grant for another reason, the deployment is refused later. */
function missingBackupGrants(scope: StackScope, volume: VolumeSpec): readonly string[] {
  return volumeViolations(scope, volume).map(
    ({ what, grant }) =>
      `the token is confined, and the volume ${what}${grant === undefined ? "" : `. Ask an admin for: \`davit grant add ${scope.stack} ${renderGrants([grant])}\``}`,
  );
}

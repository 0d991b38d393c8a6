// Keeps davit from advising an admin to hand another stack's backups to a confined token. A repository finds backups by
// the volume's name only, and a name such as `shop_a_data` fits both the stack `shop` and a removed `shop_a`. Pure.

import { confinedPatternsOf } from "../../facts/access/confined-stacks.ts";
import { fitsOneStack, grantsOf } from "../../grants/stack-scope.ts";
import { isGranted } from "../../model/access/grants.ts";
import type { Volume } from "../../model/records.ts";
import type { BackupFailureText } from "../../model/volumes/volume-backup.ts";
import type { State } from "../../model/world.ts";

export function mayBeOtherStacksBackups(state: State, { name, stack }: Volume, failure: BackupFailureText): boolean {
  if (failure.hasEarlierBackups !== true || stack === undefined || fitsOneStack(name)) return false;
  return confinedPatternsOf(state, stack).length > 0 && !isGranted(grantsOf(state, stack), `volume=${name}`);
}

/** Returns the failure's message, or another one if that advises to restore or displace what may be another stack's. */
export function describeBackupFailure(state: State, volume: Volume | undefined, failure: BackupFailureText): string {
  if (volume === undefined || !mayBeOtherStacksBackups(state, volume, failure)) return failure.message;
  return `the volume is new to davit, but its repository has backups of an earlier volume named ${volume.name}. They may be another stack's, and ${volume.stack} has or had a confined token. Give the volume another name. If ${volume.stack} may have that data, an admin can run \`davit grant add ${volume.stack} volume=${volume.name}\``;
}

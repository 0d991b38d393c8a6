// Finds the backups that the user selects with `--from` and `--from-volume`. The volume that was backed up may have
// been removed or renamed since, so this works without a record of that volume. Pure.

import { DavitError } from "../../base/errors.ts";
import type { Volume } from "../../model/records.ts";
import { VOLUME_NAME } from "../../model/services/mounts.ts";
import { parseRepository, REPOSITORY_FORMS } from "../../model/volumes/backup-repository.ts";
import { type BackupLogin, type BackupSource, PASSWORD_SECRET } from "../../model/volumes/volume-backup.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { VARIABLE_NAME_PATTERN } from "../checks/check-backups.ts";

/** The settings of a backup source that the user has specified. */
export type BackupSourceInput = Partial<BackupSource>;

/**
 * Fills in the settings for a restore. `name` is the target volume. Missing settings come from the volume that was
 * backed up. If that volume no longer exists, they come from the target volume. Throws `invalid_input` if there is no
 * valid repository.
 */
export function resolveBackupSource(
  state: State,
  name: string,
  input: BackupSourceInput,
  fallbackRepository?: string,
): BackupSource {
  const { volume = name } = input;
  const known = [volume, name].flatMap((candidate) => knownSettings(state, candidate));
  const defaults = known.find(({ repository }) => repository === input.repository) ?? known[0];
  const { repository = fallbackRepository, password = PASSWORD_SECRET, secretEnv, sshKey } = { ...defaults, ...input };
  const invalidInputError = (reason: string, hint: string): DavitError =>
    new DavitError("invalid_input", `cannot read the backups of ${volume}: ${reason}`, { hint });
  if (!VOLUME_NAME.test(volume))
    throw invalidInputError("this is not a volume name", "write its full name, such as shop_data");
  if (repository === undefined)
    throw invalidInputError("the backup repository is not known", "name it with --from PLACE");
  if (parseRepository(repository) === undefined)
    throw invalidInputError(`'${repository}' is not a valid backup repository`, `write one of ${REPOSITORY_FORMS}`);
  const badVariable = invalidVariableOf({ secretEnv: secretEnv ?? {} });
  if (badVariable !== undefined)
    throw invalidInputError(`'${badVariable}' is not a variable name`, "write VARIABLE=SECRET");
  return {
    repository,
    volume,
    password,
    ...(secretEnv === undefined ? {} : { secretEnv }),
    ...(sshKey === undefined ? {} : { sshKey }),
  };
}

export function invalidVariableOf({ secretEnv = {} }: BackupLogin): string | undefined {
  return Object.keys(secretEnv).find((variable) => !VARIABLE_NAME_PATTERN.test(variable));
}

/**
 * Lists a volume's known backup settings: first the settings of its last backup, then the settings in its Compose file.
 */
export function knownSettings(state: State, name: string): readonly BackupSourceInput[] {
  const volume = volumeByName(state, name);
  if (volume === undefined) return [];
  return [state.volumeBackup.get(volume.id)?.usedSettings, volume.backup].filter((settings) => settings !== undefined);
}

/**
 * Returns the record for a volume that is restored before its stack is deployed. The volume is "unclaimed" because no
 * stack owns it yet.
 */
export function unclaimedVolume(name: string, id: Volume["id"], nowMs: number): Omit<Volume, "index"> {
  if (!VOLUME_NAME.test(name)) throw new DavitError("invalid_input", `cannot restore ${name}: it is not a volume name`);
  if (/\.\d+$/.test(name))
    throw new DavitError(
      "conflict",
      `cannot restore ${name}: a per-replica volume can only be restored after its service is deployed`,
      {
        hint: "deploy the stack first. davit does not back up the stack's new volumes until they are restored",
      },
    );
  return {
    id,
    name,
    driver: "local",
    driverOpts: {},
    labels: {},
    external: false,
    isUnclaimed: true,
    createdAtMs: nowMs,
  };
}

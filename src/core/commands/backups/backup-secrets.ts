// Resolves the passwords and keys for volume backups, which are stored as cluster secrets. If a user sets no repository
// password, davit generates one shared default, which `davit backup` saves with the coordinator's state. Pure.

import { loginOf } from "../../backups/login.ts";
import { DavitError } from "../../base/errors.ts";
import { hasConfinedWriter } from "../../facts/access/confined-stacks.ts";
import { hasBackupsEncryptedWith } from "../../facts/access/secret-users.ts";
import type { SecretValue } from "../../model/access/secret.ts";
import type { Volume } from "../../model/records.ts";
import { S3_KEY_VARIABLES } from "../../model/volumes/backup-repository.ts";
import { SSH_KEY_VARIABLE, type VolumeBackup, PASSWORD_SECRET } from "../../model/volumes/volume-backup.ts";
import { type State, volumeByName } from "../../model/world.ts";
import { findSecretByName, storeSecret } from "../access/secret-values.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type CommandContext, type CommandOutcome, unchanged } from "../base/command.ts";

/**
 * Stores the generated password unless one exists. Throws `not_found` if the secret was deleted although backups are
 * encrypted with it.
 */
export function ensureDefaultPassword(state: State, value: SecretValue, context: CommandContext): CommandOutcome<void> {
  if (findSecretByName(state, PASSWORD_SECRET) !== undefined) return unchanged(undefined);
  const encryptedVolume = [...state.volume.values()].find((volume) =>
    hasBackupsEncryptedWith(state, volume, PASSWORD_SECRET),
  );
  if (encryptedVolume !== undefined)
    throw new DavitError(
      "not_found",
      `the secret ${PASSWORD_SECRET} is missing, but the backups of ${encryptedVolume.name} are encrypted with it`,
      {
        hint: `create it again with its old value: \`davit secret create ${PASSWORD_SECRET}\``,
      },
    );
  const changeSet = new ChangeSet();
  storeSecret(state, { name: PASSWORD_SECRET, value }, undefined, context, changeSet);
  return changeSet.finish(undefined);
}

/**
 * Whether the volume's password is one that davit once generated at random. No user knows such a password, so it
 * is lost if the coordinator is restored from an older backup. Both passwords are in Base64.
 */
export function isRandomPassword(volume: Volume, password: string, derivedPassword: string): boolean {
  return (
    passwordSecretOf(volume) === PASSWORD_SECRET &&
    password !== derivedPassword &&
    /^[0-9a-f]{64}$/.test(atob(password))
  );
}

/** Whether the backups may have only a password that davit has generated, and that is lost with the cluster. */
export function lacksRecoveryPassword({ usedSettings, lastBackup }: VolumeBackup): boolean {
  return (
    usedSettings?.password === PASSWORD_SECRET && lastBackup !== undefined && lastBackup.hasRecoveryPassword !== true
  );
}

/** Returns the name of the secret that holds the password of a volume's repository. */
function passwordSecretOf({ backup }: Pick<Volume, "backup">): string {
  return backup?.password ?? PASSWORD_SECRET;
}

/**
 * Returns the settings that a later restore needs to read the volume's next backup. They are stored in the backup
 * record's `usedSettings` field.
 */
export function repositoryAccess(volume: Pick<Volume, "backup">): NonNullable<VolumeBackup["usedSettings"]> {
  return { repository: volume.backup?.repository ?? "", password: passwordSecretOf(volume), ...loginOf(volume.backup) };
}

/** Returns the environment variables for restic, with Base64 values. Throws `not_found` if a secret is missing. */
export function backupSecrets(
  state: State,
  volume: Pick<Volume, "name" | "backup">,
  decrypt: (encrypted: string) => string,
): Readonly<Record<string, string>> {
  const { secretEnv = {}, sshKey } = volume.backup ?? {};
  const secretByVariable = {
    ...secretEnv,
    RESTIC_PASSWORD: passwordSecretOf(volume),
    ...(sshKey === undefined ? {} : { [SSH_KEY_VARIABLE]: sshKey }),
  };
  return Object.fromEntries(
    Object.entries(secretByVariable).map(([variable, name]) => {
      const value = state.secretValue.get(findSecretByName(state, name)?.value ?? "");
      if (value !== undefined) return [variable, decrypt(value.sealed)];
      const generator = volumeByName(state, volume.name)
        ? `\`davit volume backup ${volume.name}\``
        : "A volume's backup";
      const advice =
        name === PASSWORD_SECRET
          ? `${generator} generates it, for the first backup and after a restore of the coordinator. For the backups of an earlier cluster, give its recovery key or their password to \`davit secret create ${name}\``
          : `Create it: \`davit secret create ${name}\``;
      throw new DavitError(
        "not_found",
        `the backups of ${volume.name} need the secret ${name}, which does not exist. ${advice}`,
      );
    }),
  );
}

/**
 * Throws `invalid_input` if a volume of a confined token's stack has an empty key for S3. restic takes that for no key,
 * and would use the node's credentials. `secrets` is the result of `backupSecrets`.
 */
export function checkKeysAreNotEmpty(state: State, volume: Volume, secrets: Readonly<Record<string, string>>): void {
  // Line breaks and zero bytes are dropped before restic gets the value.
  const variable = S3_KEY_VARIABLES.find((name) => name in secrets && /^[\s\0]*$/.test(atob(secrets[name] ?? "")));
  if (variable === undefined || !hasConfinedWriter(state, volume.stack)) return;
  throw new DavitError(
    "invalid_input",
    `the backups of ${volume.name} need ${variable}, but its secret ${volume.backup?.secretEnv?.[variable]} is empty. Give that secret a value`,
  );
}

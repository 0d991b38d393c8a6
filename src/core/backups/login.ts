// Checks the login that a command gives for a backup server, and explains a failure without one. Pure.

import { DavitError } from "../base/errors.ts";
import { quoteWord } from "../base/shell-word.ts";
import type { Volume } from "../model/records.ts";
import { parseRepository, S3_KEY_VARIABLES } from "../model/volumes/backup-repository.ts";
import type { BackupLogin, VolumeBackup } from "../model/volumes/volume-backup.ts";

/** Returns only the login of these settings. */
export function loginOf({ secretEnv, sshKey }: BackupLogin = {}): BackupLogin {
  return { ...(secretEnv && { secretEnv }), ...(sshKey !== undefined && { sshKey }) };
}

/** Returns the volume with the repository and the login that a command has named, unless its Compose file has one. */
export function withNamedRepository(volume: Volume, { repository, login }: Partial<VolumeBackup> = {}): Volume {
  return volume.backup !== undefined || repository === undefined
    ? volume
    : { ...volume, backup: { repository, ...login } };
}

export function secretNamesOf({ sshKey, secretEnv = {} }: BackupLogin): readonly string[] {
  return [...new Set([sshKey ?? [], Object.values(secretEnv)].flat())];
}

/** Returns the flags of a command that names this login. */
export function loginFlags({ sshKey, secretEnv = {} }: BackupLogin): readonly string[] {
  return [
    ...(sshKey === undefined ? [] : [`--ssh-key ${quoteWord(sshKey)}`]),
    ...Object.entries(secretEnv).map((pair) => `--secret-env ${quoteWord(pair.join("="))}`),
  ];
}

/** Throws `invalid_input` if a part of the login would have no effect. */
export function checkLoginFits(prefix: string, repository: string, { sshKey, secretEnv = {} }: BackupLogin): void {
  if (sshKey !== undefined && parseRepository(repository)?.kind !== "sftp")
    throw new DavitError("invalid_input", `${prefix}: ${repository} is no SFTP server, so it takes no key`, {
      hint: "leave out --ssh-key",
    });
  if (Object.hasOwn(secretEnv, "RESTIC_PASSWORD"))
    throw new DavitError("invalid_input", `${prefix}: davit sets RESTIC_PASSWORD itself`, {
      hint: "for a password of your own, set x-davit.backup.password in the Compose file",
    });
}

/**
 * Says how to give a login, if a command has named a server without one and no backup has arrived there yet. Such a
 * backup is still tried once, because the node's own SSH key or its role in a cloud may open the server.
 */
export function missingLoginAdvice(volume: Volume, record: VolumeBackup): string | undefined {
  const { repository = "", login = {}, usedSettings } = record;
  if (volume.backup !== undefined || usedSettings?.repository === repository || secretNamesOf(login).length > 0)
    return undefined;
  const command = `davit volume backup ${volume.name} --to ${quoteWord(repository)}`;
  const { kind } = parseRepository(repository) ?? {};
  if (kind === "sftp")
    return `Store a private SSH key for the account with \`davit secret create backup_key FILE\`, then run \`${command} --ssh-key backup_key\``;
  const [id, key] = S3_KEY_VARIABLES;
  return kind === "s3"
    ? `Store the keys with \`davit secret create s3_id\` and \`davit secret create s3_key\`, then run \`${command} --secret-env ${id}=s3_id --secret-env ${key}=s3_key\``
    : undefined;
}

// Removes unintended characters from the secrets that are passed to restic. A secret that was made from a text file
// ends with a line break. If the file came from Windows, it may also start with a byte order mark. Users do not intend
// these characters to be part of the password. Also replaces a recovery key, which no node may get. Pure.

import { asRecoveryKey, recoveryPassword } from "#auth/recovery-key.ts";
import { DavitError } from "#core/base/errors.ts";
import { SSH_KEY_VARIABLE } from "#core/model/volumes/volume-backup.ts";
import type { BackupTarget } from "./repository-client.ts";

/** Environment variables with Base64 values. */
type Secrets = Readonly<Record<string, string>>;

/** The UTF-8 byte order mark, with one character for each byte. */
const BOM_PATTERN = /^\u00EF\u00BB\u00BF/;

/** Throws `invalid_input` if a value is empty. */
export function cleanSecrets(secrets: Secrets): Secrets {
  const entries = Object.entries(secrets).map(([variable, encoded]) => {
    const text = asShellValue(atob(encoded))
      .replace(BOM_PATTERN, "")
      .replace(/[\r\n]+$/, "");
    if (text === "") throw new DavitError("invalid_input", `the secret for ${variable} is empty`);
    return [variable, btoa(variable === SSH_KEY_VARIABLE ? text.replaceAll("\r\n", "\n") : text)] as const;
  });
  return Object.fromEntries(entries);
}

/**
 * Returns the passwords that the target's secret can mean, in Base64: those to try in order, and the one that a new
 * repository gets. A recovery key means the password that is derived from it. Its own text comes after that only if it
 * may be an ordinary password: it lacks the key's groups, or the user has made it the password of a volume.
 */
export function passwordsOf({ secrets, sourceVolumeName, isPasswordInUse }: BackupTarget): {
  readonly candidates: readonly string[];
  readonly forNewRepository: string;
} {
  const password = cleanSecrets(secrets)["RESTIC_PASSWORD"] ?? "";
  const literals = [...new Set([password, legacyPassword(secrets)])];
  const key = asRecoveryKey(atob(password));
  if (key === undefined) return { candidates: literals, forNewRepository: password };
  const derived = btoa(recoveryPassword(key, sourceVolumeName));
  const hasFormOfKey = atob(password).trim().toUpperCase().replaceAll(" ", "-") === key;
  return {
    candidates: hasFormOfKey && isPasswordInUse !== true ? [derived] : [derived, ...literals],
    forNewRepository: hasFormOfKey ? derived : password,
  };
}

/**
 * Returns the password as davit 0.2.0 passed it to restic: any carriage return or byte order mark in the secret is
 * kept.
 */
export function legacyPassword(secrets: Secrets): string {
  return btoa(asShellValue(atob(secrets["RESTIC_PASSWORD"] ?? "")));
}

/** Drops what a shell drops when it reads a value: NUL bytes and trailing line feeds. */
function asShellValue(text: string): string {
  return text.replaceAll("\0", "").replace(/\n+$/, "");
}

// Removes unintended characters from the secrets that are passed to restic. A secret that was made from a text file
// ends with a line break. If the file came from Windows, it may also start with a byte order mark. Users do not intend
// these characters to be part of the password. Pure.

import { DavitError } from "../../core/model/errors.ts";
import { SSH_KEY_VARIABLE } from "../../core/model/volume-backup.ts";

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

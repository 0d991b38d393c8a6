// Builds the command that decrypts a secret's file with the program `sops` or `age`.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Decrypter } from "#compose/resources/secrets.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** `stdin` carries private keys, which must not appear on a command line. */
export type DecryptCommand = { readonly argv: readonly string[]; readonly stdin?: string };

export function decryptCommand(tool: Decrypter, file: string, env: Environment): DecryptCommand {
  const text = readFileSync(file, "latin1");
  return tool === "sops" ? sopsCommand(file, text) : ageCommand(file, text, env);
}

/**
 * SOPS infers a file's format from its extension, and treats a file with an unknown extension as binary data. For such
 * a file, the command therefore states the format.
 */
function sopsCommand(file: string, text: string): DecryptCommand {
  const format = /\.(ya?ml|json|env|ini)$/.test(file) ? undefined : sopsFormatOf(text);
  const options = format === undefined ? [] : ["--input-type", format, "--output-type", format];
  return { argv: ["sops", "--decrypt", ...options, file] };
}

/** Returns undefined for binary data, which SOPS stores as JSON with the single value `data`. */
function sopsFormatOf(text: string): string | undefined {
  if (/^sops_version=/m.test(text)) return "dotenv";
  if (/^\[sops\]/m.test(text)) return "ini";
  if (/^sops:/m.test(text)) return "yaml";
  return /^\s*\{\s*"data":\s*"[^"]*",\s*"sops":/.test(text) ? undefined : "json";
}

/** `age` has no default location for keys, so pass it the keys that SOPS would use. */
function ageCommand(file: string, text: string, env: Environment): DecryptCommand {
  // `age` refuses keys if the file is encrypted with a passphrase.
  if (hasPassphrase(text)) return { argv: ["age", "--decrypt", file] };
  const home = env["HOME"] ?? "/";
  const configDirs = env["XDG_CONFIG_HOME"]
    ? [env["XDG_CONFIG_HOME"]]
    : [join(home, ".config"), join(home, "Library", "Application Support")];
  const keyFiles = [env["SOPS_AGE_KEY_FILE"] ?? "", ...configDirs.map((dir) => join(dir, "sops", "age", "keys.txt"))];
  const key = env["SOPS_AGE_KEY"];
  const identities = [...(key ? ["-"] : []), ...keyFiles.filter((path) => existsSync(path))];
  const argv = ["age", "--decrypt", ...identities.flatMap((identity) => ["--identity", identity]), file];
  return key ? { argv, stdin: key } : { argv };
}

/**
 * The second line of an `age` file's header shows how the file is encrypted: `scrypt` means a passphrase. In the text
 * format ("armored"), the header is in Base64.
 */
function hasPassphrase(text: string): boolean {
  const header = text.startsWith("-----") ? Buffer.from(text.split("\n")[1] ?? "", "base64").toString("latin1") : text;
  return header.startsWith("age-encryption.org/v1\n-> scrypt ");
}

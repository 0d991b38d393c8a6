// Reads the key files and certificates that the user's SSH configuration names for a host. Does not import ssh2.

import { existsSync } from "node:fs";
import { DavitError } from "#core/base/errors.ts";
import { blobOfLine, skipStrings, splitString, typeOfKey } from "../base/key-encoding.ts";
import { readOrThrow } from "../base/local-file.ts";
import { type HostSettings, isNone } from "./parse.ts";
import { expandPath, type PathContext } from "./tokens.ts";

/** `blob` is the public key, if it can be read without the passphrase. */
export type LockedKey = { readonly path: string; readonly text: string; readonly blob: Buffer | undefined };

export type KeyFiles = {
  readonly identities: readonly string[];
  /** One message for each key file that was found but cannot be used. They are shown if the login fails. */
  readonly skippedKeyMessages: readonly string[];
  /** Key files that are protected by a passphrase. Once unlocked, they can be added to `identities`. */
  readonly lockedKeys: readonly LockedKey[];
};

/** ssh's default key files, in the order in which ssh tries them. */
const DEFAULT_KEYS = ["id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk"];
const OPENSSH_KEY_START = "openssh-key-v1\0";

/** `explicitFiles` replace those of the settings, and must exist. */
export function readKeys(
  explicitFiles: readonly string[] | undefined,
  settings: HostSettings,
  pathContext: PathContext,
): KeyFiles {
  const pathsOf = (files: readonly string[]): readonly string[] =>
    files.filter((file) => !isNone(file)).flatMap((file) => expandPath(file, pathContext) ?? []);
  const { identityFiles, certificateFiles, pkcs11Provider = "none" } = settings;
  const paths = pathsOf(
    explicitFiles ?? (identityFiles.length > 0 ? identityFiles : DEFAULT_KEYS.map((name) => `~/.ssh/${name}`)),
  );
  const missing = paths.find((path) => !existsSync(path) && !existsSync(`${path}.pub`));
  if (explicitFiles !== undefined && missing !== undefined)
    throw new DavitError("invalid_input", `cannot read the SSH key ${missing}: there is no such file`);
  const cardMessages = isNone(pkcs11Provider)
    ? []
    : [`davit uses a smart card only through ssh-agent (\`ssh-add -s ${pkcs11Provider}\`)`];
  const keys = paths.map(readKey);
  const certificates = [...pathsOf(certificateFiles), ...paths.map((path) => `${path}-cert.pub`)].map(readIfPresent);
  return {
    identities: [...keys.flatMap((key) => key.identities), ...certificates].filter((text) => text !== ""),
    skippedKeyMessages: [...keys.flatMap((key) => key.skippedKeyMessages), ...cardMessages],
    lockedKeys: keys.flatMap((key) => key.lockedKeys),
  };
}

/** Of a key that cannot sign by itself, the public part is used. It selects that key in the ssh-agent. */
function readKey(path: string): KeyFiles {
  const text = readIfPresent(path);
  const publicText = readIfPresent(`${path}.pub`) || publicLineIn(text);
  const needsAgent = (reason: string, lockedKeys: readonly LockedKey[]): KeyFiles => ({
    identities: [publicText],
    skippedKeyMessages: [`${path} ${reason}: load it into ssh-agent (\`ssh-add ${path}\`)`],
    lockedKeys,
  });
  if (blobOfLine(text) === undefined && (isSecurityKey(text) || isSecurityKey(publicText)))
    return needsAgent("needs a security key (FIDO)", []);
  if (isEncrypted(text)) return needsAgent("has a passphrase", [{ path, text, blob: blobOfLine(publicText) }]);
  return { identities: [text || publicText], skippedKeyMessages: [], lockedKeys: [] };
}

function readIfPresent(path: string): string {
  return existsSync(path) ? readOrThrow(path) : "";
}

/** OpenSSH's format has the public key in the clear, after three strings and a count. Returns "" for other files. */
function publicLineIn(text: string): string {
  try {
    const body = decodeOpenSshKey(text)?.subarray(OPENSSH_KEY_START.length) ?? Buffer.alloc(0);
    const [blob] = splitString(skipStrings(body, 3).subarray(4));
    return `${typeOfKey(blob)} ${blob.toString("base64")}`;
  } catch {
    return "";
  }
}

/** Detects a FIDO security key by its `sk-` key type, which appears in both the public and the private key file. */
function isSecurityKey(text: string): boolean {
  return /^\s*sk-/.test(text) || /sk-[\w-]+@openssh\.com/.test(decodeOpenSshKey(text)?.toString("latin1") ?? "");
}

/**
 * Whether a private key is encrypted. An encrypted PEM key has an ENCRYPTED header. A key in the OpenSSH format names
 * its cipher at the start (see PROTOCOL.key in the OpenSSH sources).
 */
export function isEncrypted(text: string): boolean {
  if (text.includes("ENCRYPTED")) return true;
  const bytes = decodeOpenSshKey(text);
  const cipherOffset = OPENSSH_KEY_START.length + 4;
  return bytes !== undefined && bytes.subarray(cipherOffset, cipherOffset + 4).toString("latin1") !== "none";
}

function decodeOpenSshKey(text: string): Buffer | undefined {
  const body = /-----BEGIN OPENSSH PRIVATE KEY-----([A-Za-z0-9+/=\s]+)-----END/.exec(text)?.[1];
  return body === undefined ? undefined : Buffer.from(body, "base64");
}

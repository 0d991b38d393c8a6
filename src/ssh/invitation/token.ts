// Encodes and decodes the token of `davit join`. It has the gateways' addresses and host keys, and a secret. Two keys
// are derived from the secret: an SSH key that the gateways accept, and a key for the messages between the device and
// the coordinator. Gateways learn neither the secret nor the second key.

import { createHash, createHmac } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import type { SshAddress } from "#core/model/records.ts";
import { keyPairFromSeed, type SshKeyPair } from "../base/key-pair.ts";

export const SECRET_BYTES = 24;
const PREFIX = "davit1-";
const CHECKSUM_CHARS = 8;

export type JoinToken = {
  /** Random bytes in base64url. */
  readonly secret: string;
  readonly expiresAtMs: number;
  readonly gateways: readonly (SshAddress & { readonly hostKey: string })[];
};

type Fields = readonly [string, number, ...(readonly [host: string, port: number, hostKey: string])[]];

export function encodeToken({ secret, expiresAtMs, gateways }: JoinToken): string {
  const fields: Fields = [
    secret,
    expiresAtMs,
    ...gateways.map(({ host, port, hostKey }) => [host, port, hostKey] as const),
  ];
  const body = `${PREFIX}${Buffer.from(JSON.stringify(fields)).toString("base64url")}`;
  return `${body}${checksumOf(body)}`;
}

/** Ignores white space, because mail programs and terminals break long lines. Throws `invalid_input`. */
export function decodeToken(text: string): JoinToken {
  const token = text.replaceAll(/\s/g, "");
  if (!token.startsWith(PREFIX))
    throw new DavitError("invalid_input", `cannot join: this is not a token for joining, which starts with ${PREFIX}`, {
      hint: "`davit node invite NAME` prints one",
    });
  const body = token.slice(0, -CHECKSUM_CHARS);
  if (token.slice(-CHECKSUM_CHARS) !== checksumOf(body))
    throw new DavitError("invalid_input", "cannot join: the token is incomplete or mistyped", {
      hint: "copy the whole token again. It is one long word",
    });
  const json = Buffer.from(body.slice(PREFIX.length), "base64url").toString();
  const [secret, expiresAtMs, ...gateways] = JSON.parse(json) as Fields;
  return { secret, expiresAtMs, gateways: gateways.map(([host, port, hostKey]) => ({ host, port, hostKey })) };
}

function checksumOf(body: string): string {
  return createHash("sha256").update(body).digest("hex").slice(0, CHECKSUM_CHARS);
}

export function deriveKey(secret: string, purpose: "login" | "request" | "reply"): Buffer {
  return createHmac("sha256", secret).update(`davit join ${purpose}`).digest();
}

/** Returns the SSH key with which the device logs in to a gateway. */
export function loginKeyOf(secret: string): SshKeyPair {
  return keyPairFromSeed(deriveKey(secret, "login"), "");
}

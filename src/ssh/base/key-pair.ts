// Generates Ed25519 SSH key pairs in OpenSSH's formats (see PROTOCOL.key and RFC 8709). The key generator of `ssh2`
// cannot derive a key from a seed.

import { createPrivateKey, createPublicKey, randomBytes } from "node:crypto";
import { encodeNumber } from "./key-encoding.ts";

export type SshKeyPair = {
  /** "ssh-ed25519 BASE64 comment". */
  readonly publicKey: string;
  /** PEM text, OpenSSH format, not encrypted. */
  readonly privateKey: string;
};

const KEY_TYPE = "ssh-ed25519";
const LINE_LENGTH = 70;
/** The private section of an unencrypted key is padded to a multiple of this size. */
const BLOCK_BYTES = 8;

/** The bytes that precede the seed in the PKCS #8 encoding of an Ed25519 key (RFC 8410). */
const PKCS8_PREFIX = Buffer.from("302e020100300506032b657004220420", "hex");
const SEED_BYTES = 32;

export function createKeyPair(comment: string): SshKeyPair {
  return keyPairFromSeed(randomBytes(SEED_BYTES), comment);
}

/** The same 32 bytes always give the same key. */
export function keyPairFromSeed(seed: Uint8Array, comment: string): SshKeyPair {
  const key = createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, seed]), format: "der", type: "pkcs8" });
  const publicBytes = Buffer.from(createPublicKey(key).export({ format: "jwk" }).x ?? "", "base64url");
  return {
    publicKey: `${KEY_TYPE} ${publicBlobOf(publicBytes).toString("base64")} ${comment}`.trimEnd(),
    privateKey: renderPrivateKey(publicBytes, seed, comment),
  };
}

/** Encodes an Ed25519 key as unencrypted PEM text in OpenSSH's format. `publicBytes` and `seed` are 32 bytes each. */
export function renderPrivateKey(publicBytes: Uint8Array, seed: Uint8Array, comment: string): string {
  const publicBlob = publicBlobOf(publicBytes);
  const checkBytes = randomBytes(4);
  const privateSection = Buffer.concat([
    checkBytes,
    checkBytes,
    publicBlob,
    encodeString(Buffer.concat([seed, publicBytes])),
    encodeString(Buffer.from(comment)),
  ]);
  const padding = Buffer.from(
    Array.from(
      { length: (BLOCK_BYTES - (privateSection.length % BLOCK_BYTES)) % BLOCK_BYTES },
      (_, index) => index + 1,
    ),
  );
  const body = Buffer.concat([
    Buffer.from("openssh-key-v1\0"),
    encodeString("none"),
    encodeString("none"),
    encodeString(""),
    encodeNumber(1),
    encodeString(publicBlob),
    encodeString(Buffer.concat([privateSection, padding])),
  ]);
  const lines = body.toString("base64").match(new RegExp(`.{1,${LINE_LENGTH}}`, "g")) ?? [];
  return `-----BEGIN OPENSSH PRIVATE KEY-----\n${lines.join("\n")}\n-----END OPENSSH PRIVATE KEY-----\n`;
}

function publicBlobOf(publicBytes: Uint8Array): Buffer {
  return Buffer.concat([encodeString(KEY_TYPE), encodeString(publicBytes)]);
}

/** Encodes an SSH string: a four-byte length, then the bytes. */
function encodeString(value: string | Uint8Array): Buffer {
  const bytes = Buffer.from(value);
  return Buffer.concat([encodeNumber(bytes.length), bytes]);
}

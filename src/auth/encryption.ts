// Encrypts private data for the store with AES-256-GCM and the key in secret.key. The encrypted text starts with
// a format version, so the format can change later. No associated data is used. Synchronous.

import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";

const FORMAT = "v1";
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
export const ENCRYPTION_KEY_BYTES = 32;

/** Encrypts a string. Returns "v1.<base64url of nonce, tag, ciphertext>". */
export function encrypt(key: Uint8Array, plaintext: string): string {
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv("aes-256-gcm", key, nonce);
  const ciphertext = Buffer.concat([cipher.update(plaintext, "utf8"), cipher.final()]);
  return `${FORMAT}.${Buffer.concat([nonce, cipher.getAuthTag(), ciphertext]).toString("base64url")}`;
}

/** Decrypts the result of `encrypt`. Throws `storage_failed` if the key is wrong or the string was altered. */
export function decrypt(key: Uint8Array, encrypted: string): string {
  const [format, body = ""] = encrypted.split(".");
  const bytes = Buffer.from(body, "base64url");
  try {
    if (format !== FORMAT || bytes.length < NONCE_BYTES + TAG_BYTES) throw new Error("unknown format");
    const decipher = createDecipheriv("aes-256-gcm", key, bytes.subarray(0, NONCE_BYTES), {
      authTagLength: TAG_BYTES,
    });
    decipher.setAuthTag(bytes.subarray(NONCE_BYTES, NONCE_BYTES + TAG_BYTES));
    return Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES + TAG_BYTES)), decipher.final()]).toString("utf8");
  } catch (cause) {
    throw new DavitError(
      "storage_failed",
      "cannot decrypt stored data: it was encrypted with another key, or was altered",
      {
        hint: "restore the secret.key file that belongs to this database",
        cause,
      },
    );
  }
}

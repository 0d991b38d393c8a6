// Manages the key that encrypts the secrets on this node's disk: 32 random bytes in /etc/davit, readable only by root.
// A copy of /var/lib/davit alone therefore reveals no secret. The key never leaves the node.

import { randomBytes } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { ENCRYPTION_KEY_BYTES, encrypt, decrypt } from "#auth/encryption.ts";
import { DavitError } from "#core/base/errors.ts";
import { replaceFileSync } from "#disk/replace-file.ts";
import type { Cipher } from "./secret-store.ts";

/** Reads the key, creating it first if it does not exist. */
export function ensureSecretKey(path: string): Uint8Array {
  if (!existsSync(path)) replaceFileSync(path, randomBytes(ENCRYPTION_KEY_BYTES));
  const key = new Uint8Array(readFileSync(path));
  if (key.length === ENCRYPTION_KEY_BYTES) return key;
  throw new DavitError("storage_failed", `cannot read the key of this node's secrets: ${path} is damaged`, {
    hint: "remove the file and restart davit-agent. The agent then creates a new key, and the coordinator sends the secrets again",
  });
}

export function createCipher(key: Uint8Array): Cipher {
  return { encrypt: (text) => encrypt(key, text), decrypt: (encrypted) => decrypt(key, encrypted) };
}

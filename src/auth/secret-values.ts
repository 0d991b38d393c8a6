// Prepares secret values for the store: encrypts each value and derives its id with an HMAC under the cluster's key.
// The same name and value always get the same id, but a leaked database does not help to guess the value.

import { createHmac } from "node:crypto";
import { isValidEnvValue, type SecretValue } from "#core/model/access/secret.ts";
import { encrypt } from "./encryption.ts";

const ID_KEY_LABEL = "davit: ids of secrets";
const BACKUP_PASSWORD_LABEL = "davit: password of volume backups";

/** Encrypts the value of the named secret. */
export type EncryptSecret = (name: string, bytes: Uint8Array) => SecretValue;

export function createSecretEncrypter(key: Uint8Array): EncryptSecret {
  const idKey = createHmac("sha256", key).update(ID_KEY_LABEL).digest();
  return (name, bytes) => ({
    // Names cannot contain NUL, so no other pair of name and value gives the same HMAC input.
    id: createHmac("sha256", idKey).update(`${name}\0`).update(bytes).digest("hex"),
    sealed: encrypt(key, Buffer.from(bytes).toString("base64")),
    isText: isValidEnvValue(bytes),
  });
}

/**
 * Returns the default password of volume backups. The password is derived from the cluster's key. So a coordinator
 * generates the same password even if it was restored from a backup made before the password existed. The password is
 * hex-encoded, so that a person can type it.
 */
export function deriveBackupPassword(key: Uint8Array): Uint8Array {
  return Buffer.from(createHmac("sha256", key).update(BACKUP_PASSWORD_LABEL).digest("hex"));
}

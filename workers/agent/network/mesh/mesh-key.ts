// Creates and reads the node's WireGuard key pair (X25519, RFC 7748). The private key is generated on the node, is
// stored in a file that only root can read, and never leaves the node. Only the public key is reported.

import { createPrivateKey, createPublicKey, generateKeyPairSync } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import { readIfExistsSync } from "#disk/read-file.ts";
import { replaceFileSync } from "#disk/replace-file.ts";

const KEY_BYTES = 32;
/** The bytes that precede the key in the PKCS #8 and SPKI encodings of X25519 (RFC 8410). */
const PRIVATE_PREFIX = Buffer.from("302e020100300506032b656e04220420", "hex");
const PUBLIC_PREFIX_BYTES = 12;

/**
 * Returns the public key in base64. If `path` does not exist, generates a private key and stores it there in base64, as
 * `wg` expects.
 */
export function ensureMeshKey(path: string): string {
  const existingKey = readIfExistsSync(path)?.trim();
  if (existingKey !== undefined) return publicKeyOf(existingKey, path);
  const { privateKey } = generateKeyPairSync("x25519");
  const generatedKey = privateKey.export({ format: "der", type: "pkcs8" }).subarray(-KEY_BYTES).toString("base64");
  replaceFileSync(path, `${generatedKey}\n`);
  return publicKeyOf(generatedKey, path);
}

function publicKeyOf(privateKey: string, path: string): string {
  const bytes = Buffer.from(privateKey, "base64");
  if (bytes.length !== KEY_BYTES) {
    throw new DavitError("storage_failed", `cannot read the mesh key: ${path} is damaged`, {
      hint: "move the file away and restart davit-agent. The agent then creates a new key and sends it to the other nodes",
    });
  }
  const key = createPrivateKey({ key: Buffer.concat([PRIVATE_PREFIX, bytes]), format: "der", type: "pkcs8" });
  return createPublicKey(key).export({ format: "der", type: "spki" }).subarray(PUBLIC_PREFIX_BYTES).toString("base64");
}

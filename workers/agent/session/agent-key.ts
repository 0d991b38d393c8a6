// Manages the node's Ed25519 key pair, which signs the agent's tokens. The key is generated on the node and never
// leaves it. Uses node:crypto, which needs no extra module and signs synchronously.

import { createPrivateKey, createPublicKey, generateKeyPairSync, sign, type webcrypto } from "node:crypto";
import { chmod, open, readFile } from "node:fs/promises";
import type { Claims, Signer } from "#ports/signer.ts";

/** Creates the key file (mode 0600) unless it exists. Returns the public key as JWK JSON. */
export async function ensureAgentKey(path: string): Promise<string> {
  try {
    const { privateKey } = generateKeyPairSync("ed25519");
    const file = await open(path, "wx", 0o600);
    try {
      await file.writeFile(`${JSON.stringify(privateKey.export({ format: "jwk" }))}\n`);
      await file.sync();
    } finally {
      await file.close();
    }
    await chmod(path, 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
  }
  const key = createPrivateKey({
    key: JSON.parse(await readFile(path, "utf8")) as webcrypto.JsonWebKey,
    format: "jwk",
  });
  return JSON.stringify({ ...createPublicKey(key).export({ format: "jwk" }), alg: "EdDSA", use: "sig" });
}

/** Returns a signer that uses the key in this file. Rejects if the file is missing or is not an Ed25519 key. */
export async function loadAgentSigner(path: string): Promise<Signer> {
  const key = createPrivateKey({
    key: JSON.parse(await readFile(path, "utf8")) as webcrypto.JsonWebKey,
    format: "jwk",
  });
  const header = encodeSegment({ alg: "EdDSA", typ: "JWT" });
  return {
    async sign(claims: Claims) {
      const signingInput = `${header}.${encodeSegment(claims)}`;
      return `${signingInput}.${sign(null, Buffer.from(signingInput), key).toString("base64url")}`;
    },
  };
}

function encodeSegment(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString("base64url");
}

// Gives each simulated node of the scale test keys with the form and the randomness of real ones, because random data
// does not compress in the routes. They depend only on the node's number, so that both processes know them.

import { createHash } from "node:crypto";

/** Returns the agent's public key as JWK text, with the fields that a real agent writes. */
export function agentKeyOf(number: number): string {
  const x = randomBytesOf(`agent ${number}`).toString("base64url");
  return JSON.stringify({ crv: "Ed25519", x, kty: "OKP", alg: "EdDSA", use: "sig" });
}

/** Returns the node's public WireGuard key. */
export function meshKeyOf(number: number): string {
  return randomBytesOf(`mesh ${number}`).toString("base64");
}

function randomBytesOf(seed: string): Buffer {
  return createHash("sha256").update(seed).digest();
}

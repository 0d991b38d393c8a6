// Creates the Ed25519 key pairs that sign the cluster's tokens, as JWK strings with a key id. The private key leaves
// this process only in encrypted form (see encryption.ts).

import { calculateJwkThumbprint, exportJWK, generateKeyPair, type JWK } from "jose";

export const ALGORITHM = "EdDSA";

/** The public and private key as JWK strings. `kid` is the RFC 7638 thumbprint. */
export type IssuerKeyPair = {
  readonly kid: string;
  readonly publicJwk: string;
  readonly privateJwk: string;
};

export async function createIssuerKey(): Promise<IssuerKeyPair> {
  const pair = await generateKeyPair(ALGORITHM, { crv: "Ed25519", extractable: true });
  const [publicKey, privateKey] = await Promise.all([exportJWK(pair.publicKey), exportJWK(pair.privateKey)]);
  const kid = await calculateJwkThumbprint(publicKey);
  const serialize = (key: JWK): string => JSON.stringify({ ...key, kid, alg: ALGORITHM, use: "sig" });
  return { kid, publicJwk: serialize(publicKey), privateJwk: serialize(privateKey) };
}

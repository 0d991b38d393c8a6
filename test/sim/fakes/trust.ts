// Fakes signatures without cryptography: a token contains the ID of the key that signed it. The real code on both sides
// still checks the token's claims.

import { DavitError } from "#core/base/errors.ts";
import type { IssuerKey } from "#core/model/records.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { Claims, Signer, Verifier } from "#ports/signer.ts";

/** Returns a public key in the form that the real code expects: a JWK text with a key ID. */
export function publicKey(kid: string): string {
  return JSON.stringify({ kid });
}

/** Returns the stored record of a cluster signing key. */
export function issuerKey(id: string, createdAtMs: number): IssuerKey {
  return { id, publicJwk: publicKey(id), encryptedPrivateJwk: "", createdAtMs };
}

export function signerBy(kid: () => string): Signer {
  return { sign: async (claims) => `${kid()}|${JSON.stringify(claims)}` };
}

/** Returns a verifier that accepts tokens signed by any of these keys (JWK texts). */
export function verifierOf(keys: () => readonly string[]): Verifier {
  return {
    verify: async (token) => {
      const [kid = "", ...rest] = token.split("|");
      if (!keys().includes(publicKey(kid)))
        throw new DavitError("unauthenticated", "invalid token: not signed by a known key");
      return JSON.parse(rest.join("|")) as Claims;
    },
  };
}

/** A fast hash instead of SHA-256, because only equality matters here. */
export const simHasher: Hasher = {
  hash: (text) => Bun.hash(text).toString(16).padStart(64, "0"),
  hashBytes: (bytes) => Bun.hash(bytes).toString(16).padStart(64, "0"),
};

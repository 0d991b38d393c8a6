// Implements the Verifier interface with jose: checks that a token was signed by one of the known public keys. It
// checks only the signature and accepts only one algorithm; claims.ts checks the claims. Every failure throws the same
// `unauthenticated` error.

import { compactVerify, decodeProtectedHeader, importJWK, type JWK } from "jose";
import { DavitError } from "#core/base/errors.ts";
import type { Claims, Verifier } from "#ports/signer.ts";
import { ALGORITHM } from "./keys.ts";

/** The maximum length of a token. Longer tokens are rejected without parsing. davit's tokens are under 1 KiB. */
const MAX_TOKEN_LENGTH = 4_096;

/**
 * Creates a verifier that reads its keys (Ed25519 JWK strings) from `publicJwks` on every call. A token with a key id
 * is checked against that key only.
 */
export function createVerifier(publicJwks: () => readonly string[]): Verifier {
  const keyCache = new Map<string, ReturnType<typeof importJWK>>();
  const importCached = (jwk: string): ReturnType<typeof importJWK> => {
    let key = keyCache.get(jwk);
    if (key === undefined) {
      key = importJWK(JSON.parse(jwk) as JWK, ALGORITHM);
      keyCache.set(jwk, key);
    }
    return key;
  };
  return {
    async verify(token: string) {
      const knownJwks = publicJwks();
      evictUnknownKeys(keyCache, knownJwks);
      for (const jwk of candidateKeys(token, knownJwks)) {
        const payload = await verifiedClaims(token, importCached(jwk));
        if (payload !== undefined) return payload;
      }
      throw new DavitError("unauthenticated", "invalid token: not signed by a known key");
    },
  };
}

/** Removes keys that are no longer known from the cache, so they do not stay in memory. */
function evictUnknownKeys(keyCache: Map<string, unknown>, knownJwks: readonly string[]): void {
  if (keyCache.size <= knownJwks.length) return;
  for (const jwk of keyCache.keys()) if (!knownJwks.includes(jwk)) keyCache.delete(jwk);
}

function candidateKeys(token: string, knownJwks: readonly string[]): readonly string[] {
  if (token.length > MAX_TOKEN_LENGTH) return [];
  try {
    const { alg, kid } = decodeProtectedHeader(token);
    if (alg !== ALGORITHM) return [];
    if (kid === undefined) return knownJwks;
    return knownJwks.filter((jwk) => {
      const jwkKid = (JSON.parse(jwk) as JWK).kid;
      return jwkKid === undefined || jwkKid === kid;
    });
  } catch {
    return [];
  }
}

async function verifiedClaims(token: string, key: ReturnType<typeof importJWK>): Promise<Claims | undefined> {
  try {
    const { payload } = await compactVerify(token, await key, { algorithms: [ALGORITHM] });
    const claims: unknown = JSON.parse(new TextDecoder().decode(payload));
    return isClaims(claims) ? claims : undefined;
  } catch {
    return undefined;
  }
}

function isClaims(value: unknown): value is Claims {
  if (typeof value !== "object" || value === null) return false;
  const { iss, sub, aud, scope, iat, exp } = value as Record<string, unknown>;
  return (
    [iss, sub, aud, scope].every((field) => typeof field === "string") &&
    [iat, exp].every((time) => typeof time === "number")
  );
}

// Issues and checks user tokens. A token is a signed JWT whose `jti` refers to a stored record. The record is read on
// every use, so revocation takes effect immediately and a token without a record is invalid.

import { DavitError } from "#core/base/errors.ts";
import type { UserToken } from "#core/model/records.ts";
import type { Claims, Signer, Verifier } from "#ports/signer.ts";
import { checkClaims } from "./claims.ts";
import { scopesOfToken } from "./roles.ts";

export const COORDINATOR_AUDIENCE = "coordinator";

/** Size limit of the cache of verified signatures. Claims are still checked on every use. */
const MAX_CACHED_TOKENS = 1_000;

/** Returns the signed token for a record. `issuer` is the cluster's id. */
export function issueUserToken(signer: Signer, issuer: string, record: UserToken): Promise<string> {
  return signer.sign({
    iss: issuer,
    sub: record.name,
    aud: COORDINATOR_AUDIENCE,
    scope: scopesOfToken(record).join(" "),
    iat: Math.floor(record.createdAtMs / 1_000),
    exp: Math.ceil(record.expiresAtMs / 1_000),
    jti: record.id,
  });
}

export type UserTokenCheckContext = {
  readonly verifier: Verifier;
  readonly issuer: string;
  readonly nowMs: number;
  readonly findRecord: (id: string) => UserToken | undefined;
};

/**
 * Authenticates user tokens, with a bounded cache of verified signatures. Verifying the signature on every request
 * would cost more than the request itself.
 */
export class UserTokenCache {
  readonly #claimsByToken = new Map<string, Claims>();

  /** Returns the token's record. Throws `unauthenticated` with the same message for every cause. */
  async check(token: string, { verifier, issuer, nowMs, findRecord }: UserTokenCheckContext): Promise<UserToken> {
    const claims = this.#claimsByToken.get(token) ?? (await verifier.verify(token).catch(() => undefined));
    const record = claims?.jti === undefined ? undefined : findRecord(claims.jti);
    if (claims === undefined || record === undefined || !isValid(claims, record, issuer, nowMs)) {
      this.#claimsByToken.delete(token);
      throw invalidTokenError();
    }
    if (this.#claimsByToken.size >= MAX_CACHED_TOKENS) this.#claimsByToken.clear();
    this.#claimsByToken.set(token, claims);
    return record;
  }

  /**
   * Clears the cache. Call it when the signing keys change, because a signature is valid only while its key is valid.
   */
  clear(): void {
    this.#claimsByToken.clear();
  }
}

/**
 * Returns why a token is no longer valid, as the end of a sentence ("was revoked"), or undefined if it is still valid.
 * `scopes` are the scopes that the token had when it was accepted.
 */
export function invalidationReason(record: UserToken | undefined, scopes: string, nowMs: number): string | undefined {
  if (record === undefined || record.revokedAtMs !== undefined) return "was revoked";
  if (record.expiresAtMs <= nowMs) return "has expired";
  return scopes === scopesOfToken(record).join(" ") ? undefined : "has another role now";
}

function isValid(claims: Claims, record: UserToken, issuer: string, nowMs: number): boolean {
  if (invalidationReason(record, claims.scope, nowMs) !== undefined) return false;
  try {
    checkClaims(claims, { audience: COORDINATOR_AUDIENCE, issuer, nowSeconds: nowMs / 1_000 });
    return true;
  } catch {
    return false;
  }
}

/** The single error for a token that is missing, forged, expired, revoked or meant for another audience. */
export function invalidTokenError(): DavitError {
  return new DavitError("unauthenticated", "a valid token is required", {
    hint: "if you have set one, it may have expired or been revoked. An admin creates one with `davit token create`. The socket on the coordinator's own machine needs none",
  });
}

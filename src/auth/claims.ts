// Validates the claims of a token whose signature is already verified: audience, issuer, expiry, challenge, epoch and
// scope. A missing scope is `forbidden`; every other failure is `unauthenticated`. Pure: the caller passes the current
// time.

import { DavitError } from "#core/base/errors.ts";
import type { Epoch } from "#core/model/nodes/lease.ts";
import type { Claims } from "#ports/signer.ts";

/** The values that the claims must have. Absent fields are not checked. */
export type ExpectedClaims = {
  /** A node's id, or "coordinator". */
  readonly audience: string;
  readonly issuer?: string;
  /** A scope that the token must have. */
  readonly scope?: string;
  /** The current time in Unix seconds. Absent when a fresh challenge already proves that the token is recent. */
  readonly nowSeconds?: number;
  /** How long after `exp` the token is still accepted, to allow for rounding and network delay. Default: 0. */
  readonly leewaySeconds?: number;
  /** The epoch in which the token must have been issued. An epoch identifies one run of the coordinator. */
  readonly epoch?: Epoch;
  readonly challenge?: string;
};

/** Throws `unauthenticated`, or `forbidden` when only the scope is missing. */
export function checkClaims(claims: Claims, expected: ExpectedClaims): void {
  if (claims.aud !== expected.audience) throw unauthenticatedError("it is for another audience");
  if (expected.issuer !== undefined && claims.iss !== expected.issuer)
    throw unauthenticatedError("it is from another issuer");
  if (expected.nowSeconds !== undefined && claims.exp + (expected.leewaySeconds ?? 0) <= expected.nowSeconds)
    throw unauthenticatedError("it has expired");
  if (expected.challenge !== undefined && claims.challenge !== expected.challenge)
    throw unauthenticatedError("it was signed for another challenge");
  if (
    expected.epoch !== undefined &&
    (claims.epoch !== expected.epoch.epoch || claims.epochNonce !== expected.epoch.nonce)
  ) {
    throw unauthenticatedError("it is from another epoch");
  }
  if (expected.scope !== undefined && !scopesOf(claims).includes(expected.scope)) {
    throw new DavitError("forbidden", `token refused: it lacks the scope ${expected.scope}`);
  }
}

export function scopesOf(claims: Claims): readonly string[] {
  return claims.scope.split(" ").filter((scope) => scope !== "");
}

function unauthenticatedError(reason: string): DavitError {
  return new DavitError("unauthenticated", `token refused: ${reason}`);
}

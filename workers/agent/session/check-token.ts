// Validates the claims of the coordinator's tokens after the verifier has checked the signature. A token must name this
// node and the required scope. A request token must not have expired according to the coordinator's clock. A handshake
// token must contain this session's challenge.

import { checkClaims } from "#auth/claims.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Epoch } from "#core/model/nodes/lease.ts";
import type { Claims, Verifier } from "#ports/signer.ts";
import type { CoordinatorClock } from "./issuer.ts";

/** The tolerance for token times. It allows for transit time, and for times being truncated to seconds. */
const LEEWAY_SECONDS = 2;

export type HandshakeClaims = { readonly epoch: Epoch; readonly issuedAtMs: number };

/**
 * Validates a handshake token and returns its epoch, which identifies one run of the coordinator process. The scope
 * "agent:work" allows opening a session. Throws `unauthenticated` or `forbidden`. Expiry is not checked, because the
 * challenge proves that the token is fresh.
 */
export async function checkHandshakeToken(
  verifier: Verifier,
  token: string,
  nodeId: string,
  challenge: string,
): Promise<HandshakeClaims> {
  const claims = await verifier.verify(token);
  checkClaims(claims, { audience: nodeId, scope: "agent:work", challenge });
  const { epoch, epochNonce } = claims;
  if (typeof epoch !== "number" || typeof epochNonce !== "string") {
    throw new DavitError("unauthenticated", "invalid token: it names no epoch");
  }
  return { epoch: { epoch, nonce: epochNonce }, issuedAtMs: claims.iat * 1_000 };
}

export type RequestContext = {
  readonly verifier: Verifier;
  readonly nodeId: string;
  /** The newest epoch that this node has accepted. Undefined before its first session. */
  readonly newestEpoch: Epoch | undefined;
  readonly coordinatorClock: CoordinatorClock;
};

/**
 * Validates a request token and returns its claims. Throws `unauthenticated` or `forbidden`, or `not_yet` if no session
 * has been opened since the agent started.
 */
export async function checkRequestToken(context: RequestContext, token: string, scope: string): Promise<Claims> {
  const { newestEpoch } = context;
  const claims = await context.verifier.verify(token);
  const nowMs = context.coordinatorClock.nowMs();
  if (nowMs === undefined || newestEpoch === undefined) {
    throw new DavitError(
      "not_yet",
      "cannot check the token: no coordinator has opened a session since the agent started",
      {
        hint: "try again in a few seconds",
      },
    );
  }
  const nowSeconds = Math.floor(nowMs / 1_000);
  checkClaims(claims, {
    audience: context.nodeId,
    scope,
    epoch: newestEpoch,
    nowSeconds,
    leewaySeconds: LEEWAY_SECONDS,
  });
  return claims;
}

/** The lifetime of the agent's own token. The coordinator verifies it immediately, against its challenge. */
const WELCOME_TOKEN_SECONDS = 60;

/** Returns the claims of the token with which the agent responds to a coordinator's challenge. */
export function welcomeClaims(nodeId: string, challenge: string, nowMs: number): Claims {
  const iat = Math.floor(nowMs / 1_000);
  return {
    iss: nodeId,
    sub: nodeId,
    aud: "coordinator",
    scope: "agent:session",
    iat,
    exp: iat + WELCOME_TOKEN_SECONDS,
    challenge,
  };
}

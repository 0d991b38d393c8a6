// Creates the tokens that the coordinator sends to agents, and checks the claims in an agent's reply. Signing and
// verification are injected.

import { DavitError } from "#core/base/errors.ts";
import type { Epoch } from "#core/model/nodes/lease.ts";
import type { Cluster, IssuerKey, Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import type { ConfirmPrimary } from "#ports/pair.ts";
import type { Signer, Verifier } from "#ports/signer.ts";
import type { SessionTrust } from "../sessions/node-session.ts";

/**
 * Lifetime of a token. It is short because tokens are used immediately. The agent checks expiry against the
 * coordinator's time, so a wrong clock on the node does not matter.
 */
const TOKEN_LIFETIME_S = 60;

export type TrustInput = {
  readonly cluster: Cluster;
  readonly epoch: Epoch;
  readonly clock: Clock;
  /**
   * Returns a signer that uses the newest key in `keyIds`. If none of those keys exists any more, the signer uses the
   * cluster's newest key.
   */
  readonly signerFor: (keyIds: readonly string[] | undefined) => Signer;
  /** Returns a verifier for one public key (JWK text). */
  readonly verifierOf: (publicJwk: string) => Verifier;
  /** Returns the public keys (JWK text) of the cluster's signing keys. */
  readonly issuerKeys: () => readonly string[];
  readonly confirmPrimary?: ConfirmPrimary | undefined;
};

export type AgentAuth = SessionTrust & {
  /**
   * Creates a token that allows reading a node's stored state even if the node has not accepted this coordinator. The
   * token contains the agent's challenge.
   */
  readonly storedStateToken: (
    node: Node,
    challenge: string,
    trustedKeyIds: readonly string[] | undefined,
  ) => Promise<string>;
  /** Creates a short-lived token for one agent and one scope. */
  readonly agentToken: (node: Node, scope: string) => Promise<string>;
};

/** Creates signers that read the keys from the state at each use, so that a new key takes effect without a restart. */
export function createSigners(
  state: () => State,
  signerOf: (keys: () => readonly IssuerKey[]) => Signer,
): Pick<TrustInput, "signerFor" | "issuerKeys"> & { readonly signer: Signer } {
  const keys = (): readonly IssuerKey[] => [...state().issuerKey.values()];
  const signer = signerOf(keys);
  return {
    signer,
    signerFor: (ids = []) => {
      const matchingKeys = (): readonly IssuerKey[] => keys().filter(({ id }) => ids.includes(id));
      return matchingKeys().length === 0 ? signer : signerOf(matchingKeys);
    },
    issuerKeys: () => keys().map(({ publicJwk }) => publicJwk),
  };
}

/**
 * The token scope "agent:work" allows opening a session with the agent. The scope "agent:held" allows only reading the
 * node's stored state.
 */
export function createTrust(input: TrustInput): AgentAuth {
  const { cluster, epoch, clock, signerFor } = input;
  const sign = (node: Node, scope: string, challenge?: string, keyIds?: readonly string[]): Promise<string> => {
    const iat = Math.floor(clock.nowMs() / 1_000);
    return signerFor(keyIds).sign({
      iss: cluster.id,
      sub: "coordinator",
      aud: node.id,
      scope,
      iat,
      exp: iat + TOKEN_LIFETIME_S,
      epoch: epoch.epoch,
      epochNonce: epoch.nonce,
      ...(challenge === undefined ? {} : { challenge }),
    });
  };
  const signAsPrimary: typeof sign = (...request) =>
    input.confirmPrimary?.()?.then(() => sign(...request)) ?? sign(...request);
  return {
    sessionToken: (node, challenge, trustedKeyIds) => signAsPrimary(node, "agent:work", challenge, trustedKeyIds),
    storedStateToken: (node, challenge, trustedKeyIds) => sign(node, "agent:held", challenge, trustedKeyIds),
    agentToken: (node, scope) => signAsPrimary(node, scope),
    issuerKeys: input.issuerKeys,
    epochNonceOf: async (node, token) => {
      const checks = input.issuerKeys().map((key) => input.verifierOf(key).verify(token));
      const claims = await Promise.any(checks).catch(() => undefined);
      return claims?.aud === node.id && claims.scope === "agent:work" ? claims.epochNonce : undefined;
    },
    checkWelcome: async (node, token, challenge) => {
      const claims = await input.verifierOf(node.agentKey).verify(token);
      // The challenge prevents replay. Expiry is not checked, because the node's clock may be wrong.
      if (claims.iss === node.id && claims.aud === "coordinator" && claims.challenge === challenge) return;
      throw new DavitError(
        "unauthenticated",
        `cannot connect to ${node.name}: the agent's response belongs to another connection`,
        {
          hint: `if the host was installed again, run \`davit node rm --force ${node.name}\`, then add it again`,
        },
      );
    },
  };
}

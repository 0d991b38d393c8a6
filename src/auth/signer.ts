// Implements the Signer interface with jose: signs compact JWTs with the newest signing key. Keys are read on every
// call, so key rotation needs no restart.

import { importJWK, type JWK, SignJWT } from "jose";
import { DavitError } from "#core/base/errors.ts";
import type { Claims, Signer } from "#ports/signer.ts";
import { ALGORITHM } from "./keys.ts";

export type SigningKey = {
  readonly kid: string;
  readonly privateJwk: string;
  readonly createdAtMs: number;
};

/** Creates a signer that uses the newest of `keys()`. Signing rejects with `unavailable` if there is no key. */
export function createSigner(keys: () => readonly SigningKey[]): Signer {
  let imported: { readonly kid: string; readonly key: ReturnType<typeof importJWK> } | undefined;
  return {
    async sign(claims: Claims) {
      const newest = keys().toSorted((a, b) => b.createdAtMs - a.createdAtMs)[0];
      if (newest === undefined) throw new DavitError("unavailable", "cannot sign token: there is no signing key");
      if (imported?.kid !== newest.kid)
        imported = { kid: newest.kid, key: importJWK(JSON.parse(newest.privateJwk) as JWK, ALGORITHM) };
      return await new SignJWT({ ...claims })
        .setProtectedHeader({ alg: ALGORITHM, typ: "JWT", kid: newest.kid })
        .sign(await imported.key);
    },
  };
}

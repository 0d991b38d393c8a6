// Tests token signing and verification, key rotation, claims, roles, and the encryption of stored secrets.

import { describe, expect, test } from "vitest";
import { checkClaims, type ExpectedClaims } from "#auth/claims.ts";
import { encrypt, decrypt } from "#auth/encryption.ts";
import { createIssuerKey } from "#auth/keys.ts";
import { isAllowed, mayDeployAnyStack, scopesOfRole } from "#auth/roles.ts";
import { createSigner } from "#auth/signer.ts";
import { createVerifier } from "#auth/verifier.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Claims } from "#ports/signer.ts";

const CLAIMS: Claims = {
  iss: "cluster",
  sub: "coordinator",
  aud: "n1",
  scope: "agent:work agent:logs",
  iat: 100,
  exp: 160,
  epoch: 3,
  epochNonce: "abc",
  challenge: "q",
};

async function keys(count: number) {
  return await Promise.all(
    Array.from({ length: count }, async (_, at) => ({ ...(await createIssuerKey()), createdAtMs: at })),
  );
}

function encode(value: unknown): string {
  return Buffer.from(JSON.stringify(value)).toString("base64url");
}

async function isRefused(act: Promise<unknown>): Promise<boolean> {
  return await act.then(
    () => false,
    (error: unknown) => error instanceof DavitError && error.code === "unauthenticated",
  );
}

describe("token signatures", () => {
  test("verifying a signed token returns its original claims", async () => {
    const [key] = await keys(1);
    if (key === undefined) return expect.fail();
    const token = await createSigner(() => [key]).sign(CLAIMS);
    expect(await createVerifier(() => [key.publicJwk]).verify(token)).toEqual(CLAIMS);
  });

  test("tokens that are altered, malformed, unsigned, signed by an unknown key or labelled with another algorithm are rejected", async () => {
    const [key, other] = await keys(2);
    if (key === undefined || other === undefined) return expect.fail();
    const verifier = createVerifier(() => [key.publicJwk]);
    const [header, , signature] = (await createSigner(() => [key]).sign(CLAIMS)).split(".");
    const altered = `${header}.${encode({ ...CLAIMS, aud: "n2" })}.${signature}`;
    const foreign = await createSigner(() => [other]).sign(CLAIMS);
    const borrowedKid = await createSigner(() => [{ ...other, kid: key.kid }]).sign(CLAIMS);
    const unsigned = `${encode({ alg: "none" })}.${encode(CLAIMS)}.`;
    const symmetric = `${encode({ alg: "HS256" })}.${encode(CLAIMS)}.${signature}`;
    for (const token of [altered, foreign, borrowedKid, unsigned, symmetric, "", "a.b", "x".repeat(10_000)])
      expect(await isRefused(verifier.verify(token))).toBe(true);
  });

  test("a correctly signed token is rejected when its payload lacks required claims", async () => {
    const [key] = await keys(1);
    if (key === undefined) return expect.fail();
    const token = await createSigner(() => [key]).sign({ iss: "cluster" } as unknown as Claims);
    expect(await isRefused(createVerifier(() => [key.publicJwk]).verify(token))).toBe(true);
  });

  test("the newest key signs tokens, and tokens of an older key stay valid until that key is removed", async () => {
    const [old, young] = await keys(2);
    if (old === undefined || young === undefined) return expect.fail();
    const signing = [old];
    let known = [old.publicJwk];
    const signer = createSigner(() => signing);
    const verifier = createVerifier(() => known);
    const before = await signer.sign(CLAIMS);
    signing.push(young);
    const after = await signer.sign(CLAIMS);
    expect(await isRefused(verifier.verify(after))).toBe(true);
    known = [old.publicJwk, young.publicJwk];
    expect(await verifier.verify(before)).toEqual(CLAIMS);
    expect(await verifier.verify(after)).toEqual(CLAIMS);
    known = [young.publicJwk];
    expect(await isRefused(verifier.verify(before))).toBe(true);
  });

  test("a public key without a key ID, such as a node's own key, verifies tokens", async () => {
    const [key] = await keys(1);
    if (key === undefined) return expect.fail();
    const { kid: _kid, ...bare } = JSON.parse(key.publicJwk) as Record<string, string>;
    const token = await createSigner(() => [key]).sign(CLAIMS);
    expect(await createVerifier(() => [JSON.stringify(bare)]).verify(token)).toEqual(CLAIMS);
  });

  test("signing a token fails when there is no key", async () => {
    await expect(createSigner(() => []).sign(CLAIMS)).rejects.toMatchObject({ code: "unavailable" });
  });
});

describe("token claims", () => {
  const right: ExpectedClaims = {
    audience: "n1",
    issuer: "cluster",
    scope: "agent:work",
    nowSeconds: 159,
    epoch: { epoch: 3, nonce: "abc" },
    challenge: "q",
  };
  const wrong: readonly (readonly [string, Partial<ExpectedClaims>, string])[] = [
    ["for another audience", { audience: "n2" }, "unauthenticated"],
    ["from another issuer", { issuer: "other" }, "unauthenticated"],
    ["at the second of its expiry", { nowSeconds: 160 }, "unauthenticated"],
    ["of another epoch", { epoch: { epoch: 4, nonce: "abc" } }, "unauthenticated"],
    ["of another chain with the same number", { epoch: { epoch: 3, nonce: "xyz" } }, "unauthenticated"],
    ["that answers another challenge", { challenge: "z" }, "unauthenticated"],
    ["without the scope", { scope: "agent:exec" }, "forbidden"],
  ];
  test("a token with the expected claims is accepted, even if it has expired within the allowed clock skew", () => {
    expect(() => checkClaims(CLAIMS, right)).not.toThrow();
    expect(() => checkClaims(CLAIMS, { ...right, nowSeconds: 161, leewaySeconds: 2 })).not.toThrow();
  });
  for (const [what, change, code] of wrong) {
    test(`a token ${what} is rejected as ${code}`, () => {
      expect(() => checkClaims(CLAIMS, { ...right, ...change })).toThrow(expect.objectContaining({ code }) as Error);
    });
  }
  test("a token's scope must match exactly, not only as a prefix", () => {
    expect(() => checkClaims({ ...CLAIMS, scope: "agent:workshop" }, right)).toThrow("lacks the scope agent:work");
  });
});

describe("roles", () => {
  test("a deployer that is bound to a stack can deploy only that stack", () => {
    const bound = scopesOfRole("deployer", "shop");
    expect([
      isAllowed(bound, "api:deploy", "shop"),
      isAllowed(bound, "api:deploy", "blog"),
      isAllowed(bound, "api:deploy"),
      mayDeployAnyStack(bound),
    ]).toEqual([true, false, false, true]);
  });
  test("only the admin role has the admin scope, and a viewer cannot deploy", () => {
    expect(
      (["admin", "deployer", "viewer"] as const).map((role) => isAllowed(scopesOfRole(role), "api:admin")),
    ).toEqual([true, false, false]);
    expect(mayDeployAnyStack(scopesOfRole("viewer"))).toBe(false);
  });
});

describe("encryption of stored secrets", () => {
  const key = new Uint8Array(32).fill(7);
  test("an encrypted secret decrypts with its key, and encrypting it twice gives different ciphertexts", () => {
    const [first, second] = [encrypt(key, "pässword"), encrypt(key, "pässword")];
    expect(first).not.toBe(second);
    expect([decrypt(key, first), decrypt(key, second)]).toEqual(["pässword", "pässword"]);
  });
  test("decrypting a secret fails with the wrong key, an altered ciphertext or malformed input", () => {
    const encrypted = encrypt(key, "secret");
    const altered = `${encrypted.slice(0, -2)}${encrypted.endsWith("AA") ? "BB" : "AA"}`;
    for (const [tried, text] of [
      [new Uint8Array(32).fill(8), encrypted],
      [key, altered],
      [key, "v2.abc"],
      [key, ""],
    ] as const) {
      expect(() => decrypt(tried, text)).toThrow(expect.objectContaining({ code: "storage_failed" }) as Error);
    }
  });
});

// Defines the interfaces for signing and verifying JWT claims. The interfaces cover only the signature. The claims
// themselves are checked in src/auth, which tests never replace with a fake.

export type Claims = {
  readonly iss: string;
  readonly sub: string;
  readonly aud: string;
  /** Space-separated scopes. */
  readonly scope: string;
  /** Seconds since 1970. */
  readonly iat: number;
  readonly exp: number;
  readonly jti?: string;
  readonly epoch?: number;
  readonly epochNonce?: string;
  readonly challenge?: string;
  readonly [name: string]: unknown;
};

export interface Signer {
  /** Returns a compact JWT with the claims, signed with the newest key. */
  sign(claims: Claims): Promise<string>;
}

export interface Verifier {
  /**
   * Verifies the token's signature and returns its claims, which are not checked. Throws the DavitError
   * `unauthenticated` unless a known key signed the token.
   */
  verify(token: string): Promise<Claims>;
}

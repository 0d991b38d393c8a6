// Defines the interfaces for issuing certificates, by an ACME server or by the cluster's own CA. Certificates and keys
// are PEM.

import { DavitError } from "#core/base/errors.ts";
import type { AcmeAccount } from "#core/model/network/certificate.ts";

/** Proves control of a host name: an HTTP-01 response or a DNS-01 record. */
export type ChallengeResponse =
  | { readonly kind: "http"; readonly token: string; readonly keyAuthorization: string }
  | { readonly kind: "dns"; readonly name: string; readonly value: string };

export type IssueRequest = {
  readonly host: string;
  /** Private key of the new certificate. */
  readonly keyPem: string;
  /**
   * The old certificate that the new one replaces. It is set only if the same server issued the old certificate. The
   * new certificate then does not count against the server's rate limits.
   */
  readonly replacedCertificatePem?: string;
  readonly account: {
    readonly keyPem: string;
    readonly url?: AcmeAccount["url"];
    /**
     * Stores the URL of a new ACME account. It is called before the account is used, so that a later failure does not
     * lose the account. Servers limit the number of new accounts.
     */
    readonly saveAccountUrl: (url: string) => Promise<void>;
  };
  /** Publishes a challenge response, and resolves once the server can find it. */
  readonly publishChallenge: (response: ChallengeResponse) => Promise<void>;
};

/** The renewal window that a server suggests, and how long this advice is valid. */
export type RenewalInfo = { readonly fromMs: number; readonly untilMs: number; readonly validForMs: number };

/** The server refused the request. `retryAfterMs` is the delay before the next attempt, if the server named one. */
export class IssueRefusedError extends DavitError {
  readonly retryAfterMs: number | undefined;

  constructor(message: string, retryAfterMs: number | undefined) {
    super("unavailable", message);
    this.retryAfterMs = retryAfterMs;
  }
}

export interface CertificateIssuer {
  /** The URL of the ACME directory. It is also the key under which the account is stored. */
  readonly directoryUrl: string;
  /** Returns the kind of challenge that is used for the host. */
  readonly challengeKind: (host: string) => ChallengeResponse["kind"];
  /** Resolves with the PEM of the certificate and its chain. Rejects with the server's message and the host name. */
  issue(request: IssueRequest): Promise<string>;
  /** Returns the server's renewal advice for a certificate that it issued, or undefined if it has none. */
  renewalInfo(certificatePem: string): Promise<RenewalInfo | undefined>;
}

/** Creates keys, and the certificates of the cluster's own CA. */
export interface CertificateFactory {
  newKey(): string;
  newAuthority(name: string, keyPem: string, nowMs: number, lifetimeMs: number): string;
  newCertificate(input: {
    readonly hosts: readonly string[];
    readonly keyPem: string;
    readonly authority: { readonly certificatePem: string; readonly keyPem: string };
    readonly nowMs: number;
    readonly lifetimeMs: number;
  }): string;
  /** Returns the issuer and validity period of the first certificate in a PEM. */
  describe(pem: string): { readonly issuer: string; readonly notBeforeMs: number; readonly notAfterMs: number };
}

/** Runs the user's program to create or remove a DNS record. Rejects with the program's output. */
export type DnsHook = (action: "present" | "cleanup", name: string, value: string) => Promise<void>;

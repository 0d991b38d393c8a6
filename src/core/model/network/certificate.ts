// Defines the records for host certificates, ACME accounts and the cluster's own CA. Private keys are stored encrypted.
// Times are wall-clock milliseconds since 1970. Pure.

/**
 * A TLS certificate for ingress hosts. Its ID is the host name, or the name that the user chose. The source `own` means
 * that a user supplied it through the API. The certificate controller writes all others.
 */
export type Certificate = {
  readonly id: string;
  readonly index: number;
  readonly source: "acme" | "internal" | "own";
  /** The host names that the certificate is valid for. */
  readonly hosts: readonly string[];
  /** The certificate, its chain and its private key as encrypted PEM. Absent until the certificate is issued. */
  readonly encryptedPem?: string;
  readonly issuer?: string;
  readonly notBeforeMs?: number;
  readonly notAfterMs?: number;
  /**
   * Pending HTTP-01 challenges. The ACME server requests `token` during validation, and `answer` is the response body.
   */
  readonly challenges?: readonly { readonly token: string; readonly answer: string }[];
  /**
   * A certificate of the cluster's own CA, which nodes present during the challenge for a first certificate. A proxy in
   * front may redirect the challenge to HTTPS.
   */
  readonly encryptedInterimPem?: string;
  /**
   * The number of consecutive failures to issue the certificate. `lastError` is the last error, and `nextTryAtMs` is
   * the time of the next retry.
   */
  readonly failures?: number;
  readonly lastError?: string;
  /** `lastError` without the nodes' network errors, for confined tokens. Earlier releases do not write it. */
  readonly briefError?: string;
  readonly nextTryAtMs?: number;
  /** The user has requested an immediate renewal. */
  readonly isRenewalRequested?: true;
  /**
   * Holds an ACME certificate that no route needs, for the next route with its host name, because authorities limit the
   * orders for a name. The fields above are then absent, so no node gets the certificate and no route can name it.
   */
  readonly spare?: EncryptedCertificate;
};

export type EncryptedCertificate = {
  readonly encryptedPem: string;
  readonly issuer?: string;
  readonly notBeforeMs?: number;
  readonly notAfterMs?: number;
};

/**
 * An account with an ACME server. Its ID is the URL of the server's directory. Written by the certificate controller.
 */
export type AcmeAccount = { readonly id: string; readonly url: string; readonly encryptedKey: string };

/**
 * The cluster's own certificate authority (CA). There is one record, with the ID "internal". Written by the certificate
 * controller.
 */
export type CertificateAuthority = {
  readonly id: string;
  readonly certificatePem: string;
  readonly encryptedKey: string;
  readonly notAfterMs: number;
};

/** Returns the certificates that users see and can name: all but the spare ones. */
export function listedCertificates(records: ReadonlyMap<string, Certificate>): ReadonlyMap<string, Certificate> {
  return new Map([...records].filter(([, { spare }]) => spare === undefined));
}

// Finds the problems of a certificate. davit renews the certificates that it obtained, so only user-supplied
// certificates (source "own") are checked for expiry. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { CertificateView } from "#contract/network/ingress.ts";
import { quoteWord } from "../base/shell-word.ts";
import { type ProblemDetails, createProblem, subjectOf } from "./problem.ts";

export type CertificateWithExpiry = CertificateView & { readonly notAfterMs?: number | undefined };

const EXPIRY_WARNING_MS = 14 * 86_400_000;

export function certificateProblems(certificate: CertificateWithExpiry, nowMs: number): readonly ClusterProblem[] {
  const { name, source } = certificate;
  const details = source === "own" ? expiryProblem(certificate, nowMs) : issuanceProblem(certificate);
  return details === undefined ? [] : [createProblem(subjectOf("certificate", { id: name, name }), details)];
}

/** The view's `trouble` field is the error of the last attempt to issue the certificate. */
function issuanceProblem({ name, state, trouble: issuanceError }: CertificateView): ProblemDetails | undefined {
  if (issuanceError === undefined) return undefined;
  return {
    kind: "certificate_not_issued",
    severity: state === "valid" ? "warning" : "error",
    summary: "could not be issued or renewed",
    reason: issuanceError,
    remedy: `${adviceFor(issuanceError)} Then run \`davit certificate renew ${quoteWord(name)}\`.`,
  };
}

/** Issuers quote the last URL or its status. 525 and 526 are Cloudflare's codes for a failed handshake with a node. */
function adviceFor(issuanceError: string): string {
  return /https:\/\/\S+\/\.well-known\/acme-challenge\/|\s52[56]\b/.test(issuanceError)
    ? "A proxy redirects the challenge to HTTPS, and in a strict mode it refuses a node without a trusted certificate. Check that it forwards to the nodes, and exempt /.well-known/acme-challenge/ from its redirect, unless you add its origin certificate as your own."
    : "Check that the host name resolves to the nodes and that port 80 is open.";
}

function expiryProblem(
  { name, notAfter, notAfterMs }: CertificateWithExpiry,
  nowMs: number,
): ProblemDetails | undefined {
  if (notAfter === undefined || notAfterMs === undefined) return undefined;
  const remainingMs = notAfterMs - nowMs;
  if (remainingMs > EXPIRY_WARNING_MS) return undefined;
  return {
    kind: "certificate_expiring",
    severity: remainingMs < 0 ? "error" : "warning",
    summary: remainingMs < 0 ? "has expired" : "expires soon",
    reason: `its last day is ${notAfter.slice(0, 10)}`,
    remedy: `Get a new certificate, and run \`davit certificate add ${quoteWord(name)} --cert CERT_FILE --key KEY_FILE\`.`,
  };
}

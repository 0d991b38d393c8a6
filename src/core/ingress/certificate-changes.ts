// Builds the state changes and events for a certificate that is issued, fails, starts an ACME challenge or is removed.
// Pure.

import { optionalField } from "../base/optional-field.ts";
import type { Certificate, EncryptedCertificate } from "../model/network/certificate.ts";
import type { Change, EventDraft } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { type RequiredCertificate, retryDelayMs } from "./plan-certificates.ts";

type CertificateChangeSet = {
  readonly changes: readonly Change[];
  readonly events: readonly EventDraft[];
  readonly result: undefined;
};

/** Records an issued or renewed certificate. */
export function recordIssuedCertificate(
  state: State,
  request: RequiredCertificate,
  issuedCertificate: EncryptedCertificate,
): CertificateChangeSet {
  const existingRecord = state.certificate.get(request.name);
  // Keep a certificate that a user has supplied in the meantime (source "own").
  if (existingRecord?.source === "own") return { changes: [], events: [], result: undefined };
  const record: Certificate = { ...emptyRecord(existingRecord, request), ...issuedCertificate };
  const message = `certificate ${request.name} ${existingRecord?.encryptedPem === undefined ? "issued" : "renewed"} by ${issuedCertificate.issuer ?? "its authority"}`;
  return {
    changes: [putChange(record)],
    events: [certificateEvent("certificate.issued", request.name, message)],
    result: undefined,
  };
}

/** The maximum retry delay that a server can request. */
const MAX_RETRY_MS = 7 * 86_400_000;

/** `brief` leaves out the nodes' network errors, which can name the routes of any stack. */
export type FailureText = { readonly full: string; readonly brief: string };

/**
 * Records a failed attempt, with its error in `lastError`. An existing certificate stays in use. The retry delay grows
 * with each failure and is at least `retryAfterMs`, the delay that the server requested.
 */
export function recordCertificateFailure(
  state: State,
  request: RequiredCertificate,
  { full: reason, brief }: FailureText,
  nowMs: number,
  retryAfterMs = 0,
): CertificateChangeSet {
  const existingRecord = state.certificate.get(request.name);
  if (existingRecord?.source === "own") return { changes: [], events: [], result: undefined };

  const failures = (existingRecord?.failures ?? 0) + 1;
  const record: Certificate = {
    ...recordKeepingCertificate(existingRecord, request),
    failures,
    lastError: reason,
    briefError: brief,
    nextTryAtMs: nowMs + Math.max(retryDelayMs(failures), Math.min(retryAfterMs, MAX_RETRY_MS)),
  };
  return {
    changes: [putChange(record)],
    events: [certificateEvent("certificate.failed", request.name, `certificate ${request.name}: ${reason}`)],
    result: undefined,
  };
}

/** Records a started ACME challenge, so that every node can answer the certificate authority. */
export function recordChallenge(
  state: State,
  request: RequiredCertificate,
  { token, keyAuthorization }: { readonly token: string; readonly keyAuthorization: string },
  encryptedInterimPem?: string,
): CertificateChangeSet {
  const existingRecord = state.certificate.get(request.name);
  const { failures, lastError, briefError } = existingRecord ?? {};
  const record: Certificate = {
    ...recordKeepingCertificate(existingRecord, request),
    ...optionalField("failures", failures),
    ...optionalField("lastError", lastError),
    ...optionalField("briefError", briefError),
    ...optionalField("encryptedInterimPem", encryptedInterimPem),
    challenges: [{ token, answer: keyAuthorization }],
  };
  return { changes: [putChange(record)], events: [], result: undefined };
}

/**
 * Removes certificates that no route uses any more. A certificate is kept if its record has changed in the meantime
 * (its `index` differs).
 */
export function removeCertificateRecords(state: State, certificates: readonly Certificate[]): CertificateChangeSet {
  const removableCertificates = certificates.filter(({ id, index }) => state.certificate.get(id)?.index === index);
  return {
    changes: removableCertificates.map(({ id }) => ({ op: "delete", kind: "certificate", id })),
    events: removableCertificates.map(({ id }) =>
      certificateEvent("certificate.removed", id, `certificate ${id} removed: no route needs it`),
    ),
    result: undefined,
  };
}

/** Makes each of these certificates a spare, or takes it back into use if it is one. Skips records that have changed. */
export function switchSpares(state: State, certificates: readonly Certificate[]): CertificateChangeSet {
  const records = certificates
    .filter(({ id, index }) => state.certificate.get(id)?.index === index)
    .map((record): Certificate => {
      const request = { name: record.id, source: "acme" } as const;
      const { id, index, source, hosts, encryptedPem, ...details } = recordKeepingCertificate(record, request);
      return {
        id,
        index,
        source,
        hosts,
        ...(encryptedPem === undefined ? record.spare : { spare: { encryptedPem, ...details } }),
      };
    });
  const events = records.map(({ id, spare }) =>
    spare === undefined
      ? certificateEvent("certificate.issued", id, `certificate ${id} is used again`)
      : certificateEvent("certificate.removed", id, `certificate ${id} removed from the nodes: no route needs it`),
  );
  return { changes: records.map(putChange), events, result: undefined };
}

/**
 * Classifies a certificate record: a user requested its renewal, a user supplied it, it has been issued, or it has not
 * been issued yet.
 */
export function classifyCertificate({
  isRenewalRequested,
  source,
  encryptedPem,
}: Certificate): "renewalRequested" | "own" | "issued" | "pending" {
  if (isRenewalRequested === true) return "renewalRequested";
  return source === "own" ? "own" : encryptedPem === undefined ? "pending" : "issued";
}

function emptyRecord(existingRecord: Certificate | undefined, { name, source }: RequiredCertificate): Certificate {
  return { id: name, index: (existingRecord?.index ?? 0) + 1, source, hosts: [name] };
}

/**
 * Returns the next record without the fields of earlier attempts. The current certificate and its source are kept, even
 * if another source is now requested, because any certificate is better than none.
 */
function recordKeepingCertificate(existingRecord: Certificate | undefined, request: RequiredCertificate): Certificate {
  if (existingRecord?.encryptedPem === undefined) return emptyRecord(existingRecord, request);
  const {
    challenges: _challenges,
    encryptedInterimPem: _interim,
    isRenewalRequested: _isRenewalRequested,
    nextTryAtMs: _next,
    failures: _failures,
    lastError: _lastError,
    briefError: _briefError,
    ...rest
  } = existingRecord;
  return { ...rest, index: existingRecord.index + 1 };
}

function putChange(record: Certificate): Change {
  return { op: "put", kind: "certificate", record };
}

function certificateEvent(type: string, name: string, message: string): EventDraft {
  return { type, subject: { kind: "certificate", id: name, name }, message };
}

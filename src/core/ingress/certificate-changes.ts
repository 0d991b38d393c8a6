// Builds the state changes and events for a certificate that is issued, fails, starts an ACME challenge or is removed.
// Pure.

import type { Certificate } from "../model/certificate.ts";
import type { Change, EventDraft } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { type CertificateNeed, retryDelayMs } from "./plan-certificates.ts";

export type SealedCertificate = Pick<Certificate, "issuer" | "notBeforeMs" | "notAfterMs"> & {
  readonly sealedPem: string;
};

type CertificateChangeSet = {
  readonly changes: readonly Change[];
  readonly events: readonly EventDraft[];
  readonly result: undefined;
};

/** Records an issued or renewed certificate. */
export function certificateIssued(
  state: State,
  need: CertificateNeed,
  sealed: SealedCertificate,
): CertificateChangeSet {
  const previous = state.certificate.get(need.name);
  // A user may have added their own certificate in the meantime.
  if (previous?.source === "own") return { changes: [], events: [], result: undefined };
  const record: Certificate = { ...emptyRecord(previous, need), ...sealed };
  const message = `certificate ${need.name} ${previous?.sealedPem === undefined ? "issued" : "renewed"} by ${sealed.issuer ?? "its authority"}`;
  return {
    changes: [put(record)],
    events: [event("certificate.issued", need.name, message)],
    result: undefined,
  };
}

/** The maximum retry delay that a server can request. */
const MAX_RETRY_MS = 7 * 86_400_000;

/**
 * Records a failed attempt. An existing certificate stays in use. The retry delay grows with each failure and is at
 * least `waitMs`, the delay that the server requested.
 */
export function certificateFailed(
  state: State,
  need: CertificateNeed,
  reason: string,
  nowMs: number,
  waitMs = 0,
): CertificateChangeSet {
  const previous = state.certificate.get(need.name);
  if (previous?.source === "own") return { changes: [], events: [], result: undefined };
  const failures = (previous?.failures ?? 0) + 1;
  const record: Certificate = {
    ...recordKeepingCertificate(previous, need),
    failures,
    trouble: reason,
    nextTryAtMs: nowMs + Math.max(retryDelayMs(failures), Math.min(waitMs, MAX_RETRY_MS)),
  };
  return {
    changes: [put(record)],
    events: [event("certificate.failed", need.name, `certificate ${need.name}: ${reason}`)],
    result: undefined,
  };
}

/** Records a started ACME challenge, so that every node can answer the certificate authority. */
export function challengeStarted(
  state: State,
  need: CertificateNeed,
  { token, answer }: { readonly token: string; readonly answer: string },
): CertificateChangeSet {
  const previous = state.certificate.get(need.name);
  const { failures, trouble } = previous ?? {};
  const record: Certificate = {
    ...recordKeepingCertificate(previous, need),
    ...(failures === undefined ? {} : { failures }),
    ...(trouble === undefined ? {} : { trouble }),
    challenges: [{ token, answer }],
  };
  return { changes: [put(record)], events: [], result: undefined };
}

/** Removes certificates that no route uses any more. */
export function certificatesRemoved(state: State, certificates: readonly Certificate[]): CertificateChangeSet {
  const removable = certificates.filter(({ id, index }) => state.certificate.get(id)?.index === index);
  return {
    changes: removable.map(({ id }) => ({ op: "delete", kind: "certificate", id })),
    events: removable.map(({ id }) => event("certificate.removed", id, `certificate ${id} removed: no route needs it`)),
    result: undefined,
  };
}

/**
 * Classifies a certificate record as requested by a user ("asked"), supplied by a user ("own"), issued ("had") or not
 * yet issued ("wanted").
 */
export function classifyCertificate({ isAsked, source, sealedPem }: Certificate): "asked" | "own" | "had" | "wanted" {
  if (isAsked === true) return "asked";
  return source === "own" ? "own" : sealedPem === undefined ? "wanted" : "had";
}

function emptyRecord(previous: Certificate | undefined, { name, source }: CertificateNeed): Certificate {
  return { id: name, index: (previous?.index ?? 0) + 1, source, hosts: [name] };
}

/**
 * Returns the next record, keeping the certificate in use and its source. A certificate from another source is better
 * than none.
 */
function recordKeepingCertificate(previous: Certificate | undefined, need: CertificateNeed): Certificate {
  if (previous?.sealedPem === undefined) return emptyRecord(previous, need);
  const {
    challenges: _challenges,
    isAsked: _isAsked,
    nextTryAtMs: _next,
    failures: _failures,
    trouble: _trouble,
    ...rest
  } = previous;
  return { ...rest, index: previous.index + 1 };
}

function put(record: Certificate): Change {
  return { op: "put", kind: "certificate", record };
}

function event(type: string, name: string, message: string): EventDraft {
  return { type, subject: { kind: "certificate", id: name, name }, message };
}

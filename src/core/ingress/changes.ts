// Builds the state changes and events for a certificate that is issued, fails, starts an ACME challenge or is removed.
// Pure.

import type { Certificate } from "../model/certificate.ts";
import type { Change, EventDraft } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { type CertificateNeed, retryAfter } from "./plan-certificates.ts";

export type Sealed = Pick<Certificate, "issuer" | "notBeforeMs" | "notAfterMs"> & { readonly sealedPem: string };

type Drafted = {
  readonly changes: readonly Change[];
  readonly events: readonly EventDraft[];
  readonly result: undefined;
};

/** Records an issued or renewed certificate. */
export function issued(state: State, need: CertificateNeed, sealed: Sealed): Drafted {
  const before = state.certificate.get(need.name);
  // A user may have added their own certificate in the meantime.
  if (before?.source === "own") return { changes: [], events: [], result: undefined };
  const record: Certificate = { ...fresh(before, need), ...sealed };
  const message = `certificate ${need.name} ${before?.sealedPem === undefined ? "issued" : "renewed"} by ${sealed.issuer ?? "its authority"}`;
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
export function failed(state: State, need: CertificateNeed, reason: string, nowMs: number, waitMs = 0): Drafted {
  const before = state.certificate.get(need.name);
  if (before?.source === "own") return { changes: [], events: [], result: undefined };
  const failures = (before?.failures ?? 0) + 1;
  const record: Certificate = {
    ...kept(before, need),
    failures,
    trouble: reason,
    nextTryAtMs: nowMs + Math.max(retryAfter(failures), Math.min(waitMs, MAX_RETRY_MS)),
  };
  return {
    changes: [put(record)],
    events: [event("certificate.failed", need.name, `certificate ${need.name}: ${reason}`)],
    result: undefined,
  };
}

/** Records a started ACME challenge, so that every node can answer the certificate authority. */
export function proving(
  state: State,
  need: CertificateNeed,
  { token, answer }: { readonly token: string; readonly answer: string },
): Drafted {
  const before = state.certificate.get(need.name);
  const { failures, trouble } = before ?? {};
  const record: Certificate = {
    ...kept(before, need),
    ...(failures === undefined ? {} : { failures }),
    ...(trouble === undefined ? {} : { trouble }),
    challenges: [{ token, answer }],
  };
  return { changes: [put(record)], events: [], result: undefined };
}

/** Removes certificates that no route uses any more. */
export function forgotten(state: State, certificates: readonly Certificate[]): Drafted {
  const gone = certificates.filter(({ id, index }) => state.certificate.get(id)?.index === index);
  return {
    changes: gone.map(({ id }) => ({ op: "delete", kind: "certificate", id })),
    events: gone.map(({ id }) => event("certificate.removed", id, `certificate ${id} removed: no route needs it`)),
    result: undefined,
  };
}

/**
 * Classifies a certificate record as requested by a user ("asked"), supplied by a user ("own"), issued ("had") or not
 * yet issued ("wanted").
 */
export function certificateKeyOf({ isAsked, source, sealedPem }: Certificate): "asked" | "own" | "had" | "wanted" {
  if (isAsked === true) return "asked";
  return source === "own" ? "own" : sealedPem === undefined ? "wanted" : "had";
}

function fresh(before: Certificate | undefined, { name, source }: CertificateNeed): Certificate {
  return { id: name, index: (before?.index ?? 0) + 1, source, hosts: [name] };
}

/**
 * Returns the next record, keeping the certificate in use and its source. A certificate from another source is better
 * than none.
 */
function kept(before: Certificate | undefined, need: CertificateNeed): Certificate {
  if (before?.sealedPem === undefined) return fresh(before, need);
  const {
    challenges: _challenges,
    isAsked: _asked,
    nextTryAtMs: _next,
    failures: _failures,
    trouble: _why,
    ...rest
  } = before;
  return { ...rest, index: before.index + 1 };
}

function put(record: Certificate): Change {
  return { op: "put", kind: "certificate", record };
}

function event(type: string, name: string, message: string): EventDraft {
  return { type, subject: { kind: "certificate", id: name, name }, message };
}

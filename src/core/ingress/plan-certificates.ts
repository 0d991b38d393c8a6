// Decides which certificates the cluster needs, and which to obtain, renew or delete now. The host names come from the
// ingress routes of services. Certificates supplied by users are never changed. Pure.

import { type Certificate } from "../model/certificate.ts";
import { isPublicName } from "../model/ingress.ts";
import { type State, versionKey } from "../model/world.ts";

export type CertificateNeed = { readonly name: string; readonly source: "acme" | "internal" };

export type CertificatePlan = {
  /** Certificates to obtain, in order. Those from the cluster's own CA come first, because it issues them instantly. */
  readonly toObtain: readonly CertificateNeed[];
  readonly toDelete: readonly Certificate[];
  /** The time of the next check. If undefined, the next check follows a change. */
  readonly nextCheckAtMs: number | undefined;
};

const MINUTE_MS = 60_000;
/** Retry delays after consecutive failures. Public servers allow five failures per name and hour. */
const RETRY_DELAYS_MS = [1, 5, 15, 60, 240].map((minutes) => minutes * MINUTE_MS);
/**
 * A certificate is renewed after this fraction of its lifetime. Jitter moves the renewal earlier by up to a twentieth
 * of the lifetime.
 */
const RENEWAL_FRACTION = 2 / 3;
const JITTER = 1 / 20;
/**
 * The latest renewal point, regardless of the authority's suggestion. It leaves a tenth of the lifetime for failed
 * attempts.
 */
const LATEST_RENEWAL_FRACTION = 9 / 10;

/** Returns the certificates that routes need, by host name, excluding those supplied by users. */
export function neededCertificates(state: State): ReadonlyMap<string, CertificateNeed> {
  const needs = new Map<string, CertificateNeed>();
  for (const service of state.service.values()) {
    const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
    for (const { host, tls } of spec?.ingress ?? []) {
      if (tls !== "auto" && tls !== "internal") continue;
      const source = tls === "auto" && isPublicName(host) ? "acme" : "internal";
      // If two routes of one host request different sources, a public authority satisfies both.
      if (needs.get(host)?.source !== "acme") needs.set(host, { name: host, source });
    }
  }
  return needs;
}

/** Returns the renewal window that the authority suggests for a certificate, if any. */
export type RenewalWindowLookup = (
  record: Certificate,
) => { readonly fromMs: number; readonly untilMs: number } | undefined;

/**
 * `jitterOf` returns a fixed number from 0 to 1 for each name, so that certificates issued on the same day are not all
 * renewed in the same minute.
 */
export function planCertificates(
  state: State,
  nowMs: number,
  jitterOf: (name: string) => number,
  renewalWindowOf: RenewalWindowLookup = () => undefined,
): CertificatePlan {
  const needs = neededCertificates(state);
  const due: CertificateNeed[] = [];
  let nextCheckAtMs: number | undefined;
  for (const need of [...needs.values()].sort(bySourceThenName)) {
    const record = state.certificate.get(need.name);
    if (record?.source === "own") continue;
    const atMs = dueAt(record, need, jitterOf(need.name), renewalWindowOf);
    if (atMs <= nowMs) due.push(need);
    else nextCheckAtMs = Math.min(nextCheckAtMs ?? atMs, atMs);
  }
  const toDelete = [...state.certificate.values()].filter(({ id, source }) => source !== "own" && !needs.has(id));
  return { toObtain: due, toDelete, nextCheckAtMs };
}

/** Returns the time at which to obtain a certificate, in milliseconds. 0 means now. */
function dueAt(
  record: Certificate | undefined,
  need: CertificateNeed,
  jitter: number,
  renewalWindowOf: RenewalWindowLookup,
): number {
  if (record === undefined || record.isAsked === true) return 0;
  const retryMs = record.nextTryAtMs ?? 0;
  const { notBeforeMs, notAfterMs } = record;
  if (record.source !== need.source || notBeforeMs === undefined || notAfterMs === undefined) return retryMs;
  const renewalWindow = renewalWindowOf(record);
  const suggestedMs =
    renewalWindow === undefined
      ? undefined
      : renewalWindow.fromMs + (renewalWindow.untilMs - renewalWindow.fromMs) * jitter;
  const latestMs = notBeforeMs + (notAfterMs - notBeforeMs) * LATEST_RENEWAL_FRACTION;
  return Math.max(Math.min(suggestedMs ?? renewalAt(notBeforeMs, notAfterMs, jitter), latestMs), retryMs);
}

/** Returns the default renewal time of a certificate. */
export function renewalAt(notBeforeMs: number, notAfterMs: number, jitter: number): number {
  return notBeforeMs + (notAfterMs - notBeforeMs) * (RENEWAL_FRACTION - JITTER * jitter);
}

/** Returns the retry delay after a number of consecutive failures. */
export function retryDelayMs(failures: number): number {
  return RETRY_DELAYS_MS[Math.min(failures, RETRY_DELAYS_MS.length) - 1] ?? MINUTE_MS;
}

function bySourceThenName(a: CertificateNeed, b: CertificateNeed): number {
  return Number(a.source === "acme") - Number(b.source === "acme") || (a.name < b.name ? -1 : 1);
}

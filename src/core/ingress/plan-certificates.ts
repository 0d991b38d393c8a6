// Decides which certificates the cluster needs, and which to obtain, renew or delete now. The host names come from the
// ingress routes. Certificates supplied by users (source "own") are never changed. Pure.

import { compareText } from "../base/compare.ts";
import { allRoutes } from "../facts/network/ingress.ts";
import { type Certificate } from "../model/network/certificate.ts";
import { isPublicName } from "../model/network/ingress.ts";
import type { State } from "../model/world.ts";

export type RequiredCertificate = { readonly name: string; readonly source: "acme" | "internal" };

export type CertificatePlan = {
  /** Certificates to obtain, in order. Those from the cluster's own CA come first, because it issues them instantly. */
  readonly toObtain: readonly RequiredCertificate[];
  readonly toDelete: readonly Certificate[];
  /** Certificates that become spares, and spares that a route needs again. Switch them first, and then plan again. */
  readonly toSwitch: readonly Certificate[];
  /** The time of the next check. If undefined, no check is needed until the state changes. */
  readonly nextCheckAtMs: number | undefined;
};

const MINUTE_MS = 60_000;
/** Retry delays after consecutive failures. Public authorities allow five failures per name and hour. */
const RETRY_DELAYS_MS = [1, 5, 15, 60, 240].map((minutes) => minutes * MINUTE_MS);
/**
 * A certificate is renewed after this fraction of its lifetime. Jitter moves the renewal earlier by up to a twentieth
 * of the lifetime.
 */
const RENEWAL_FRACTION = 2 / 3;
const JITTER = 1 / 20;
/**
 * The latest renewal time, as a fraction of the certificate's lifetime. It applies even if the authority suggests a
 * later time, and leaves a tenth of the lifetime for retries.
 */
const LATEST_RENEWAL_FRACTION = 9 / 10;
/** More than Let's Encrypt gives one domain in a certificate's lifetime. Each takes about 6 KB. */
const MAX_SPARES = 1_000;

/**
 * Returns the certificates that the ingress routes need, by host name. Routes that name a user-supplied certificate are
 * left out.
 */
export function neededCertificates(state: State): ReadonlyMap<string, RequiredCertificate> {
  const requirements = new Map<string, RequiredCertificate>();
  for (const { host, tls } of allRoutes(state).map(({ route }) => route)) {
    if (tls !== "auto" && tls !== "internal") continue;
    const source = tls === "auto" && isPublicName(host) ? "acme" : "internal";
    // If two routes of one host request different sources, a public authority satisfies both.
    if (requirements.get(host)?.source !== "acme") requirements.set(host, { name: host, source });
  }
  return requirements;
}

/** Returns the renewal window that the authority suggests for a certificate, if any. */
export type RenewalWindowLookup = (
  record: Certificate,
) => { readonly fromMs: number; readonly untilMs: number } | undefined;

/**
 * Plans which certificates to obtain or delete now. `jitterOf` returns a fixed number from 0 to 1 for each name, so
 * that certificates issued on the same day are not all renewed in the same minute.
 */
export function planCertificates(
  state: State,
  nowMs: number,
  jitterOf: (name: string) => number,
  renewalWindowOf: RenewalWindowLookup = () => undefined,
): CertificatePlan {
  const requirements = neededCertificates(state);
  const dueCertificates: RequiredCertificate[] = [];
  let nextCheckAtMs: number | undefined;
  for (const requirement of [...requirements.values()].sort(bySourceThenName)) {
    const record = state.certificate.get(requirement.name);
    if (record?.source === "own") continue;
    const atMs = dueAt(record, requirement, jitterOf(requirement.name), renewalWindowOf);
    if (atMs <= nowMs) dueCertificates.push(requirement);
    else nextCheckAtMs = Math.min(nextCheckAtMs ?? atMs, atMs);
  }
  const records = [...state.certificate.values()].filter(({ source }) => source !== "own");
  const isReusable = (record: Certificate): boolean => record.source === "acme" && expiryOf(record) > nowMs;
  const unused = records.filter(({ id }) => !requirements.has(id));
  const kept = new Set(
    unused
      .filter(isReusable)
      .sort((a, b) => expiryOf(b) - expiryOf(a) || compareText(a.id, b.id))
      .slice(0, MAX_SPARES),
  );
  for (const record of kept) nextCheckAtMs = Math.min(nextCheckAtMs ?? Infinity, expiryOf(record));
  const toSwitch = records.filter((record) =>
    record.spare === undefined
      ? kept.has(record)
      : isReusable(record) && requirements.get(record.id)?.source === "acme",
  );
  return { toObtain: dueCertificates, toDelete: unused.filter((record) => !kept.has(record)), toSwitch, nextCheckAtMs };
}

/** Returns 0 if the certificate was never issued. */
function expiryOf(record: Certificate): number {
  return (record.spare ?? record).notAfterMs ?? 0;
}

/** Returns the time at which to obtain a certificate, in milliseconds. 0 means now. */
function dueAt(
  record: Certificate | undefined,
  requirement: RequiredCertificate,
  jitter: number,
  renewalWindowOf: RenewalWindowLookup,
): number {
  if (record === undefined || record.isRenewalRequested === true) return 0;
  const retryAtMs = record.nextTryAtMs ?? 0;
  const { notBeforeMs, notAfterMs } = record;
  if (record.source !== requirement.source || notBeforeMs === undefined || notAfterMs === undefined) return retryAtMs;
  const renewalWindow = renewalWindowOf(record);
  const suggestedMs =
    renewalWindow === undefined
      ? undefined
      : renewalWindow.fromMs + (renewalWindow.untilMs - renewalWindow.fromMs) * jitter;
  const latestMs = notBeforeMs + (notAfterMs - notBeforeMs) * LATEST_RENEWAL_FRACTION;
  return Math.max(Math.min(suggestedMs ?? renewalAt(notBeforeMs, notAfterMs, jitter), latestMs), retryAtMs);
}

/** Returns the default renewal time of a certificate. */
export function renewalAt(notBeforeMs: number, notAfterMs: number, jitter: number): number {
  return notBeforeMs + (notAfterMs - notBeforeMs) * (RENEWAL_FRACTION - JITTER * jitter);
}

/** Returns the retry delay after a number of consecutive failures. */
export function retryDelayMs(failures: number): number {
  return RETRY_DELAYS_MS[Math.min(failures, RETRY_DELAYS_MS.length) - 1] ?? MINUTE_MS;
}

function bySourceThenName(a: RequiredCertificate, b: RequiredCertificate): number {
  return Number(a.source === "acme") - Number(b.source === "acme") || compareText(a.name, b.name);
}

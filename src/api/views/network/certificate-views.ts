// Builds the views of certificates.

import type { CertificateView } from "#contract/network/ingress.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { renewalAt } from "#core/ingress/plan-certificates.ts";
import { type Certificate, listedCertificates } from "#core/model/network/certificate.ts";
import type { ViewDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../base/view-helpers.ts";

/** Returns all certificates, sorted by name. */
export function certificateViews({ backend }: ViewDependencies): readonly CertificateView[] {
  return [...listedCertificates(backend.world().state.certificate).values()]
    .map((record) => certificateView(record, (name) => backend.renewalJitterOf(name)))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Builds the view of a certificate. The source "own" means that a user supplied it, so davit does not renew it.
 * `jitterOf` must be the function that renewal planning uses, so that the view shows the same renewal time.
 */
export function certificateView(record: Certificate, jitterOf: (name: string) => number): CertificateView {
  const { id, source, hosts, issuer, notBeforeMs, notAfterMs, lastError, nextTryAtMs, index } = record;
  const renewsAtMs =
    source === "own" || notBeforeMs === undefined || notAfterMs === undefined
      ? undefined
      : renewalAt(notBeforeMs, notAfterMs, jitterOf(id));
  return {
    name: id,
    source,
    hosts: [...hosts],
    state: certificateState(record),
    ...optionalField("issuer", issuer),
    ...optionalField("notBefore", notBeforeMs === undefined ? undefined : toIsoTime(notBeforeMs)),
    ...optionalField("notAfter", notAfterMs === undefined ? undefined : toIsoTime(notAfterMs)),
    ...optionalField("renewsAt", renewsAtMs === undefined ? undefined : toIsoTime(Math.round(renewsAtMs))),
    ...optionalField("trouble", lastError),
    ...optionalField("nextTryAt", nextTryAtMs === undefined ? undefined : toIsoTime(nextTryAtMs)),
    index,
  };
}

/** A certificate that has been issued is `valid`, even if its renewal is failing. */
export function certificateState(record: Certificate | undefined): CertificateView["state"] {
  if (record?.encryptedPem !== undefined) return "valid";
  return record?.lastError === undefined ? "waiting" : "failing";
}

// Defines the commands for certificates. Certificates arrive already validated and encrypted, so their plain text never
// appears in the state, an event or the audit log. Pure.

import { closestMatch, didYouMean } from "../../base/closest-match.ts";
import { DavitError } from "../../base/errors.ts";
import { quoteWord } from "../../base/shell-word.ts";
import { allRoutes } from "../../facts/network/ingress.ts";
import { type Certificate, listedCertificates } from "../../model/network/certificate.ts";
import { certificateName, coversHost, hostNameError } from "../../model/network/ingress.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, eventOf, standardEvent } from "../base/command.ts";
import { type ValidationError, validationError } from "../checks/validation-error.ts";

const CERTIFICATE_NAME_PATTERN = /^[a-z0-9][a-z0-9._-]{0,62}$/;

export type ValidatedCertificate = Pick<
  Certificate,
  "hosts" | "issuer" | "notBeforeMs" | "notAfterMs" | "encryptedPem"
>;

/**
 * Stores or replaces a certificate that the user supplies (source "own"). If `name` is a host name, the certificate
 * replaces that host's automatic certificate.
 */
export function putCertificate(name: string, certificate: ValidatedCertificate): Command<Certificate> {
  return (state) => {
    if (!CERTIFICATE_NAME_PATTERN.test(name) && hostNameError(name) !== undefined)
      throw new DavitError("invalid_input", `cannot add certificate: '${name.slice(0, 80)}' is not a valid name`, {
        hint: "use a host name, or up to 63 characters of [a-z0-9._-]",
      });
    const existing = state.certificate.get(name);
    const uncoveredRoutes = routesUsing(state, name).filter(
      ({ host }) => !certificate.hosts.some((pattern) => coversHost(pattern, host)),
    );
    const [uncoveredRoute] = uncoveredRoutes;
    if (uncoveredRoute !== undefined)
      throw new DavitError(
        "conflict",
        `cannot add certificate ${name}: it does not cover ${uncoveredRoute.host}, but ${uncoveredRoute.service} uses it for that host name`,
        {
          hint: `add a certificate for that host name; this one is for ${certificate.hosts.join(", ")}`,
        },
      );
    const changeSet = new ChangeSet();
    const record = changeSet.replace("certificate", existing, { id: name, source: "own", ...certificate });
    const message = `certificate ${name} ${existing === undefined ? "added" : "replaced"}: ${certificate.hosts.join(", ")}`;
    changeSet.addEvent(eventOf("certificate.added", { id: name, name }, message));
    return changeSet.finish(record);
  };
}

/** Deletes a user's certificate. Throws `in_use` while a route's `tls` setting names the certificate. */
export function removeCertificate(name: string): Command<Certificate> {
  return (state) => {
    const record = findCertificate(state, "remove", name);
    const routeUsingCertificate = routesUsing(state, name).find(({ isExplicit }) => isExplicit);
    if (record.source !== "own")
      throw new DavitError("conflict", `cannot remove certificate ${name}: davit manages it, for ingress routes`, {
        hint: `davit removes it when no route uses it any more. To replace it now: \`davit certificate renew ${quoteWord(name)}\``,
      });
    if (routeUsingCertificate !== undefined)
      throw new DavitError(
        "in_use",
        `cannot remove certificate ${name}: ${routeUsingCertificate.service} uses it for ${routeUsingCertificate.host}`,
        {
          hint: "change the route's 'tls' setting first",
        },
      );
    const changeSet = new ChangeSet();
    changeSet.remove("certificate", record);
    changeSet.addEvent(standardEvent("certificate.removed", { id: name, name }));
    return changeSet.finish(record);
  };
}

/**
 * Requests an immediate renewal, even if earlier attempts failed. Throws `conflict` for a certificate that the user
 * added.
 */
export function renewCertificate(name: string): Command<Certificate> {
  return (state) => {
    const record = findCertificate(state, "renew", name);
    if (record.source === "own")
      throw new DavitError("conflict", `cannot renew certificate ${name}: you added it yourself`, {
        hint: `add the new one under the same name: ${commandToAdd(name)}`,
      });
    const changeSet = new ChangeSet();
    const next = changeSet.replace("certificate", record, { ...record, isRenewalRequested: true });
    const message = `certificate ${name}: renewal requested`;
    changeSet.addEvent(eventOf("certificate.asked", { id: name, name }, message));
    return changeSet.finish(next);
  };
}

/** Returns an error for each route whose certificate does not exist or does not cover its host. */
export function validateCertificateReferences(
  specs: readonly Pick<ServiceSpec, "name" | "ingress">[],
  state: State,
): readonly ValidationError[] {
  return specs.flatMap(({ name, ingress = [] }) =>
    ingress.flatMap(({ host, path, tls }) => {
      if (typeof tls === "string") return [];
      const where = `ingress ${host}${path}`;
      const record = state.certificate.get(tls.certificate);
      if (record?.encryptedPem === undefined) {
        const suggestion = closestMatch(tls.certificate, listedCertificates(state.certificate).keys());
        const hint =
          suggestion === undefined ? `; add it first: ${commandToAdd(tls.certificate)}` : didYouMean(suggestion);
        return [validationError(name, `${where}: there is no certificate '${tls.certificate}'${hint}`)];
      }
      return record.hosts.some((pattern) => coversHost(pattern, host))
        ? []
        : [validationError(name, `${where}: certificate ${tls.certificate} is for ${record.hosts.join(", ")}`)];
    }),
  );
}

/** `isExplicit` means that the route's `tls` setting names the certificate, instead of leaving the choice to davit. */
type CertificateUse = { readonly service: string; readonly host: string; readonly isExplicit: boolean };

function routesUsing(state: State, name: string): readonly CertificateUse[] {
  return allRoutes(state)
    .filter(({ route }) => certificateName(route) === name)
    .map(({ owner, route: { host, tls } }) => ({ service: owner, host, isExplicit: typeof tls !== "string" }));
}

function findCertificate(state: State, verb: string, name: string): Certificate {
  const record = listedCertificates(state.certificate).get(name);
  if (record !== undefined) return record;
  const suggestion = closestMatch(name, listedCertificates(state.certificate).keys());
  throw new DavitError("not_found", `there is no certificate '${name.slice(0, 80)}' to ${verb}`, {
    hint: suggestion === undefined ? "list the certificates: `davit certificate ls`" : `did you mean ${suggestion}?`,
  });
}

function commandToAdd(name: string): string {
  return `\`davit certificate add ${quoteWord(name)} --cert FILE --key FILE\``;
}

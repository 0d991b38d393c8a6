// Builds the ingress proxy's part of the network configuration that is sent to nodes: the HTTP routes of services, the
// certificates and the ACME challenges. That configuration is also called "routes". It consists of sections, and each
// section has a key. Pure.

import type { ServiceId } from "../base/ids.ts";
import { DASHBOARD_SERVICE_ID, dashboardOf, dashboardRoute } from "../facts/access/dashboard.ts";
import { withheldRoutesOf } from "../facts/stacks/leaving-services.ts";
import type { Certificate } from "../model/network/certificate.ts";
import { routeKey, withSupportedErrorPages } from "../model/network/ingress.ts";
import type { CertificateRoutes, ChallengeRoutes, IngressRoutes } from "../model/network/routes.ts";
import type { Service, Task } from "../model/records.ts";
import { type State, versionKey } from "../model/world.ts";
import { earlierPortsOf } from "./earlier-ports.ts";
import { plannedGapOf } from "./planned-gap.ts";

export const CHALLENGE_SECTION_KEY = "challenge";

/** Returns the key of a service's ingress section. */
export function ingressSectionKey(serviceId: string): string {
  return `ingress/${serviceId}`;
}

/**
 * Returns the lookup key of a certificate's section. It starts with "secret/", because the section contains a private
 * key. Nodes do not save such sections with the other sections.
 */
export function certificateSectionKey(name: string): string {
  return `secret/certificate/${name}`;
}

/**
 * Returns a service's ingress section, or undefined if it has no ingress routes. A removed service has none, because
 * another service may take over its host names immediately. `sleepsLightly` means that the last task of an idle service
 * is paused instead of stopped (`sleep: light`), or that its whole stack sleeps. `leaving` are the services that have
 * left their stack's file.
 */
export function buildIngressSection(
  state: State,
  serviceId: ServiceId,
  tasks: readonly Task[],
  leaving: readonly Service[] = [],
): IngressRoutes | undefined {
  const service = state.service.get(serviceId);
  const spec =
    service === undefined ? undefined : state.serviceVersion.get(versionKey(serviceId, service.version))?.spec;
  if (service === undefined || spec?.ingress === undefined || spec.ingress.length === 0) return undefined;
  const { name, maintenance = false } = service;
  // Commands refuse routes at the dashboard's host name, but an automatic rollback or a restore can bring one back.
  const allowed = spec.ingress.filter(({ host }) => host !== dashboardOf(state)?.host);
  const withheld = withheldRoutesOf(state, service, leaving);
  const routes = allowed.filter((route) => !withheld.has(routeKey(route))).map(withSupportedErrorPages);
  const sleepsLightly = spec.scale?.sleep === "light" || spec.stackIdleMs !== undefined;
  const gap = plannedGapOf(state, service, tasks);
  const earlierPorts = earlierPortsOf(state, service, tasks);
  return {
    kind: "ingress",
    serviceId,
    name,
    maintenance,
    routes,
    ...(sleepsLightly && { sleepsLightly }),
    ...(gap && { gap }),
    ...(earlierPorts.length > 0 && { earlierPorts }),
  };
}

/**
 * Returns the dashboard's ingress section, or undefined if it is disabled.
 */
export function buildDashboardSection(state: State): IngressRoutes | undefined {
  const settings = dashboardOf(state);
  if (settings === undefined) return undefined;
  const serviceId = DASHBOARD_SERVICE_ID;
  return { kind: "ingress", serviceId, name: serviceId, maintenance: false, routes: [dashboardRoute(settings)] };
}

/**
 * Returns a certificate's section, or undefined if there is nothing to present. `decrypt` decrypts the stored PEM data.
 */
export function buildCertificateSection(
  { id, hosts, encryptedInterimPem, encryptedPem = encryptedInterimPem }: Certificate,
  decrypt: (encrypted: string) => string,
): CertificateRoutes | undefined {
  return encryptedPem === undefined ? undefined : { kind: "certificate", name: id, hosts, pem: decrypt(encryptedPem) };
}

/** Returns the section with pending ACME challenges, or undefined if there are none. */
export function buildChallengeSection(certificates: Iterable<Certificate>): ChallengeRoutes | undefined {
  const pendingChallenges = [...certificates].flatMap(({ challenges = [] }) => challenges);
  if (pendingChallenges.length === 0) return undefined;
  return { kind: "challenge", answers: pendingChallenges.sort((a, b) => (a.token < b.token ? -1 : 1)) };
}

// After the coordinator's backup was made, a service may have given up a route or a published port, and another one may
// have taken it. This file removes it from the restored service, which would otherwise get the other's requests.
// Its earlier versions lose it too, so that no rollback brings it back. Pure.

import type { ServiceId } from "../base/ids.ts";
import { INGRESS_PORTS } from "../commands/checks/check-ingress.ts";
import { hasConfinedWriter } from "../facts/access/confined-stacks.ts";
import { DASHBOARD_SERVICE_ID } from "../facts/access/dashboard.ts";
import { type HostPortBinding, PortClaims } from "../facts/network/ports.ts";
import { clusterOf } from "../facts/nodes/nodes.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { versionsOf } from "../facts/services/versions.ts";
import { coversHost, type IngressSpec, routeKey } from "../model/network/ingress.ts";
import { portUnlessRange } from "../model/network/published-port.ts";
import type { RoutesSection, ServiceRoutes } from "../model/network/routes.ts";
import type { Service } from "../model/records.ts";
import type { PortSpec } from "../model/services/service-spec.ts";
import { specHashes } from "../model/services/spec-hash.ts";
import type { AdoptionBuilder } from "./draft.ts";
import { toMissingService } from "./missing-services.ts";
import { ingressRoutesOf, type NodeReports, serviceRoutesOf, tasksInReports } from "./reports.ts";

type Holder = { readonly serviceId?: ServiceId; readonly name: string };
type UsedPorts = PortClaims<HostPortBinding & Holder>;

/**
 * The nodes do not show every holder, for example after an earlier restore. So a confined stack gets nothing back that
 * they no longer serve for it.
 */
const UNKNOWN_HOLDER: Holder = { name: "" };

/** `routes` are the sections that most nodes have. */
export function releaseReusedAddresses(
  draft: AdoptionBuilder,
  reports: NodeReports,
  routes: readonly RoutesSection[],
): void {
  const published = routes
    .filter((section) => section.kind === "service")
    .flatMap(({ serviceId, name, ports }) => ports.map((port) => ({ ...port, serviceId, name })));
  const ofTasks = tasksInReports(draft.state, reports).flatMap(
    ({ assignment: { serviceId, serviceName, hostPorts } }) =>
      hostPorts.map((port) => ({ ...port, serviceId, name: serviceName })),
  );
  const ofIngress = routes
    .filter((section) => section.kind === "ingress")
    .slice(0, 1)
    .flatMap(({ name }) => INGRESS_PORTS.map((port) => ({ published: port, protocol: "tcp", name }) as const));
  const usedPorts: UsedPorts = new PortClaims([...published, ...ofTasks, ...ofIngress]);
  // The proxy would take this port as soon as there is any route.
  const ingressPortHolder = [...published, ...ofTasks].find(
    (port) => port.protocol === "tcp" && INGRESS_PORTS.includes(port.published),
  );
  for (const service of draft.state.service.values()) {
    const isDistrusted = hasConfinedWriter(draft.state, service.stack) && routes.some(({ kind }) => kind === "mesh");
    const fallback = isDistrusted ? UNKNOWN_HOLDER : undefined;
    releaseRoutes(draft, service, routes, reports, ingressPortHolder ?? fallback);
    const reported = [...reports.values()].flatMap((report) => serviceRoutesOf(report.routes, service.id) ?? []);
    releasePorts(draft, service, usedPorts, reported, fallback);
  }
}

/** `fallback` holds each route that no node serves. */
function releaseRoutes(
  draft: AdoptionBuilder,
  service: Service,
  routes: readonly RoutesSection[],
  reports: NodeReports,
  fallback: Holder | undefined,
): void {
  const served = new Set(
    [...reports.values()].flatMap((report) => ingressRoutesOf(report.routes, service.id)?.routes.map(routeKey) ?? []),
  );
  const holderOf = (route: IngressSpec): Holder | undefined => {
    const isStillServed = served.has(routeKey(route));
    return holderOfRoute(routes, service, route, isStillServed) ?? (isStillServed ? undefined : fallback);
  };
  const notes = (currentVersion(draft.state, service).spec.ingress ?? []).flatMap((route) => {
    const holder = holderOf(route);
    return holder === undefined ? [] : describeRelease(service, `the route ${routeKey(route)}`, holder);
  });
  if (notes.length === 0) return;
  recordReleases(draft, service, notes);
  for (const version of versionsOf(draft.state, service.id)) {
    const { ingress: all = [], ...rest } = version.spec;
    const ingress = all.filter((route) => holderOf(route) === undefined);
    const spec = { ...rest, ...(ingress.length > 0 && { ingress }) };
    const { hash } = specHashes(spec, draft.context.hash);
    draft.apply({ op: "put", kind: "serviceVersion", record: { ...version, spec, hash } });
  }
}

/** A longer path also takes requests from a route, so another stack holds the host name, unless a node serves both. */
function holderOfRoute(
  routes: readonly RoutesSection[],
  service: Service,
  route: IngressSpec,
  isStillServed: boolean,
): Holder | undefined {
  const isSame = (other: IngressSpec): boolean => routeKey(other) === routeKey(route);
  if (ingressRoutesOf(routes, service.id)?.routes.some(isSame) === true) return undefined;
  return routes
    .filter((section) => section.kind === "ingress")
    .find(({ serviceId, routes: served }) => {
      if (serviceId === service.id) return false;
      const onHost = served.filter(({ host }) => coversHost(host, route.host));
      if (onHost.some(isSame)) return true;
      return !isStillServed && onHost.length > 0 && serviceRoutesOf(routes, serviceId)?.stack !== service.stack;
    });
}

function releasePorts(
  draft: AdoptionBuilder,
  service: Service,
  usedPorts: UsedPorts,
  reported: readonly ServiceRoutes[],
  fallback: Holder | undefined,
): void {
  const isRemoved = reported.length === 0;
  const served = new Set(reported.flatMap(({ ports }) => ports.map(portText)));
  const holderOf = (port: HostPortBinding): Holder | undefined => {
    const holders = usedPorts.ownersOf(port);
    if (holders.some(({ serviceId }) => serviceId === service.id)) return undefined;
    return holders[0] ?? (served.has(portText(port)) ? undefined : fallback);
  };
  // Several services can have the same host-mode port, on different nodes. So only a removed service loses such a port.
  const bindingsOf = (port: PortSpec): readonly HostPortBinding[] =>
    port.mode === "ingress" || isRemoved ? portUnlessRange(port) : [];
  const { template } = currentVersion(draft.state, service).spec;
  const notes = [...template.ports.flatMap(bindingsOf), ...(service.ports ?? [])].flatMap((port) => {
    const holder = holderOf(port);
    return holder === undefined ? [] : describeRelease(service, portText(port), holder);
  });
  if (notes.length === 0) return;
  recordReleases(draft, service, notes);
  const isFree = (port: HostPortBinding): boolean => holderOf(port) === undefined;
  for (const version of versionsOf(draft.state, service.id)) {
    const ports = version.spec.template.ports.filter((port) => bindingsOf(port).every(isFree));
    const spec = { ...version.spec, template: { ...version.spec.template, ports } };
    const { hash, templateHash } = specHashes(spec, draft.context.hash);
    // A service that the nodes still have keeps the hash of its template, so that no running task is replaced.
    const record = { ...version, spec, hash, ...(isRemoved && { templateHash }) };
    draft.apply({ op: "put", kind: "serviceVersion", record });
  }
  const allocated = service.ports && { ports: service.ports.filter(isFree) };
  draft.apply({ op: "put", kind: "service", record: { ...service, ...allocated, index: service.index + 1 } });
}

/** Adds to the list of missing items, which both the restore and `davit status` show. */
function recordReleases(draft: AdoptionBuilder, { id, name, stack }: Service, notes: readonly string[]): void {
  const cluster = clusterOf(draft.state);
  const earlier = cluster.restore ?? { missing: [], uncheckedServices: [], uncheckedNodes: [] };
  const items = notes.map((note) => ({ ...toMissingService(name, stack, note), serviceId: id }));
  const restore = { ...earlier, missing: [...earlier.missing, ...items] };
  draft.apply({ op: "put", kind: "cluster", record: { ...cluster, restore } });
}

function portText({ published, protocol }: HostPortBinding): string {
  return `port ${published}/${protocol}`;
}

function describeRelease({ name }: Service, address: string, holder: Holder): string {
  const holderName = holder.name === DASHBOARD_SERVICE_ID ? "the dashboard" : holder.name;
  const reason = holder === UNKNOWN_HOLDER ? "its confined stack had given up" : `collides with ${holderName}`;
  return `${name} is restored without ${address}, which ${reason}`;
}

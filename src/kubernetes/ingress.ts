// Builds the Ingress that routes host names to the services of a stack. Pure.

import { DavitError } from "#core/base/errors.ts";
import type { ServiceContext, StackContext } from "./base/context.ts";
import {
  type ExportOptions,
  type IngressRoute,
  type Manifest,
  formatValue,
  type ManifestValue,
} from "./base/manifest.ts";
import { dnsLabel, isSubdomain } from "./base/names.ts";
import { type ServicePorts, onlyTcpPort } from "./services.ts";

/** Returns the routes to a service: first those from the export options, then those from its spec. */
export function routesTo({ spec, composeName: serviceName, options }: ServiceContext): readonly IngressRoute[] {
  const optionRoutes = options.ingress.filter(({ service }) => service === serviceName || service === spec.name);
  const specRoutes = (spec.ingress ?? []).map(({ host, path, port }) => ({ host, path, port, service: spec.name }));
  const isOverridden = (route: IngressRoute): boolean => optionRoutes.some((other) => keyOf(other) === keyOf(route));
  return [...optionRoutes, ...specRoutes.filter((route) => !isOverridden(route))];
}

function keyOf({ host, path = "/" }: IngressRoute): string {
  return `${host}${path}`;
}

/** Adds notes for route options that an Ingress lacks or that depend on the ingress controller. */
export function addRouteNotes({ spec, addNote, options }: ServiceContext): void {
  for (const route of spec.ingress ?? []) {
    const { host, path, port: _port, tls, ...rest } = route;
    const hostAndPath = `${host}${path}`;
    if (tls !== "off" && options.ingressTlsSecret === undefined)
      addNote(
        "ingress.tls",
        `${hostAndPath}: its certificate (${formatValue(tls)}) is not created automatically`,
        "use --ingress-tls SECRET, or add annotations for cert-manager to the Ingress",
      );
    if (tls === "off")
      addNote(
        "ingress.tls",
        `${hostAndPath}: the ingress controller decides whether HTTP is redirected to HTTPS`,
        "see its annotations",
      );
    for (const [key, value] of Object.entries(rest))
      addNote(
        `ingress.${key}`,
        `${hostAndPath}: ${formatValue(value)}: an Ingress has no field for it`,
        "use an annotation of your controller",
      );
  }
}

/** Throws `invalid_input` for an invalid or duplicate host, or an unknown service. */
export function checkRoutes({ ingress }: ExportOptions, services: readonly ServiceContext[]): void {
  const seenRouteKeys = new Set<string>();
  const specRoutes = services.flatMap(exportedRoutes);
  for (const { host, path = "/", service } of [...ingress, ...specRoutes.filter((route) => !ingress.includes(route))]) {
    const target = services.find(
      ({ composeName: serviceName, spec }) => serviceName === service || spec.name === service,
    );
    if (target === undefined)
      throw routeError(
        host,
        `there is no service '${service}'`,
        `name one of ${services.map(({ composeName: serviceName }) => serviceName).join(", ")}`,
      );
    if (target.spec.template.container.networkMode === "none")
      throw routeError(host, `service '${service}' has no network`, "remove network_mode: none");
    if (!isSubdomain(host.replace(/^\*\./, "")))
      throw routeError(host, "it is not a valid host name", "write it in lower case, such as shop.example.org");
    const key = keyOf({ host, path, service });
    if (seenRouteKeys.has(key)) throw routeError(host, "it is listed twice", "route each host name to one service");
    seenRouteKeys.add(key);
  }
}

/** Throws `invalid_input` if a route has no port and the service does not have exactly one TCP port. */
export function ingressOf(
  { stack, options, labels, services }: StackContext,
  portsByService: ReadonlyMap<ServiceContext, ServicePorts>,
): readonly Manifest[] {
  const { ingressClass, ingressTlsSecret } = options;
  const pathsByHost = new Map<string, ManifestValue[]>(options.ingress.map(({ host }) => [host, []]));
  for (const context of services) {
    for (const { host, path = "/", port } of exportedRoutes(context)) {
      const number = port ?? onlyTcpPort(portsByService.get(context)?.containerPorts ?? []);
      if (number === undefined)
        throw routeError(
          host,
          `service '${context.composeName}' does not have exactly one known TCP port`,
          `write ${host}=${context.composeName}:PORT`,
        );
      const backend = { service: { name: context.name, port: { number } } };
      pathsByHost.set(host, [...(pathsByHost.get(host) ?? []), { path, pathType: "Prefix", backend }]);
    }
  }
  if (pathsByHost.size === 0) return [];
  const rules = [...pathsByHost].map(([host, list]) => ({ host, http: { paths: list } }));
  const tls =
    ingressTlsSecret === undefined ? {} : { tls: [{ hosts: [...pathsByHost.keys()], secretName: ingressTlsSecret }] };
  const spec = { ...(ingressClass === undefined ? {} : { ingressClassName: ingressClass }), ...tls, rules };
  const metadata = { name: dnsLabel(stack.name), labels };
  return [{ apiVersion: "networking.k8s.io/v1", kind: "Ingress", metadata, spec }];
}

/** Returns the routes to export for a service. A service without a network gets none. */
function exportedRoutes(context: ServiceContext): readonly IngressRoute[] {
  return context.spec.template.container.networkMode === "none" ? [] : routesTo(context);
}

function routeError(host: string, reason: string, hint: string): DavitError {
  return new DavitError("invalid_input", `cannot route ${host} to a service: ${reason}`, { hint });
}

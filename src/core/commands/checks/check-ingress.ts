// Validates a stack's ingress routes: host names, paths, options and ports. No two services may use the same host and
// path. Pure.

import {
  coversHost,
  hostNameError,
  type IngressSpec,
  isPublicName,
  MAX_ROUTES_PER_SERVICE,
  optionsProblems,
  pathProblem,
  redirectProblems,
  routeKey,
  tcpProblems,
} from "../../model/network/ingress.ts";
import { isPort } from "../../model/network/published-port.ts";
import type { DashboardSettings } from "../../model/records.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

export const INGRESS_PORTS: readonly number[] = [80, 443];

/** Returns the errors in a service's own routes. */
export function validateIngress(spec: ServiceSpec): readonly ValidationError[] {
  const { name, ingress = [], mode, template } = spec;
  if (ingress.length === 0) return [];
  const problems: string[] = [];
  if (ingress.length > MAX_ROUTES_PER_SERVICE)
    problems.push(`has ${ingress.length} ingress routes, but at most ${MAX_ROUTES_PER_SERVICE} are allowed`);
  if (isJobMode(mode)) problems.push("is a job, and jobs cannot have ingress routes");
  const { networkMode } = template.container;
  if (networkMode !== undefined)
    problems.push(
      `has ingress routes and network mode ${networkMode}: its containers have no address in davit's network`,
    );
  return [...problems, ...ingress.flatMap(routeProblems)].map((problem) => validationError(name, problem));
}

function routeProblems(route: IngressSpec): readonly string[] {
  const { host, path, port } = route;
  const nameProblem = hostNameError(host) ?? pathProblem(path);
  if (nameProblem !== undefined) return [`ingress: ${nameProblem}`];
  const problems = [
    ...(isPort(port) ? [] : [`port ${port} is not from 1 to 65535`]),
    ...optionsProblems(route),
    ...redirectProblems(route),
    ...tcpProblems(route),
  ];
  return problems.map((problem) => `ingress ${host}${path}: ${problem}`);
}

/**
 * Returns conflicts with other routes. `otherServices` are the services outside this stack. `hasDnsHook` says whether
 * the coordinator can set DNS records, which public wildcard certificates need.
 */
export function findIngressConflicts(
  specs: readonly ServiceSpec[],
  otherServices: readonly ServiceSpec[],
  hasDnsHook: boolean,
): readonly ValidationError[] {
  const owners = new Map<string, string>();
  for (const { name, ingress = [] } of otherServices) for (const route of ingress) owners.set(routeKey(route), name);
  const errors: ValidationError[] = [];
  for (const { name, ingress = [] } of specs) {
    for (const route of ingress) {
      const routeName = `${route.host}${route.path}`;
      const owner = owners.get(routeKey(route));
      owners.set(routeKey(route), name);
      if (owner !== undefined)
        errors.push({
          code: "conflict",
          where: name,
          message: `ingress ${routeName}: ${owner} already has this route`,
        });
      if (route.tls === "auto" && route.host.startsWith("*.") && isPublicName(route.host) && !hasDnsHook)
        errors.push(wildcardError(name, route.host));
    }
  }
  return [
    ...errors,
    ...passthroughConflicts([...specs, ...otherServices], new Set(specs)),
    ...ingressPortConflicts([...specs, ...otherServices], new Set(specs)),
  ];
}

/** A TLS passthrough route receives all connections to its host, so no other route can serve a path on that host. */
function passthroughConflicts(
  allServices: readonly ServiceSpec[],
  stackServices: ReadonlySet<ServiceSpec>,
): readonly ValidationError[] {
  const routes = allServices.flatMap((spec) => (spec.ingress ?? []).map((route) => ({ spec, route })));
  return routes
    .filter(({ route }) => route.protocol === "tcp")
    .flatMap(({ spec: owner, route: { host } }) =>
      routes
        .filter(({ route }) => route.path !== "/" && coversHost(host, route.host))
        .filter(({ spec }) => stackServices.has(spec) || stackServices.has(owner))
        .map(({ spec, route }) => ({
          code: "conflict" as const,
          where: spec.name,
          message: `ingress ${route.host}${route.path}: ${owner.name} already gets all connections to ${host} (protocol tcp)`,
        })),
    );
}

function wildcardError(where: string, host: string): ValidationError {
  return {
    code: "invalid_input",
    where,
    message: `ingress ${host}: a wildcard certificate needs the ACME challenge dns-01, and the coordinator has no program to set the DNS records`,
    hint: "start the coordinator with --acme-dns-hook PROGRAM, add your own certificate (`davit certificate add`), or list each host name",
  };
}

/** If any route exists, the ingress proxy uses ports 80 and 443 on every node, so no service can publish them. */
function ingressPortConflicts(
  allServices: readonly ServiceSpec[],
  stackServices: ReadonlySet<ServiceSpec>,
): readonly ValidationError[] {
  const serviceWithRoutes = allServices.find(({ ingress = [] }) => ingress.length > 0);
  if (serviceWithRoutes === undefined) return [];
  return allServices.flatMap((spec) => {
    const port = publishedIngressPort(spec);
    if (port === undefined || (!stackServices.has(spec) && !stackServices.has(serviceWithRoutes))) return [];
    const message = `publishes tcp port ${port}, which the ingress routes of ${serviceWithRoutes.name} need on every node`;
    const hint = "publish another port, or use an ingress route for this service too";
    return [{ code: "conflict" as const, where: spec.name, message, hint }];
  });
}

/**
 * Returns an error for each service that uses the dashboard's host name or the ports of the ingress. The dashboard needs
 * the whole host name, because a page under any other path could use the sessions of the dashboard's visitors.
 */
export function findDashboardConflicts(
  specs: readonly ServiceSpec[],
  dashboard: DashboardSettings | undefined,
): readonly ValidationError[] {
  if (dashboard === undefined) return [];
  return specs.flatMap((spec): ValidationError[] => {
    const conflict = { code: "conflict", where: spec.name } as const;
    if (spec.ingress?.some(({ host }) => host === dashboard.host) === true) {
      const message = `has a route at ${dashboard.host}, but the dashboard needs this host name for itself`;
      return [{ ...conflict, message, hint: "give the service and the dashboard different host names" }];
    }
    const port = publishedIngressPort(spec);
    if (port === undefined) return [];
    const message = `publishes tcp port ${port}, which the ingress needs on every node to serve the dashboard`;
    return [{ ...conflict, message, hint: "publish another port, or use an ingress route for this service" }];
  });
}

function publishedIngressPort({ template }: ServiceSpec): number | undefined {
  return template.ports.find(
    ({ protocol, published }) =>
      protocol === "tcp" && published.from === published.to && INGRESS_PORTS.includes(published.from),
  )?.published.from;
}

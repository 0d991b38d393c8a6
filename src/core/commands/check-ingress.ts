// Validates a stack's ingress routes: host names, paths, options and ports. No two services may use the same host and
// path. Pure.

import {
  covers,
  hostProblem,
  type IngressSpec,
  isPublicName,
  MAX_ROUTES_PER_SERVICE,
  optionsProblems,
  pathProblem,
  routeKey,
  tcpProblems,
} from "../model/ingress.ts";
import { isPort } from "../model/published-port.ts";
import { isJobMode, type ServiceSpec } from "../model/service-spec.ts";
import { type Fault, invalid } from "./fault.ts";

const DOOR_PORTS = [80, 443];

/** Returns the errors in a service's own routes. */
export function ingressFaults(spec: ServiceSpec): readonly Fault[] {
  const { name, ingress = [], mode, template } = spec;
  if (ingress.length === 0) return [];
  const faults: string[] = [];
  if (ingress.length > MAX_ROUTES_PER_SERVICE)
    faults.push(`has ${ingress.length} ingress routes: at most ${MAX_ROUTES_PER_SERVICE}`);
  if (isJobMode(mode)) faults.push("is a job, and jobs cannot have ingress routes");
  const { networkMode } = template.container;
  if (networkMode !== undefined)
    faults.push(
      `has ingress routes and network mode ${networkMode}: its containers have no address in davit's network`,
    );
  return [...faults, ...ingress.flatMap(routeProblems)].map((fault) => invalid(name, fault));
}

function routeProblems(route: IngressSpec): readonly string[] {
  const { host, path, port } = route;
  const name = hostProblem(host) ?? pathProblem(path);
  if (name !== undefined) return [`ingress: ${name}`];
  const problems = [
    ...(isPort(port) ? [] : [`port ${port} is not from 1 to 65535`]),
    ...optionsProblems(route),
    ...tcpProblems(route),
  ];
  return problems.map((problem) => `ingress ${host}${path}: ${problem}`);
}

/**
 * Returns conflicts with other routes. `otherServices` are the services outside this stack. Wildcard certificates need
 * `hasDnsHook`.
 */
export function ingressClashes(
  specs: readonly ServiceSpec[],
  outside: readonly ServiceSpec[],
  hasDnsHook: boolean,
): readonly Fault[] {
  const owners = new Map<string, string>();
  for (const { name, ingress = [] } of outside) for (const route of ingress) owners.set(routeKey(route), name);
  const faults: Fault[] = [];
  for (const { name, ingress = [] } of specs) {
    for (const route of ingress) {
      const shown = `${route.host}${route.path}`;
      const owner = owners.get(routeKey(route));
      owners.set(routeKey(route), name);
      if (owner !== undefined)
        faults.push({ code: "conflict", where: name, message: `ingress ${shown}: ${owner} already has this route` });
      if (route.tls === "auto" && route.host.startsWith("*.") && isPublicName(route.host) && !hasDnsHook)
        faults.push(wildcard(name, route.host));
    }
  }
  return [
    ...faults,
    ...tcpFaults([...specs, ...outside], new Set(specs)),
    ...doorFaults([...specs, ...outside], new Set(specs)),
  ];
}

/** A TLS passthrough route receives all connections to its host, so no other route can serve a path on that host. */
function tcpFaults(all: readonly ServiceSpec[], mine: ReadonlySet<ServiceSpec>): readonly Fault[] {
  const routes = all.flatMap((spec) => (spec.ingress ?? []).map((route) => ({ spec, route })));
  return routes
    .filter(({ route }) => route.protocol === "tcp")
    .flatMap(({ spec: owner, route: { host } }) =>
      routes
        .filter(({ route }) => route.path !== "/" && covers(host, route.host))
        .filter(({ spec }) => mine.has(spec) || mine.has(owner))
        .map(({ spec, route }) => ({
          code: "conflict" as const,
          where: spec.name,
          message: `ingress ${route.host}${route.path}: ${owner.name} already gets all connections to ${host} (protocol tcp)`,
        })),
    );
}

function wildcard(where: string, host: string): Fault {
  return {
    code: "invalid_input",
    where,
    message: `ingress ${host}: a wildcard certificate needs the ACME challenge dns-01, and the coordinator has no program for it`,
    wayOut:
      "start the coordinator with --acme-dns-hook PROGRAM, add your own certificate (davit certificate add), or list each host name",
  };
}

/** If any route exists, the ingress proxy uses ports 80 and 443 on every node, so no service can publish them. */
function doorFaults(all: readonly ServiceSpec[], mine: ReadonlySet<ServiceSpec>): readonly Fault[] {
  const routed = all.find(({ ingress = [] }) => ingress.length > 0);
  if (routed === undefined) return [];
  return all.flatMap((spec) => {
    const port = spec.template.ports.find(
      ({ protocol, published }) =>
        protocol === "tcp" && published.from === published.to && DOOR_PORTS.includes(published.from),
    );
    if (port === undefined || (!mine.has(spec) && !mine.has(routed))) return [];
    const { from } = port.published;
    const message = `publishes tcp port ${from}, which the ingress routes of ${routed.name} need on every node`;
    const wayOut = "publish another port, or use an ingress route for this service too";
    return [{ code: "conflict" as const, where: spec.name, message, wayOut }];
  });
}

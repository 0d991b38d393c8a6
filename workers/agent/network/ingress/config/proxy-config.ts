// Derives the ingress proxy's desired configuration from the node's network view: one route per host and path, with the
// servers that accept new requests. Pure.

import { compareBy, compareText } from "#core/base/compare.ts";
import { greatestCommonDivisor } from "#core/base/gcd.ts";
import type { ServiceId } from "#core/base/ids.ts";
import { certificateName, type IngressSpec, routeKey, withSupportedErrorPages } from "#core/model/network/ingress.ts";
import type { CertificateRoutes, ChallengeRoutes } from "#core/model/network/routes.ts";
import type { WakeListener, NetworkView } from "#ports/node-network.ts";
import { entryEndpoints } from "../../base/site-preference.ts";

export type ProxyServer = {
  readonly address: string;
  readonly port: number;
  /**
   * The server's relative share of new requests. Weights are reduced to the smallest integers, because HAProxy creates
   * sixteen tree entries per unit of weight.
   */
  readonly weight: number;
  /** Such a server gets no health checks, because the link to it may be metered. */
  readonly isInOtherSite?: true;
};

export type ProxyRoute = {
  /** The lookup key for requests: host and path, with a trailing slash. */
  readonly key: string;
  readonly serviceId: ServiceId;
  /** The service's full name. */
  readonly serviceName: string;
  /**
   * `sleepsLightly` is set if the service's tasks are frozen (paused) while it is idle. Like any route with options,
   * such a route gets an HAProxy backend of its own.
   */
  readonly spec: IngressSpec & { readonly sleepsLightly?: true };
  readonly isInMaintenance: boolean;
  /** Requests wait, because the service is in a planned gap. */
  readonly isHeld?: true;
  /** Sorted by address. */
  readonly servers: readonly ProxyServer[];
};

export type ProxyCertificate = {
  readonly name: string;
  /**
   * The certificate's PEM text. Absent if the coordinator has not sent the text, for example if the node rebooted and
   * cannot reach the coordinator. The file on disk is then used.
   */
  readonly pem?: string;
  /** The hosts of the routes that use this certificate, sorted. */
  readonly hosts: readonly string[];
};

export type ProxyConfig = {
  /** Sorted by key. If two services claim the same key, the service with the lower ID wins. */
  readonly routes: readonly ProxyRoute[];
  readonly certificates: readonly ProxyCertificate[];
  readonly challenges: ChallengeRoutes["answers"];
  /** Whether load balancers are to send clients to this node. */
  readonly isHealthy: boolean;
};

/** Returns everything that this node's proxy must serve. */
export function proxyConfig(
  view: Pick<
    NetworkView,
    | "services"
    | "ingress"
    | "certificates"
    | "challenges"
    | "wakeListeners"
    | "entryNodeIds"
    | "siteNodeIds"
    | "isUnavailable"
  >,
): ProxyConfig {
  const routes = new Map<string, ProxyRoute>();
  const services = new Map(view.services.map((service) => [service.serviceId, service]));
  for (const { serviceId, name, maintenance, routes: specs, sleepsLightly, gap, earlierPorts } of view.ingress.toSorted(
    byId,
  )) {
    const endpoints = entryEndpoints(view, services.get(serviceId)).filter(
      ({ taskId }) => gap?.stoppingTaskIds.includes(taskId) !== true,
    );
    const isHeld = gap !== undefined && endpoints.length === 0 && !maintenance;
    for (const spec of specs.map(withSupportedErrorPages)) {
      const key = routeKey(spec);
      if (routes.has(key)) continue;
      const servers = [
        ...endpoints.map(({ address, weight, nodeId, taskId }) => ({
          address,
          port: earlierPorts?.find((earlier) => earlier.taskId === taskId && earlier.route === key)?.port ?? spec.port,
          weight,
          ...(view.siteNodeIds?.includes(nodeId) === false && { isInOtherSite: true as const }),
        })),
        ...(endpoints.length === 0 ? wakeListenerServers(view.wakeListeners?.get(serviceId), spec.port) : []),
      ];
      routes.set(key, {
        key,
        serviceId,
        serviceName: name,
        spec: sleepsLightly ? { ...spec, sleepsLightly } : spec,
        isInMaintenance: maintenance,
        ...(isHeld && spec.redirectTo === undefined && { isHeld }),
        servers: withReducedWeights(servers).sort(compareBy((one) => one.address)),
      });
    }
  }
  const sorted = [...routes.values()].sort(compareBy((one) => one.key));
  return {
    routes: sorted,
    certificates: certificatesFor(sorted, view.certificates),
    challenges: view.challenges,
    isHealthy: view.isUnavailable !== true,
  };
}

function withReducedWeights(servers: readonly ProxyServer[]): ProxyServer[] {
  const unit = greatestCommonDivisor(servers.map(({ weight }) => weight));
  return servers.map((server) => ({ ...server, weight: server.weight / unit }));
}

/**
 * Returns the agent's wake listener as the only server of a service that is scaled to zero. That listener makes
 * requests wait until a task is ready.
 */
function wakeListenerServers(wakeListener: WakeListener | undefined, port: number): readonly ProxyServer[] {
  const listenerPort = wakeListener?.ports.get(port);
  return wakeListener === undefined || listenerPort === undefined
    ? []
    : [{ address: wakeListener.address, port: listenerPort, weight: 1 }];
}

/**
 * Returns only the certificates that a route uses. Serving a certificate for a name without routes would disclose that
 * name.
 */
function certificatesFor(
  routes: readonly ProxyRoute[],
  certificates: readonly CertificateRoutes[],
): readonly ProxyCertificate[] {
  const hosts = new Map<string, Set<string>>();
  for (const { spec } of routes) {
    const name = certificateName(spec);
    if (name !== undefined) hosts.set(name, (hosts.get(name) ?? new Set()).add(spec.host));
  }
  return [...hosts].toSorted(compareBy(([key]) => key)).map(([name, certificateHosts]) => {
    const pem = certificates.find((certificate) => certificate.name === name)?.pem;
    return { name, hosts: [...certificateHosts].sort(), ...(pem === undefined ? {} : { pem }) };
  });
}

function byId(a: { readonly serviceId: string }, b: { readonly serviceId: string }): number {
  return compareText(a.serviceId, b.serviceId);
}

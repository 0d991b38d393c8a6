// Converts Compose networks to NetworkPolicies: only services on a common network can connect, and published ports stay
// open to all. If policies are turned off, every pod can reach every other; the export then warns if the Compose file
// relies on isolation. Pure.

import type { ServiceContext, StackContext } from "./base/context.ts";
import { type Manifest, formatValue, type ManifestValue } from "./base/manifest.ts";
import { NameAllocator, shortName } from "./base/names.ts";
import type { ServicePorts } from "./services.ts";

const NAME_LABEL = "app.kubernetes.io/name";
const SUPPORTED_DRIVERS: ReadonlySet<string> = new Set(["davit", "overlay", "bridge", "default", ""]);
const DNS_EGRESS = {
  to: [{ namespaceSelector: { matchLabels: { "kubernetes.io/metadata.name": "kube-system" } } }],
  ports: [
    { port: 53, protocol: "UDP" },
    { port: 53, protocol: "TCP" },
  ],
};

export function networkPolicies(
  context: StackContext,
  exposures: ReadonlyMap<ServiceContext, ServicePorts>,
): readonly Manifest[] {
  addNetworkNotes(context);
  const { options, services } = context;
  if (!options.networkPolicies) return [];
  const names = new NameAllocator();
  const servicesByNetwork = groupByNetwork(services);
  const memberPolicies = [...servicesByNetwork].map(([network, networkServices]) =>
    policy(context, names.allocate(`network-${shortName(network, context.stack.name)}`), {
      podSelector: podSelectorFor(context, networkServices),
      policyTypes: ["Ingress"],
      ingress: [{ from: [{ podSelector: podSelectorFor(context, networkServices) }] }],
    }),
  );
  const publishedPolicies = services.flatMap((service) => {
    const ports = openPorts(service, exposures.get(service));
    if (ports.length === 0) return [];
    const spec = { podSelector: { matchLabels: service.selector }, policyTypes: ["Ingress"], ingress: [{ ports }] };
    return [policy(context, names.allocate(`published-${service.name}`), spec)];
  });
  return [...memberPolicies, ...publishedPolicies, ...internalPolicies(context, servicesByNetwork, names)];
}

function policy({ labels }: StackContext, name: string, spec: { readonly [key: string]: ManifestValue }): Manifest {
  return { apiVersion: "networking.k8s.io/v1", kind: "NetworkPolicy", metadata: { name, labels }, spec };
}

/** Groups the services by network, sorted by network name. */
function groupByNetwork(services: readonly ServiceContext[]): ReadonlyMap<string, readonly ServiceContext[]> {
  const members = new Map<string, ServiceContext[]>();
  for (const service of services)
    for (const network of networksOf(service)) members.set(network, [...(members.get(network) ?? []), service]);
  return new Map([...members].sort(([a], [b]) => (a < b ? -1 : 1)));
}

function networksOf({ spec }: ServiceContext): ReadonlySet<string> {
  return new Set(spec.template.networks.map(({ network }) => network));
}

function podSelectorFor({ stack }: StackContext, services: readonly ServiceContext[]): ManifestValue {
  const [first] = services;
  const partOf = first?.selector["app.kubernetes.io/part-of"] ?? stack.name;
  return {
    matchLabels: { "app.kubernetes.io/part-of": partOf },
    matchExpressions: [{ key: NAME_LABEL, operator: "In", values: services.map(({ name }) => name).sort() }],
  };
}

/**
 * Returns the ports that must be reachable from outside the service's networks: published ports, host ports and Ingress
 * targets.
 */
function openPorts(
  { spec, options, composeName }: ServiceContext,
  exposure: ServicePorts | undefined,
): readonly ManifestValue[] {
  if (exposure === undefined || spec.template.networks.length === 0) return [];
  const hostPorts = spec.template.ports.filter(({ mode }) => mode === "host");
  const externalPorts = options.publish === "cluster-ip" ? [] : exposure.publishedPorts;
  const optionRoutes = options.ingress.filter(({ service }) => service === composeName || service === spec.name);
  const routes = [...optionRoutes, ...(spec.ingress ?? [])];
  const tcpPorts = exposure.containerPorts.filter(({ protocol }) => protocol === "tcp");
  const routedPorts = routes.map(({ port }) => ({ target: port ?? tcpPorts[0]?.port ?? 0, protocol: "tcp" as const }));
  const portsByKey = new Map(
    [...externalPorts, ...hostPorts, ...routedPorts].map(({ target, protocol }) => [
      `${target}/${protocol}`,
      { port: target, protocol: protocol.toUpperCase() },
    ]),
  );
  return [...portsByKey.values()].filter(({ port }) => port > 0);
}

/**
 * Restricts the outgoing connections of services whose networks are all internal. These services can reach only DNS and
 * the members of their networks.
 */
function internalPolicies(
  context: StackContext,
  servicesByNetwork: ReadonlyMap<string, readonly ServiceContext[]>,
  names: NameAllocator,
): readonly Manifest[] {
  const internalNetworks = new Set(
    context.stack.networks.flatMap((network) => (network.internal ? [network.name] : [])),
  );
  return context.services.flatMap((service) => {
    const networks = [...networksOf(service)].sort();
    if (networks.length === 0 || !networks.every((network) => internalNetworks.has(network))) return [];
    const to = networks.map((network) => ({
      podSelector: podSelectorFor(context, servicesByNetwork.get(network) ?? []),
    }));
    const spec = {
      podSelector: { matchLabels: service.selector },
      policyTypes: ["Egress"],
      egress: [{ to }, DNS_EGRESS],
    };
    return [policy(context, names.allocate(`internal-${service.name}`), spec)];
  });
}

function addNetworkNotes({ stack, options, services, noteAdderFor }: StackContext): void {
  for (const network of stack.networks) {
    const addNote = noteAdderFor(`networks.${shortName(network.name, stack.name)}`);
    if (Object.keys(network.labels).length > 0)
      addNote(
        "labels",
        `${formatValue(network.labels)}: Kubernetes has no networks that could have labels`,
        "remove them",
      );
    if (Object.keys(network.driverOpts ?? {}).length > 0 || !SUPPORTED_DRIVERS.has(network.driver))
      addNote(
        "driver",
        `${formatValue({ driver: network.driver, ...network.driverOpts })}: the cluster's network plugin decides this`,
        "remove the driver and its options",
      );
    if (network.external)
      addNote(
        "external",
        "davit does not know which other services use it",
        "allow them with a NetworkPolicy, or do not use --network-policies",
      );
    if (network.internal && !options.networkPolicies)
      addNote(
        "internal",
        "in Kubernetes, the services on this network can connect to everything",
        "export with --network-policies",
      );
  }
  if (options.networkPolicies) return;
  const networkSets = services.map(networksOf).filter((networks) => networks.size > 0);
  const expectsIsolation = networkSets.some((networks, index) =>
    networkSets.slice(index + 1).some((other) => networks.isDisjointFrom(other)),
  );
  if (expectsIsolation)
    noteAdderFor("")(
      "networks",
      "services without a common network can connect to each other",
      "export with --network-policies",
    );
}

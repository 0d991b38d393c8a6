// Builds Kubernetes Services. One Service has the name from the Compose file and exposes the container ports. A second
// Service is added if the published ports differ from the container ports. If no port is known, the Service is
// headless, so its name resolves directly to the pods. Pure.

import { isAnyAddress } from "#core/model/network/published-port.ts";
import type { PortSpec } from "#core/model/services/service-spec.ts";
import type { ServiceContext, StackContext } from "./base/context.ts";
import type { ExportedPort, ManifestFields, IngressRoute, Manifest, ManifestValue } from "./base/manifest.ts";
import { isDnsLabel } from "./base/names.ts";

/** The NodePort range of Kubernetes. The Compose loader uses the same range for "any free port". */
const NODE_PORTS = { from: 30_000, to: 32_767 } as const;
const LOOPBACK = /^(127\.|::1$|localhost$)/;

type PublishedPort = ExportedPort & { readonly target: number; readonly nodePort?: number | undefined };

export type ServicePorts = {
  /** The known container ports, sorted by number, TCP before UDP. */
  readonly containerPorts: readonly ExportedPort[];
  readonly publishedPorts: readonly PublishedPort[];
};

/**
 * Collects the container ports and published ports of a service. `routes` holds the Ingress routes to this service. If
 * a route leads to a port, that port is left out of the published ports.
 */
export function servicePortsOf(context: ServiceContext, routes: readonly IngressRoute[]): ServicePorts {
  const { spec, options, addNote } = context;
  const { ports, health } = spec.template;
  const probePorts = "port" in health.probe ? [health.probe.port] : [];
  const knownPorts: readonly ExportedPort[] = [
    ...ports.map(({ target, protocol }) => ({ port: target, protocol })),
    ...(options.exposedPorts[spec.name] ?? []),
    ...[...probePorts, ...(spec.exposed ?? []), ...routes.flatMap(({ port }) => port ?? [])].map((port) => ({
      port,
      protocol: "tcp" as const,
    })),
  ];
  const containerPorts = [...new Map(knownPorts.map((port) => [portKey(port), port])).values()].sort(
    (a, b) => a.port - b.port || (a.protocol < b.protocol ? -1 : 1),
  );
  for (const { target, names = [] } of ports)
    if (names.length > 0)
      addNote(
        "ports",
        `${target} has the names ${names.map((name) => `_${name}`).join(" and ")} in SRV records. In Kubernetes it has only its number`,
        "add the name to the port of the Service",
      );
  const routedPorts = new Set(routes.map(({ port }) => port ?? onlyTcpPort(containerPorts)));
  const publishedPorts = ports
    .filter(({ mode, target, protocol }) => mode === "ingress" && !(protocol === "tcp" && routedPorts.has(target)))
    .flatMap((port) => toPublishedPort(context, port) ?? []);
  return { containerPorts, publishedPorts: distinctPorts(context, publishedPorts) };
}

/**
 * Removes duplicate ports. For a NodePort Service, two ports are duplicates if they have the same target port and
 * protocol. For other Services, the published port and protocol are compared.
 */
function distinctPorts(
  { options, addNote }: ServiceContext,
  publishedPorts: readonly PublishedPort[],
): readonly PublishedPort[] {
  const keyOf = (port: PublishedPort): string =>
    options.publish === "node-port" ? portKey({ ...port, port: port.target }) : portKey(port);
  const byKey = new Map<string, PublishedPort>();
  for (const port of publishedPorts) {
    const key = keyOf(port);
    if (byKey.has(key))
      addNote("ports", `${key} is published twice: the export publishes it only once`, "publish it once");
    else byKey.set(key, port);
  }
  return [...byKey.values()];
}

/** Returns the only TCP port, or undefined if there are several or none. */
export function onlyTcpPort(containerPorts: readonly ExportedPort[]): number | undefined {
  const tcpPorts = containerPorts.filter(({ protocol }) => protocol === "tcp");
  return tcpPorts.length === 1 ? tcpPorts[0]?.port : undefined;
}

function portKey({ port, protocol }: ExportedPort): string {
  return `${protocol}-${port}`;
}

function toPublishedPort({ addNote, options, spec }: ServiceContext, port: PortSpec): PublishedPort | undefined {
  const { target, published, protocol, hostIp = "" } = port;
  if (spec.template.container.networkMode !== undefined) return undefined;
  if (!isAnyAddress(hostIp)) {
    addNote(
      "ports",
      LOOPBACK.test(hostIp)
        ? `${target} is published on ${hostIp} only, so the export does not publish it`
        : `${target} is published on ${hostIp} only, which a Service cannot do: the export does not publish it`,
      "use `kubectl port-forward`, or remove the address",
    );
    return undefined;
  }
  const isAnyFreePort = published.from === NODE_PORTS.from && published.to === NODE_PORTS.to;
  if (published.from !== published.to && !isAnyFreePort)
    addNote(
      "ports",
      `${target} is published on one of ${published.from}–${published.to}: the export uses the first one`,
      "use a single port",
    );
  const isInNodePortRange = published.from >= NODE_PORTS.from && published.from <= NODE_PORTS.to;
  if (options.publish === "node-port" && !isInNodePortRange)
    addNote(
      "ports",
      `${published.from} is not a node port (30000–32767): Kubernetes chooses one for ${target}`,
      "publish a port of that range, or use --publish load-balancer",
    );
  return {
    port: isAnyFreePort ? target : published.from,
    protocol,
    target,
    nodePort: isInNodePortRange && !isAnyFreePort ? published.from : undefined,
  };
}

/** Returns all Kubernetes Services for a davit service: for its name, its aliases and its published ports. */
export function servicesOf(
  stack: StackContext,
  context: ServiceContext,
  servicePorts: ServicePorts,
  isStateful: boolean,
): readonly Manifest[] {
  const { spec, options, name, composeName } = context;
  if (spec.template.container.networkMode === "none") return [];
  const { containerPorts, publishedPorts } = servicePorts;
  const isJob = spec.mode.kind.endsWith("-job");
  if (composeName !== name)
    context.addNote(
      "name",
      `it is called ${name}, because '${composeName}' is not a valid name of a Service`,
      `use the name ${name} in other services`,
    );
  const isNodePort = options.publish === "node-port";
  const isClusterIp = options.publish === "cluster-ip";
  const externalPorts = isClusterIp ? [] : publishedPorts;
  const fitsOneService =
    externalPorts.length > 0 &&
    !isStateful &&
    externalPorts.length === containerPorts.length &&
    externalPorts.every(({ port, target }) => isNodePort || port === target);
  const internalSpec = internalSpecOf(context, containerPorts, isStateful, isClusterIp ? publishedPorts : []);
  const externalSpec = {
    type: isNodePort ? "NodePort" : "LoadBalancer",
    selector: context.selector,
    ports: externalPorts.map((port) => (isNodePort ? nodePortEntry(stack, context, port) : servicePort(port))),
  };
  const manifests: Manifest[] = [];
  if (fitsOneService) manifests.push(serviceManifest(context, name, externalSpec));
  else if (!isJob || containerPorts.length > 0) manifests.push(serviceManifest(context, name, internalSpec));
  if (!fitsOneService && externalPorts.length > 0)
    manifests.push(serviceManifest(context, stack.serviceNames.allocate(`${name}-published`), externalSpec));
  if (manifests.length > 0)
    manifests.push(...aliasesOf(stack, context).map((alias) => serviceManifest(context, alias, internalSpec)));
  return manifests;
}

/**
 * Builds the cluster-internal Service spec. The Service is headless if no port is known. It is also headless for a
 * StatefulSet, because the pods get their DNS names from the headless Service.
 */
function internalSpecOf(
  { selector }: ServiceContext,
  containerPorts: readonly ExportedPort[],
  isStateful: boolean,
  extraPorts: readonly PublishedPort[],
): ManifestFields {
  const basePorts = containerPorts.map(({ port, protocol }) => ({ port, target: port, protocol }));
  const usedPortKeys = new Set(basePorts.map(portKey));
  const ports = [...basePorts, ...extraPorts.filter((port) => !usedPortKeys.has(portKey(port)))];
  return {
    ...(isStateful || ports.length === 0 ? { clusterIP: "None" } : {}),
    selector,
    ...(ports.length === 0 ? {} : { ports: ports.map((port) => servicePort(port)) }),
  };
}

function servicePort(port: PublishedPort): ManifestFields {
  return { name: portKey(port), port: port.port, targetPort: port.target, protocol: port.protocol.toUpperCase() };
}

function nodePortEntry({ nodePorts }: StackContext, { addNote }: ServiceContext, port: PublishedPort): ManifestValue {
  const { nodePort, target } = port;
  const basePort = servicePort({ ...port, port: target });
  if (nodePort === undefined) return basePort;
  if (nodePorts.has(nodePort)) {
    addNote(
      "ports",
      `${nodePort} belongs to another Service: Kubernetes chooses a port for ${target}`,
      "publish another port",
    );
    return basePort;
  }
  nodePorts.add(nodePort);
  return { ...basePort, nodePort };
}

function serviceManifest({ labels }: ServiceContext, name: string, spec: ManifestFields): Manifest {
  return { apiVersion: "v1", kind: "Service", metadata: { name, labels }, spec };
}

function aliasesOf(stack: StackContext, context: ServiceContext): readonly string[] {
  const { template, reach } = context.spec;
  const aliases = new Set([...template.networks.flatMap((network) => network.aliases), ...(reach?.names ?? [])]);
  return [...aliases].sort().flatMap((alias) => {
    if (alias === context.name || alias === context.composeName) return [];
    if (isDnsLabel(alias) && !stack.serviceNames.has(alias)) return [stack.serviceNames.allocate(alias)];
    context.addNote(
      "networks.aliases",
      isDnsLabel(alias) ? `'${alias}' is the name of another Service` : `'${alias}' is not a valid name of a Service`,
      "use another alias: letters, digits and '-', starting with a letter",
    );
    return [];
  });
}

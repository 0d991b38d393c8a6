// Resolves the cluster's DNS names from the network configuration (the routes). A container is identified by its source
// address and can resolve only the services that share a network with it. An endpoint is one task of a service. Its
// `standing` field is `in` if the task is ready, `waiting` if it is not, and `out` if it is draining. Pure.

import { type Cidr, contains, parseCidr } from "#core/base/ip-address.ts";
import { nodesInSiteOf } from "#core/mesh/paths.ts";
import { coversHost } from "#core/model/network/ingress.ts";
import { type Endpoint, type MeshRoutes, networksOfEndpoint, type ServiceRoutes } from "#core/model/network/routes.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { startingEndpoints } from "../base/balance.ts";

/**
 * The sender of a query. Clients with the same `cacheScope` get the same answers. An `unknownInPool` client has an
 * address in the cluster's address pool, but the routes do not list that address (yet). An `outsidePool` client has an
 * address outside the pool.
 */
export type DnsClient =
  | {
      readonly kind: "task";
      readonly service: ServiceRoutes;
      readonly endpoint: Endpoint;
      readonly isLocal: boolean;
      readonly cacheScope: string;
    }
  | { readonly kind: "host"; readonly cacheScope: string }
  | { readonly kind: "unknownInPool" }
  | { readonly kind: "outsidePool" };

export type ZoneRecord =
  | { readonly type: "A"; readonly name: string; readonly address: string }
  | { readonly type: "PTR"; readonly name: string; readonly target: string }
  | { readonly type: "SRV"; readonly name: string; readonly target: string; readonly port: number };

/**
 * `found`: the records of the requested type, empty if the name has only other types; `additional` holds the addresses
 * of SRV targets. `nxdomain`: the name does not exist for this client. `forward`: the name is not a cluster name, and
 * the query should be forwarded to the host's resolvers.
 */
export type ZoneAnswer =
  | { readonly kind: "found"; readonly records: readonly ZoneRecord[]; readonly additional: readonly ZoneRecord[] }
  | { readonly kind: "nxdomain" }
  | { readonly kind: "forward" };

/**
 * One name of a service. If `network` is set, only members of that network can resolve the name. Regular names of
 * other services take precedence over additional names, such as container names.
 */
type NameEntry = { readonly service: ServiceRoutes; readonly network?: string; readonly isAdditionalName?: boolean };

export type ZoneView = Pick<NetworkView, "mesh" | "services" | "node"> &
  Partial<Pick<NetworkView, "ingress" | "networks">>;

const NXDOMAIN: ZoneAnswer = { kind: "nxdomain" };
const TASKS_PREFIX = "tasks.";
const REVERSE_SUFFIX = ".in-addr.arpa";

export class Zone {
  readonly #entries = new Map<string, NameEntry[]>();
  readonly #dottedHostnames: ReadonlyMap<string | undefined, readonly ServiceRoutes[]>;
  readonly #routedHosts: readonly string[];
  readonly #internalNetworks: ReadonlySet<string>;
  readonly #clients = new Map<string, DnsClient>();
  readonly #reverseRecords = new Map<string, { readonly service: ServiceRoutes; readonly name: string }>();
  readonly #pool: Cidr;
  readonly #siteNodeIds: ReadonlySet<string>;
  /** Reorders the addresses of an answer, differently on each call. */
  readonly #shuffle: <Item>(items: readonly Item[]) => readonly Item[];

  constructor(view: ZoneView, shuffle: <Item>(items: readonly Item[]) => readonly Item[]) {
    this.#pool = parseCidr(view.mesh.addressPool);
    this.#siteNodeIds = new Set(nodesInSiteOf(view.mesh, view.node.nodeId).map(({ nodeId }) => nodeId));
    this.#shuffle = shuffle;
    this.#dottedHostnames = Map.groupBy(view.services, ({ dottedHostname }) => dottedHostname);
    this.#routedHosts = (view.ingress ?? []).flatMap(({ routes }) => routes.map(({ host }) => host));
    this.#internalNetworks = new Set(view.networks?.filter(({ internal }) => internal).map(({ name }) => name));
    for (const service of view.services) this.#addService(service, view.node.nodeId);
    for (const address of hostAddresses(view.mesh)) this.#clients.set(address, { kind: "host", cacheScope: "host " });
  }

  #addService(service: ServiceRoutes, ownNodeId: string): void {
    this.#addName(service.shortName, { service });
    if (service.name !== service.shortName) this.#addName(service.name, { service });
    if (service.stack !== undefined) this.#addName(`${service.shortName}.${service.stack}`, { service });
    for (const { network, aliases } of service.networks) {
      for (const alias of aliases) this.#addName(alias, { service, network });
      for (const name of service.names ?? []) this.#addName(name, { service, network, isAdditionalName: true });
    }
    for (const name of composeNames(service).keys()) this.#addName(name, { service, isAdditionalName: true });
    if (service.address !== undefined)
      this.#reverseRecords.set(service.address, { service, name: qualifiedName(service) });
    for (const endpoint of service.endpoints) {
      const isLocal = endpoint.nodeId === ownNodeId;
      const { excludedNetworks } = endpoint;
      const cacheScope = `${endpoint.address} `;
      const ofTask =
        excludedNetworks === undefined ? service : { ...service, networks: networksOfEndpoint(service, endpoint) };
      this.#clients.set(endpoint.address, { kind: "task", service: ofTask, endpoint, isLocal, cacheScope });
      if (endpoint.standing !== "out")
        this.#reverseRecords.set(endpoint.address, { service, name: taskName(service, endpoint) });
    }
  }

  #addName(name: string, entry: NameEntry): void {
    const key = name.toLowerCase();
    const entries = this.#entries.get(key);
    // The names of one service and network are added in a row, so only the last entry can be the same.
    const last = entries?.at(-1);
    if (entries === undefined) this.#entries.set(key, [entry]);
    else if (last?.service !== entry.service || last.network !== entry.network) entries.push(entry);
  }

  /** Identifies the client by the source address of its query. */
  identifyClient(address: string): DnsClient {
    return this.#clients.get(address) ?? { kind: contains(this.#pool, address) ? "unknownInPool" : "outsidePool" };
  }

  /** Resolves a name. `name` is in lower case without a trailing dot. `type` is a record type such as "A" or "SRV". */
  answer(client: DnsClient, name: string, type: string): ZoneAnswer {
    if (name.endsWith(REVERSE_SUFFIX)) return this.#answerReverse(client, name, type);
    if (name.startsWith("_")) return this.#answerSrv(client, name, type);
    const { baseName, wantsTasks, slot } = this.#parseName(client, name);
    const services = this.#visibleServices(client, baseName) ?? this.#servicesWithHostname(client, name, type);
    if (services !== undefined && services.length > 0) {
      const targets = services.flatMap((service) => {
        const replica = slot ?? composeNames(service).get(baseName);
        return this.#addresses(client, service, wantsTasks || replica !== undefined, replica);
      });
      if (slot !== undefined && targets.length === 0) return NXDOMAIN;
      const matchesType = type === "A" || type === "ANY";
      return { kind: "found", records: matchesType ? addressRecords(name, targets) : [], additional: [] };
    }
    // Cluster names are not forwarded, so they do not leak. Names without a dot are not forwarded either, because they
    // mean something outside the cluster only with a search domain.
    return services !== undefined || !baseName.includes(".") ? NXDOMAIN : this.#answerOutsideName(client);
  }

  /**
   * Whether a name that `answer` does not know may be looked up in the host's search domains. The name of a service in
   * the task's own stack may not, but another stack must not take a name away.
   */
  maySearch(client: DnsClient, name: string): boolean {
    if (client.kind !== "task" || !/^[a-z0-9][\w-]*$/.test(name) || name === "localhost") return false;
    const isOwnName = this.#entries.get(name)?.some(({ service }) => isInStackOf(client, service)) === true;
    return !isOwnName && linkedName(client, name) === undefined && this.#answerOutsideName(client).kind === "forward";
  }

  /** As in Docker, a task whose networks are all internal gets no outside names, because queries can carry data out. */
  #answerOutsideName(client: DnsClient): ZoneAnswer {
    const networks = client.kind === "task" ? client.service.networks : [];
    const isInternalOnly = networks.length > 0 && networks.every(({ network }) => this.#internalNetworks.has(network));
    return isInternalOnly ? NXDOMAIN : { kind: "forward" };
  }

  /**
   * "tasks.shop" can mean the tasks of "shop", or the service "tasks" of the stack "shop". It means the second if the
   * client sees that service, and "shop" is at most a short name or an alias in a third stack. For other stacks, a
   * confined stack's service "tasks" never hides the tasks of a service that is not confined.
   */
  #parseName(client: DnsClient, name: string): ReturnType<typeof splitName> {
    const split = splitName(name);
    const { baseName, wantsTasks } = split;
    const owner = wantsTasks ? this.#visibleServices(client, name)?.find((one) => hasFullName(one, name)) : undefined;
    if (owner === undefined || linkedName(client, baseName) !== undefined) return split;
    const stacks = client.kind === "task" ? [owner.stack, client.service.stack] : [owner.stack];
    const yields = owner.isConfined === true && (client.kind !== "task" || client.service.stack !== owner.stack);
    const meansTasks = (this.#visibleServices(client, baseName) ?? []).some(
      (service) =>
        stacks.includes(service.stack) ||
        service.name.toLowerCase() === baseName ||
        (yields && service.isConfined !== true),
    );
    return meansTasks ? split : { baseName: name, wantsTasks: false, slot: undefined };
  }

  /**
   * Returns the services that a name refers to for this client: undefined if no service has the name, and an empty list
   * if the client may not see any of them. The client's Compose `links` take precedence, then the services in the
   * client's own stack, then the service with this full name.
   */
  #visibleServices(client: DnsClient, baseName: string): readonly ServiceRoutes[] | undefined {
    const name = linkedName(client, baseName) ?? baseName;
    const entries = this.#entries.get(name);
    if (entries === undefined) return undefined;
    const visibleEntries = entries.filter(resolvableBy(client));
    // A container name can also be a public domain name, which other clients must still be able to resolve.
    if (visibleEntries.length === 0 && entries.every(({ isAdditionalName }) => isAdditionalName === true))
      return undefined;
    const stack = client.kind === "task" ? client.service.stack : undefined;
    const sameStack = stack === undefined ? [] : visibleEntries.filter(({ service }) => service.stack === stack);
    // No third stack can claim a service's full name, with an alias or with a name that differs only in case.
    const owners = sameStack.length > 0 ? [] : visibleEntries.filter(({ service }) => hasFullName(service, baseName));
    const owner = owners.find(({ service }) => service.name === baseName) ?? owners[0];
    if (owner !== undefined) return [owner.service];
    const preferredEntries = sameStack.length > 0 ? sameStack : withoutConfinedClaims(visibleEntries, entries, name);
    const regularEntries = preferredEntries.filter(({ isAdditionalName }) => isAdditionalName !== true);
    return [...new Set((regularEntries.length > 0 ? regularEntries : preferredEntries).map(({ service }) => service))];
  }

  /**
   * A `hostname` with dots is often a public name too. So only tasks that ask for its address get the service, and not
   * if the ingress serves the name, because they then expect its certificate and ports.
   */
  #servicesWithHostname(client: DnsClient, name: string, type: string): readonly ServiceRoutes[] | undefined {
    if (client.kind !== "task" || (type !== "A" && type !== "AAAA")) return undefined;
    const visible = (this.#dottedHostnames.get(name) ?? []).filter((service) => resolvableBy(client)({ service }));
    if (visible.length === 0 || this.#routedHosts.some((host) => coversHost(host, name))) return undefined;
    const sameStack = visible.filter((service) => isInStackOf(client, service));
    return sameStack.length > 0 ? sameStack : visible;
  }

  /**
   * For its own service's name a task gets its own address, which it can bind, and then the other replicas. The task
   * that it replaces is left out, because that one must not answer its health check.
   */
  #addresses(
    client: DnsClient,
    service: ServiceRoutes,
    wantsTasks: boolean,
    slot: number | undefined,
  ): readonly string[] {
    const own = wantsTasks ? undefined : ownEndpoint(client, service);
    if (own === undefined && !wantsTasks && service.address !== undefined) return [service.address];
    const listed = this.#listedEndpoints(client, service, wantsTasks, slot);
    const endpoints = own === undefined ? listed : [own, ...listed.filter((other) => !isSameReplica(own, other))];
    return endpoints.map(({ address }) => address);
  }

  /** A name with `tasks.` lists the tasks of all sites. Other names list those of this site, if it has any. */
  #listedEndpoints(
    client: DnsClient,
    service: ServiceRoutes,
    wantsTasks: boolean,
    slot: number | undefined,
  ): readonly Endpoint[] {
    const all = endpointsFor(client, service, wantsTasks, slot);
    const near = wantsTasks ? [] : all.filter(({ nodeId }) => this.#siteNodeIds.has(nodeId));
    return this.#shuffle(near.length > 0 ? near : all);
  }

  /**
   * Answers SRV names. `_http._tcp.web` is the named port of the service, and `_http._tcp.tasks.web` is that port on
   * each of its tasks.
   */
  #answerSrv(client: DnsClient, name: string, type: string): ZoneAnswer {
    const [, portName = "", protocol = ""] = /^_([^._][^.]*)\._(tcp|udp)\./.exec(name) ?? [];
    const serviceName = name.replace(/^(_[^.]*\.)+/, "");
    const { baseName, wantsTasks, slot } = this.#parseName(client, serviceName);
    const services = this.#visibleServices(client, baseName);
    if (services === undefined && baseName.includes(".")) return this.#answerOutsideName(client);
    const records: ZoneRecord[] = [];
    const additional: ZoneRecord[] = [];
    for (const service of services ?? []) {
      const port = service.namedPorts.find(
        (candidate) => candidate.name.toLowerCase() === portName && candidate.protocol === protocol,
      );
      if (port === undefined) continue;
      for (const { target, address } of this.#srvTargets(client, service, wantsTasks, slot)) {
        records.push({ type: "SRV", name, target, port: port.port });
        additional.push({ type: "A", name: target, address });
      }
    }
    if (records.length === 0) return NXDOMAIN;
    return type === "SRV" || type === "ANY"
      ? { kind: "found", records, additional }
      : { kind: "found", records: [], additional: [] };
  }

  #srvTargets(
    client: DnsClient,
    service: ServiceRoutes,
    wantsTasks: boolean,
    slot: number | undefined,
  ): readonly { readonly target: string; readonly address: string }[] {
    if (!wantsTasks && service.address !== undefined)
      return [{ target: qualifiedName(service), address: service.address }];
    return this.#listedEndpoints(client, service, wantsTasks, slot).map((endpoint) => ({
      target: taskName(service, endpoint),
      address: endpoint.address,
    }));
  }

  #answerReverse(client: DnsClient, name: string, type: string): ZoneAnswer {
    const address = name.slice(0, -REVERSE_SUFFIX.length).split(".").toReversed().join(".");
    if (!contains(this.#pool, address)) return this.#answerOutsideName(client);
    const entry = this.#reverseRecords.get(address);
    if (entry === undefined || !resolvableBy(client)({ service: entry.service })) return NXDOMAIN;
    const matchesType = type === "PTR" || type === "ANY";
    return { kind: "found", records: matchesType ? [{ type: "PTR", name, target: entry.name }] : [], additional: [] };
  }
}

/** Names list ready tasks. The exceptions let the members of a cluster find each other before they are ready. */
function endpointsFor(
  client: DnsClient,
  service: ServiceRoutes,
  wantsTasks: boolean,
  slot: number | undefined,
): readonly Endpoint[] {
  const live = service.endpoints.filter((one) => one.standing !== "out" && (slot === undefined || one.slot === slot));
  const ready = live.filter(({ standing }) => standing === "in");
  if (slot !== undefined) return ready.length > 0 ? ready : live;
  if (wantsTasks && ownEndpoint(client, service) !== undefined) return live;
  return ready.length === 0 && isInStackOf(client, service) ? startingEndpoints(live) : ready;
}

/** Returns the client's endpoint if the client is a task of this service. */
function ownEndpoint(client: DnsClient, { serviceId }: ServiceRoutes): Endpoint | undefined {
  return client.kind === "task" && client.service.serviceId === serviceId ? client.endpoint : undefined;
}

function isInStackOf(client: DnsClient, { stack }: ServiceRoutes): boolean {
  return client.kind === "task" && stack !== undefined && client.service.stack === stack;
}

function isSameReplica(a: Endpoint, b: Endpoint): boolean {
  return a.slot === b.slot && (a.slot !== 0 || a.nodeId === b.nodeId);
}

/**
 * Returns the names that Docker Compose gives to containers, such as `shop-web-2`, each with its slot. The name of an
 * only replica has no slot: it means the service, whose address outlasts an update.
 */
function composeNames({ stack, shortName, endpoints }: ServiceRoutes): ReadonlyMap<string, number | undefined> {
  if (stack === undefined) return new Map();
  const prefix = `${stack}-${shortName}-`.toLowerCase();
  const slots = new Set(endpoints.map(({ slot }) => slot));
  if (slots.size < 2) return new Map([[`${prefix}1`, undefined]]);
  return new Map([...slots].map((slot) => [`${prefix}${slot}`, slot]));
}

/**
 * Parses the task prefix of a name: "tasks.web" means all tasks of "web", and "2.tasks.web" means the task in slot 2.
 * A slot is the number of a replica.
 */
function splitName(name: string): {
  readonly baseName: string;
  readonly wantsTasks: boolean;
  readonly slot: number | undefined;
} {
  if (name.startsWith(TASKS_PREFIX))
    return { baseName: name.slice(TASKS_PREFIX.length), wantsTasks: true, slot: undefined };
  const slotMatch = /^(\d{1,6})\.tasks\.(.+)$/.exec(name);
  if (slotMatch === null) return { baseName: name, wantsTasks: false, slot: undefined };
  return { baseName: slotMatch[2] ?? "", wantsTasks: true, slot: Number(slotMatch[1]) };
}

/**
 * A confined token chooses its names freely, so for clients of other stacks they come last: after any name in a stack
 * that is not confined, and after a service's full name even if the client cannot see that service. Among confined
 * stacks, the name of a service comes before an alias.
 */
function withoutConfinedClaims(
  visible: readonly NameEntry[],
  all: readonly NameEntry[],
  name: string,
): readonly NameEntry[] {
  const trusted = visible.filter(({ service }) => service.isConfined !== true || hasFullName(service, name));
  if (trusted.length > 0 || all.some(({ service }) => hasFullName(service, name))) return trusted;
  const serviceNames = visible.filter(({ network }) => network === undefined);
  return serviceNames.length > 0 ? serviceNames : visible;
}

/** Hosts can resolve every name. A task can resolve its own service and the services that share a network with it. */
function resolvableBy(client: DnsClient): (entry: NameEntry) => boolean {
  if (client.kind !== "task") return () => client.kind === "host";
  const clientNetworks = new Set(client.service.networks.map((candidate) => candidate.network));
  return ({ service, network }) => {
    if (network !== undefined) return clientNetworks.has(network);
    return (
      client.service.serviceId === service.serviceId ||
      service.networks.some((candidate) => clientNetworks.has(candidate.network))
    );
  };
}

/** Returns the full name of the service that the client's `links` map this name to. */
function linkedName(client: DnsClient, baseName: string): string | undefined {
  const links = client.kind === "task" ? (client.service.links ?? []) : [];
  return links.find(({ name }) => name.toLowerCase() === baseName)?.service.toLowerCase();
}

function addressRecords(name: string, addresses: readonly string[]): readonly ZoneRecord[] {
  return addresses.map((address) => ({ type: "A", name, address }));
}

function hasFullName(service: ServiceRoutes, name: string): boolean {
  return (
    service.stack !== undefined && [service.name, qualifiedName(service)].some((one) => one.toLowerCase() === name)
  );
}

function qualifiedName(service: ServiceRoutes): string {
  return service.stack === undefined ? service.shortName : `${service.shortName}.${service.stack}`;
}

/** Returns a task's DNS name. Tasks of global services have slot 0 and get no number. */
function taskName(service: ServiceRoutes, endpoint: Endpoint): string {
  const tasks = `${TASKS_PREFIX}${qualifiedName(service)}`;
  return endpoint.slot === 0 ? tasks : `${endpoint.slot}.${tasks}`;
}

/** The addresses from which the nodes themselves send queries: their mesh and bridge addresses. */
function hostAddresses(mesh: MeshRoutes): readonly string[] {
  return mesh.nodes.flatMap((node) => [node.meshAddress, gatewayOf(node.subnet)]);
}

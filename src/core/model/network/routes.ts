// Defines routes: the network configuration that a node needs to reach, resolve, load-balance and isolate all tasks of
// the cluster. Routes consist of sections, and each section has a content hash. An edge site gets only some of them.
// Routes are versioned in the same way as a node's task assignments: by epoch (one run of the coordinator process) and
// generation (a version number). Pure.

import type { NodeId, ServiceId, TaskId } from "../../base/ids.ts";
import type { DocumentVersion } from "../nodes/document-version.ts";
import type { PortProtocol, ServiceLink } from "../services/service-spec.ts";
import type { IngressSpec, TrustedProxies } from "./ingress.ts";
import type { PublishedPort } from "./published-port.ts";

/** Configures the mesh, over which nodes reach each other's containers. One section, with the key "mesh". */
export type MeshRoutes = {
  readonly kind: "mesh";
  /**
   * The pool of all cluster addresses. Its first /24 holds the nodes' mesh addresses, and its last eighth the service
   * addresses.
   */
  readonly addressPool: string;
  /** The part of the pool that is used for service addresses. */
  readonly servicePool: string;
  /** `wireguard` encrypts the traffic and uses one UDP port. `off` is unencrypted, for nodes on one trusted link. */
  readonly encryption: "wireguard" | "off";
  /** UDP port that WireGuard listens on, on every node. */
  readonly port: number;
  /** Set if the ingress and published ports answer on the hosts' IPv6 addresses. */
  readonly ipv6?: true;
  readonly trustedProxies?: TrustedProxies;
  /** The preferred gateway for packets between sites. Absent if the cluster has no edge nodes or no gateway. */
  readonly relay?: NodeId;
  /** All nodes of the cluster, including the receiving one, sorted by id. */
  readonly nodes: readonly MeshNode[];
};

export type MeshNode = {
  readonly nodeId: NodeId;
  readonly name: string;
  /**
   * The index of the node's subnet in the pool, 1–254. This number is the last byte of the node's mesh address.
   * Firewall marks and link addresses are derived from the number.
   */
  readonly number: number;
  readonly subnet: string;
  readonly meshAddress: string;
  /**
   * The address or host name, and the port, that peers send to. An IPv6 address is in brackets. Older agents take that
   * for a name that does not resolve; without brackets they would put it into their IPv4 rules, and those would fail.
   */
  readonly endpoint: { readonly host: string; readonly port: number };
  /** The node's WireGuard public key in base64. Absent until its agent has reported it. */
  readonly meshKey?: string;
  /**
   * The agent's public key (JWK text), with which peers verify its messages. Absent in routes from releases without
   * messages between peers.
   */
  readonly agentKey?: string;
  /** The site of an edge node, whose `endpoint` is valid only inside that site. Absent for nodes of the main site. */
  readonly site?: string;
  /**
   * Set on a gateway: the public address that edge nodes send to, in the same form as `endpoint`. `serial` is the
   * node's `gatewaySerial`.
   */
  readonly gateway?: { readonly host: string; readonly port: number; readonly serial?: number };
  /** Set on an edge node that reaches only some of the working gateways: those that it reaches. */
  readonly onlyGateways?: readonly NodeId[];
};

/**
 * Whether an endpoint is in the load-balancing rotation. `in`: it gets new connections. `waiting`: it gets none,
 * because it is not ready, or because its node is lost and other endpoints are ready. The node that runs a `waiting`
 * endpoint may still report it as ready. `out`: its task is being stopped or has ended, and no node may report it as
 * ready. An `out` endpoint stays a member of its networks until its address is released.
 */
export type EndpointState = "in" | "waiting" | "out";

/** What a task's own node says about it, if that answers. */
export type Readiness = "ready" | "starting" | "unheard";

export type Endpoint = {
  readonly taskId: TaskId;
  readonly nodeId: NodeId;
  readonly address: string;
  /** 1…n; 0 for tasks of global services. */
  readonly slot: number;
  /** The share of new connections relative to the service's other endpoints, 0–100. An endpoint with 0 gets none. */
  readonly weight: number;
  /** The endpoint's load-balancing state. */
  readonly standing: EndpointState;
  /**
   * Networks of the service that this task is not in, because only another version of the service may use them. Older
   * agents ignore it.
   */
  readonly excludedNetworks?: readonly string[];
  /** The task was given up with its node, so other nodes end their connections to it. */
  readonly isAbandoned?: true;
};

/** Returns the networks that a task is in, with its service's aliases in each. */
export function networksOfEndpoint(
  { networks }: ServiceRoutes,
  { excludedNetworks }: Endpoint,
): ServiceRoutes["networks"] {
  return excludedNetworks === undefined
    ? networks
    : networks.filter(({ network }) => !excludedNetworks.includes(network));
}

/** Allows the service `from` to call the listed ports. If a service's `policy` is empty, no service may call it. */
export type PolicyRule = {
  readonly from: ServiceId;
  readonly ports: readonly { readonly port: number; readonly protocol: PortProtocol }[];
};

/** The names, address and endpoints of one service. Key: "service/<id>". */
export type ServiceRoutes = {
  readonly kind: "service";
  readonly serviceId: ServiceId;
  /** The full name, such as `shop_web`. */
  readonly name: string;
  readonly stack?: string;
  /** Set if a confined token can change the stack. Its DNS names then yield to other stacks'. */
  readonly isConfined?: true;
  /** The name inside the stack, such as `web`. Equals the full name if the service has no stack. */
  readonly shortName: string;
  /** The virtual IP address. Absent with `endpoint_mode: dnsrr`. */
  readonly address?: string;
  /**
   * How an endpoint is chosen for a new connection: `random` is weighted, and `client` always picks the same endpoint
   * for a client address.
   */
  readonly balance: "random" | "client";
  /** The networks of the service's tasks, by full name, with the service's aliases in each. */
  readonly networks: readonly { readonly network: string; readonly aliases: readonly string[] }[];
  /** Additional names in all of the service's networks. Another service's own name takes precedence over them. */
  readonly names?: readonly string[];
  /** The containers' host name in lower case, if it has dots. */
  readonly dottedHostname?: string;
  /**
   * Aliases that this service's tasks use for other services, which are identified by full name. Absent if there are
   * none.
   */
  readonly links?: readonly ServiceLink[];
  readonly ports: readonly PublishedPort[];
  /** Named ports, for SRV records such as `_http._tcp.web`. */
  readonly namedPorts: readonly { readonly name: string; readonly port: number; readonly protocol: PortProtocol }[];
  /**
   * A connection to one of these TCP ports wakes the idle service, which is then scaled up again. Absent if the service
   * is never scaled down when idle.
   */
  readonly waking?: readonly number[];
  /**
   * Set if the service's whole stack sleeps. It is then never scaled down. `waking` lists the ports behind its routes
   * and published ports, whose connections wait while the stack has not started, as after a reboot.
   */
  readonly sleepsWithStack?: true;
  /**
   * Set while a service with `sleep: light` is idle. Nodes then freeze (pause) its tasks until a connection arrives.
   * Older agents let the tasks run.
   */
  readonly isFrozen?: true;
  /** Restricts which services may call which ports. If absent, every member of its networks may call every port. */
  readonly policy?: readonly PolicyRule[];
  /**
   * Set while davit replaces the service's last task: new TCP connections wait if no other task is ready. The stopping
   * tasks stay endpoints for UDP, and for older agents, which ignore this field.
   */
  readonly gap?: PlannedGap;
  /**
   * Set if the service should have tasks, and no working node runs or starts one: they have all `ended` for good, are
   * `lost` with their nodes or fit on none, or are `queued` behind another task, a service or a move.
   */
  readonly absence?: "ended" | "lost" | "queued";
  /** Sorted by slot, then by id. */
  readonly endpoints: readonly Endpoint[];
};

/** Whether the coordinator scales the service down when it is idle, and so must hear of its traffic. */
export function scalesDownWhenIdle({
  waking,
  sleepsWithStack,
}: Pick<ServiceRoutes, "waking" | "sleepsWithStack">): boolean {
  return waking !== undefined && sleepsWithStack !== true;
}

/** One network. Its members are the endpoints of the services that list it. Key: "network/<name>". */
export type NetworkRoutes = {
  readonly kind: "network";
  readonly name: string;
  /** If true, the network gives its members no access to addresses outside the cluster. */
  readonly internal: boolean;
  /** Agents only store it, for a coordinator that is restored from a backup. Absent in an outdated node's routes. */
  readonly ownership?: NetworkOwnership;
};

/** The fields of a network's record that say who controls it. */
export type NetworkOwnership = { readonly stack?: string; readonly external: boolean; readonly isKeptForOthers?: true };

/**
 * The hosts and paths that are routed to a service. Its endpoints are in its ServiceRoutes section. Key:
 * "ingress/<service id>".
 */
export type IngressRoutes = {
  readonly kind: "ingress";
  readonly serviceId: ServiceId;
  /** Full name of the service. */
  readonly name: string;
  /** If true, all routes respond with status 503 and the maintenance page. */
  readonly maintenance: boolean;
  readonly routes: readonly IngressSpec[];
  /**
   * Set if the service's tasks are frozen (paused) while it is idle: with `sleep: light`, or with its stack. The proxy
   * must then send no health checks to the tasks, and keep no idle connections to them.
   */
  readonly sleepsLightly?: true;
  /** Set while davit replaces the service's tasks: requests wait if no task is ready. The stopping tasks get none. */
  readonly gap?: PlannedGap;
  readonly earlierPorts?: readonly EarlierPort[];
};

export type PlannedGap = { readonly stoppingTaskIds: readonly TaskId[] };

/** The port on which an old task gets the requests of the route with this key, in place of the route's own port. */
export type EarlierPort = { readonly taskId: TaskId; readonly route: string; readonly port: number };

/** A TLS certificate for the ingress. Key: "secret/certificate/<name>". */
export type CertificateRoutes = {
  readonly kind: "certificate";
  /** The host name, or the name that the user chose. */
  readonly name: string;
  /** The host names that the certificate is served for, such as `shop.example.com` or `*.example.com`. */
  readonly hosts: readonly string[];
  /** PEM of the certificate, its chain, and its private key. */
  readonly pem: string;
};

/**
 * The HTTP-01 challenges that an ACME server may request from any node. One section, with the key "challenge". Absent
 * while no challenge is pending.
 */
export type ChallengeRoutes = {
  readonly kind: "challenge";
  /** The response body (`answer`) for each challenge token. */
  readonly answers: readonly { readonly token: string; readonly answer: string }[];
};

/**
 * Any section of the routes. Later versions may add kinds. Sections whose key begins with "secret/" are never written
 * to a node's disk.
 */
export type RoutesSection =
  | MeshRoutes
  | ServiceRoutes
  | NetworkRoutes
  | IngressRoutes
  | CertificateRoutes
  | ChallengeRoutes;

export function isSecretSection(key: string): boolean {
  return key.startsWith("secret/");
}

export type Routes = {
  readonly sections: Readonly<Record<string, { readonly hash: string; readonly content: RoutesSection }>>;
};

/**
 * The changes from the agent's stored version (`base`) to a new version. Without `base`, it is a full snapshot that
 * replaces all stored routes.
 */
export type RoutesDelta = DocumentVersion & {
  readonly base?: DocumentVersion;
  /** The sections to add or replace. */
  readonly put: Routes["sections"];
  /** The keys of the sections to delete. */
  readonly drop: readonly string[];
};

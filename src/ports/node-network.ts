// Defines the interfaces through which the agent applies routes (the network configuration from the coordinator) on its
// node. The mesh, firewall, DNS resolver and ingress each have a controller, which gets the whole `NetworkView` and
// reconciles its own part idempotently. The simulator replaces all of these controllers.

import type { NodeId, ServiceId, TaskId } from "#core/base/ids.ts";
import type { NodeAssignment, TaskAssignment } from "#core/model/assignments.ts";
import type {
  CertificateRoutes,
  ChallengeRoutes,
  IngressRoutes,
  MeshRoutes,
  NetworkRoutes,
  ServiceRoutes,
} from "#core/model/network/routes.ts";
import type { NodeStatus } from "#core/model/records.ts";

/**
 * The input of every network controller. Each endpoint's load-balancing state (`standing`) already includes the
 * readiness that peers reported for their own tasks.
 */
export type NetworkView = {
  readonly node: NodeAssignment;
  readonly mesh: MeshRoutes;
  readonly services: readonly ServiceRoutes[];
  readonly networks: readonly NetworkRoutes[];
  readonly ingress: readonly IngressRoutes[];
  readonly certificates: readonly CertificateRoutes[];
  readonly challenges: ChallengeRoutes["answers"];
  /**
   * For each service that can scale to zero: the agent's listener that accepts connections while the service has no
   * endpoint. Absent if there are no such services.
   */
  readonly wakeListeners?: ReadonlyMap<ServiceId, WakeListener>;
  /** The nodes of this node's site. Absent if the cluster has only one site. */
  readonly siteNodeIds?: readonly NodeId[];
  /** Set on an edge node: the nodes of its site. Its published ports and its ingress lead only to them. */
  readonly entryNodeIds?: readonly NodeId[];
  /** Set for the ingress while the host shuts down, or while the rest of its network cannot be set up. */
  readonly isUnavailable?: boolean;
  /** The tasks on this node, including those that have been told to stop. */
  readonly tasks: readonly TaskAssignment[];
};

/**
 * The agent's listener for a service that is scaled to zero. The agent listens at `address`. `ports` maps each
 * container port to the port on which the agent listens in the container's place.
 */
export type WakeListener = { readonly address: string; readonly ports: ReadonlyMap<number, number> };

export interface NetworkController {
  /** For messages: "mesh", "firewall", "resolver", "ingress". */
  readonly name: string;
  /** A problem that remains after everything possible was applied. It is reported, but blocks nothing. */
  readonly reportedProblem?: string | undefined;
  readonly ingressFault?: NodeStatus["ingressFault"] | undefined;
  /** Set if the problem is so serious that the controller does not work at all, even though `apply` resolved. */
  readonly fatalError?: string | undefined;
  /** The services with a route that is missing or outdated until the ingress proxy reloads, although `apply` resolved. */
  readonly servicesAwaitingReload?: readonly ServiceId[];
  readonly servicesWithRejectedRoutes?: readonly ServiceId[];
  /** The gateways that have answered this node. Only the mesh of an edge node has any. */
  readonly reachedGateways?: NonNullable<NodeStatus["reachedGateways"]>;
  /** Set if the controller only serves external clients. The node's tasks start without waiting for it. */
  readonly servesOnlyExternalClients?: true;
  /** Whether external clients may be using this controller's ports now. */
  readonly isServing?: boolean;
  /**
   * Applies the view to the node. Resolves when it is in effect, or rejects with a readable message. Calls never
   * overlap, and change nothing if the node already matches.
   */
  apply(view: NetworkView): Promise<void>;
  /**
   * Called instead of `apply` on an edge node that has routes but no assignments. It gets those only through the mesh.
   */
  applyMeshOnly?(mesh: MeshRoutes, nodeId: string): Promise<void>;
  /**
   * Calls the listener when another program may have changed the applied configuration. Returns a function that stops
   * watching.
   */
  watch?(onOutsideChange: () => void): () => void;
  /** Called last before the host shuts down. Ends the connections of clients between two requests. */
  finishRequests?(): Promise<void>;
  /** Removes everything that the controller installed. Called when the node leaves the cluster. */
  remove(): Promise<void>;
}

/** Counts a container's open connections in the kernel, so that a task without connections can stop without waiting. */
export interface ConnectionCounter {
  /**
   * Counts the open connections from other addresses to this address. After heavy traffic, the count includes
   * connections that have just closed. The agent should wait for the counted connections before it stops the container.
   */
  countOpenConnectionsTo(address: string): Promise<number>;
  /** Counts the clients' connections in the network of this process that have new data, or wait for an answer. */
  countUsedConnections(pid: number): Promise<number>;
  /**
   * Deletes the kernel's remaining connection entries for this address. Called after the container with that
   * address is removed, so that a client's next packet reaches another endpoint.
   */
  deleteConnections(address: string): Promise<void>;
}

/** Reports which tasks have their network configured. `waitReason` says why the others are waiting. */
export type NetworkState = {
  readonly isConfiguredFor: (taskId: TaskId) => boolean;
  readonly waitReason: string;
  /** Set while a service of the cluster can sleep. Every node holds its connections at the bridge's address. */
  readonly needsBridge?: boolean;
};

/** The host-side settings that containers need to join the cluster's network. */
export type ContainerNetwork = {
  /** Returns the driver options with which the engine must create the bridge of this name. */
  readonly bridgeOptions: (name: string) => Promise<Readonly<Record<string, string>>>;
  /** Returns the path of the file to mount as the task's resolv.conf, or undefined if davit provides none. */
  readonly findResolvConfPath: (task: TaskAssignment) => string | undefined;
};

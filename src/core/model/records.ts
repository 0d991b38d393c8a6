// Defines the records of the store, which are also held in memory. Each kind of state has its own records and a single
// writer. API commands write the desired state (Service, Node, Volume, Network and others). The control loop writes the
// assigned state (Rollout, Task). Sessions with agents write the observed state (TaskStatus, NodeStatus). Only desired
// records have an `index`. The index increases with each change of the record and serves as the ETag. Pure.

import type { IngressFault, TaskFailureCause, TaskState } from "#contract/base/constants.ts";
import type { VersionSource } from "#contract/services/service-spec.ts";
import type { ClusterId, NetworkId, NodeId, ServiceId, TaskId, TokenId, VolumeId, WallMs } from "../base/ids.ts";
import type { RegistryLogin } from "./access/registry-login.ts";
import type { Secret, SecretValue } from "./access/secret.ts";
import type { ClusterBackup, ClusterOrigin } from "./cluster/cluster-backup.ts";
import type { Rebuild } from "./cluster/rebuild.ts";
import type { RestoreRecord } from "./cluster/restore.ts";
import type { Deployment, Leaving } from "./deployment.ts";
import type { ListRecords } from "./lists.ts";
import type { AcmeAccount, CertificateAuthority, Certificate } from "./network/certificate.ts";
import type { IngressSpec, TrustedProxies } from "./network/ingress.ts";
import type { MeshEndpoint } from "./network/mesh-endpoint.ts";
import type { PublishedPort } from "./network/published-port.ts";
import type { NodeGrowth } from "./nodes/growth.ts";
import type { JumpHost, RemovedNode, VolumeDeletion } from "./nodes/host-leftovers.ts";
import type { LogRetention } from "./nodes/log-retention.ts";
import type { NodeConditions } from "./nodes/node-conditions.ts";
import type { StoredImage } from "./services/image.ts";
import type { JobRun, JobState } from "./services/job.ts";
import type { ImageVolumes, ConfigFile } from "./services/mounts.ts";
import type { Move } from "./services/move.ts";
import type { Rollout, RolloutState, RolloutRequest } from "./services/rollout.ts";
import type {
  Labels,
  NetworkSpec,
  PortProtocol,
  ResourceAmounts,
  ServiceMode,
  ServiceSpec,
  VolumeSpec,
} from "./services/service-spec.ts";
import type { DataObstacle } from "./volumes/known-folder.ts";
import type { VolumeEdit } from "./volumes/sent-files.ts";
import type { VolumeBackup } from "./volumes/volume-backup.ts";
import type { VolumePin } from "./volumes/volume-pin.ts";
import type { VolumeReplica } from "./volumes/volume-replica.ts";
import type { VolumeTransfer } from "./volumes/volume-transfer.ts";

export type Cluster = {
  readonly id: ClusterId;
  readonly name: string;
  readonly createdAtMs: WallMs;
  /**
   * The pool of all container addresses, such as 10.210.0.0/16. Each node gets a /24 from it. Cannot be changed later.
   */
  readonly addressPool: string;
  /** Encryption of traffic between nodes (default: `wireguard`). Cannot be changed later. */
  readonly encryption?: "wireguard" | "off";
  /** UDP port of the mesh, the network between nodes (default: DEFAULT_MESH_PORT). Cannot be changed later. */
  readonly meshPort?: number;
  /** Whether the ingress and published ports answer over IPv6. Absent, and so off, in the oldest clusters. */
  readonly ipv6?: boolean;
  /** Absent if the ingress trusts nobody. */
  readonly trustedProxies?: TrustedProxies;
  /** The limits on the logs of removed containers (default: DEFAULT_LOG_RETENTION). */
  readonly logRetention?: LogRetention;
  /**
   * The wall clock and boot clock of the coordinator's machine. Recorded at the first clock check after a boot, and
   * after each jump of the wall clock.
   */
  readonly clock?: { readonly bootId: string; readonly wallMs: WallMs; readonly bootMs: number };
  /** Present from a restore of the coordinator until the user dismisses its warnings. */
  readonly restore?: RestoreRecord;
  /** Present while the whole cluster is backed up. */
  readonly backup?: ClusterBackup;
  /** Never stored. It takes the place of `backup` in the state that a confined token sees. */
  readonly isBackupHidden?: true;
  /** Present from `davit init --from` until all data is back, or until the user dismisses its warnings. */
  readonly rebuild?: Rebuild;
  readonly origin?: ClusterOrigin;
  /** Present while the ingress serves the dashboard. */
  readonly dashboard?: DashboardSettings;
  /** Present from the removal of a failed standby until there is a new one, or a user accepts that there is none. */
  readonly lostStandby?: LostStandby;
  /** Set if a user accepts that two nodes have no witness. It ends when a node joins the main site. */
  readonly acceptsMissingWitness?: true;
};

export type LostStandby = {
  readonly nodeId: NodeId;
  readonly name: string;
  /** The witness that the user had chosen. */
  readonly witnessId?: NodeId;
  /** Set if `nodeId` has replaced the standby's host, and so the user has agreed that it becomes the standby. */
  readonly isReplaced?: true;
};

export const DEFAULT_MESH_PORT = 51_820;
export const DEFAULT_POOL = "10.210.0.0/16";
/** The UDP port of the outer packets of the VXLAN tunnel between nodes. */
export const TUNNEL_PORT = 7373;

// --- services

export type Service = {
  readonly id: ServiceId;
  readonly index: number;
  readonly name: string;
  readonly stack?: string;
  readonly createdAtMs: WallMs;
  readonly updatedAtMs: WallMs;
  /** The current mode. Scaling changes it without creating a spec version. */
  readonly mode: ServiceMode;
  /** The spec version that the service should run. */
  readonly version: number;
  /** The version before the last change, which is the default target of `rollback`. Absent for a new service. */
  readonly previousVersion?: number;
  /** The versions that users have undone with rollbacks. Earlier releases omit it, so read it with `isRejected`. */
  readonly rejectedVersions?: readonly number[];
  /** For a migration: the versions that had completed at the time of its last change. */
  readonly completedVersions?: readonly number[];
  /**
   * Set by a rollback to one of `completedVersions`, by a move of its volumes, and when the node is gone on which it was
   * done. Read it with `isRunSkipped`.
   */
  readonly skippedRun?: { readonly version: number; readonly forceUpdateCount: number };
  /**
   * Incremented by `update --force`. Tasks created with a lower value are replaced even if their template is unchanged.
   */
  readonly forceUpdateCount: number;
  /** True if the change to `version` was a rollback. A rollback is never rolled back automatically. */
  readonly isRollback: boolean;
  /** Set if davit started the rollback automatically because the change failed. */
  readonly isAutoRollback?: true;
  /** Set if the rollback was caused by a user who aborted the rollout. */
  readonly isAborted?: true;
  /**
   * Set if `version` only has a new value of a named config or of a stack's secret. `docker stack deploy` sends these
   * one by one before the services, so the next version may belong to the same deployment.
   */
  readonly isPartialDeployment?: true;
  /** Jobs only. A suspended job starts no runs automatically. `requestedRunCount` counts the runs that users have requested. */
  readonly job?: { readonly suspended: boolean; readonly requestedRunCount: number };
  /** Jobs only. The numbers of the runs that a user has asked to cancel. */
  readonly runsToCancel?: readonly number[];
  /**
   * Set if the service's bind mounts and its image's volumes decide where it runs. A service from before this field
   * lacks it until it is changed or restarted, so that the upgrade leaves its placement alone.
   */
  readonly keepsHostTies?: true;
  /**
   * Set while only the first replica may run, because all would share a new volume. With `database`, that replica has
   * written the files of one, and the others wait for consent.
   */
  readonly firstReplicaOnly?: { readonly database?: string };
  /** Set once the service has left its stack's file. */
  readonly leaving?: Leaving;
  /** Set by `davit stop`. The service has no tasks until it is started, restarted, scaled or deployed. */
  readonly stopped?: true;
  /**
   * Set if this is the temporary job that `davit run` creates as a copy of a service. The value is the ID of that
   * service, or the job's own ID if that service is not deployed. Lists of services omit such jobs.
   */
  readonly oneOffSourceId?: ServiceId;
  /** The reason for the last change, shown in updateStatus. */
  readonly changeReason: string;
  /** Unfinished moves of tasks to other nodes, planned by a rebalance. Absent if there are none. */
  readonly moves?: readonly Move[];
  /** If set, the service's ingress routes return a maintenance page instead of routing to its tasks. */
  readonly maintenance?: true;
  /**
   * The virtual IP address, assigned at creation and never changed. Absent for jobs and for services without an address
   * on the nodes' bridges.
   */
  readonly address?: string;
  /** The ports that every node publishes for the service, allocated at deploy time. */
  readonly ports?: readonly PublishedPort[];
  /**
   * The reduced number of replicas while the service is scaled down because it is idle. Absent otherwise. The next
   * change of the service clears it.
   */
  readonly idleReplicas?: number;
  /**
   * Why an autoscaled service cannot get the number of tasks that its load needs. Set once that has lasted ten minutes.
   * A new version clears the field.
   */
  readonly scalingObstacle?: ScalingObstacle;
  /** Set if the stack is a preview (deployed with --expires): the time at which it is removed. */
  readonly expiresAtMs?: WallMs;
  /** Users' requests for the current rollout, such as pause or promote. The next change clears it. */
  readonly rolloutRequest?: RolloutRequest;
};

/**
 * One stored version of a service's spec. Key: `<serviceId>/<version>`. The last VERSION_HISTORY_LIMIT versions are
 * kept.
 */
export type ServiceVersion = {
  readonly id: string;
  readonly serviceId: ServiceId;
  readonly version: number;
  readonly spec: ServiceSpec;
  /** Hash of the normalised spec, without the number of replicas. */
  readonly hash: string;
  /**
   * The registry's digest for the image tag in spec.template. All tasks of this version run that digest. Absent if no
   * registry has confirmed a digest; each node then runs its local image with that tag.
   */
  readonly imageDigest?: string;
  /**
   * Hash of spec.template and of the image digest that was known when the version was created. If two versions have the
   * same template hash, their tasks need no replacement.
   */
  readonly templateHash: string;
  readonly createdAtMs: WallMs;
  /** Set by the control loop when the version has converged and its monitor period has passed without a failure. */
  readonly stable: boolean;
  /** `createdBy` is the user who created the version, and `reason` says why. Absent for versions from earlier releases. */
  readonly createdBy?: string;
  readonly reason?: string;
  /** Who used the socket, if `createdBy` is "socket". */
  readonly person?: string;
  /** The service's version when this one was created. Earlier releases omit it. */
  readonly replacedVersion?: number;
  /** The Git commit that the version's image was built from, or else the one that it was deployed from. */
  readonly source?: VersionSource;
  /** The state or result of the last rollout to this version. Written by the control loop. */
  readonly outcome?: {
    readonly state: RolloutState;
    readonly message: string;
    readonly atMs: WallMs;
    /** For the state `superseded`. */
    readonly supersededBy?: SupersedeCause;
  };
  /** The references of its stored images that were removed for lack of space. A push may have brought them back. */
  readonly droppedImages?: readonly string[];
  /** Set if the version was rebuilt from the tasks on the nodes when the coordinator was restored. */
  readonly isRebuiltFromTasks?: true;
  /** Set if a confined token has written this version, or an earlier one of which this version keeps parts. */
  readonly isFromConfinedToken?: true;
};

/** The kind of change that replaced a version before its rollout had ended. */
export type SupersedeCause = "rollback" | "update" | "update_after_failure";

export const VERSION_HISTORY_LIMIT = 10;

// --- tasks

export { TASK_STATES, type TaskState } from "#contract/base/constants.ts";

export type DesiredState = "running" | "shutdown" | "remove";

export type HostPort = {
  readonly hostIp?: string;
  readonly published: number;
  readonly target: number;
  readonly protocol: PortProtocol;
};

/** Why a task replaces another. An `update` is any rollout, also a restart or a rollback. */
export type StartCause = "update" | "drain" | "rebalance" | "node_lost" | "engine_down";

/** Why a task is stopped. `trial_ended` is for the version that loses when a canary or blue-green update ends. */
export type StopCause = "update" | "rebalance" | "lease_expired" | "trial_ended" | "service_stopped";

/** Ids of generic resources, by resource name. */
export type GenericResourceIds = Readonly<Record<string, readonly string[]>>;

/**
 * One instance of a service: a slot (replica number) placed on one node with one spec version. Written by the control
 * loop only.
 */
export type Task = {
  readonly id: TaskId;
  readonly serviceId: ServiceId;
  /** 1…n for replicated services. 0 for global services, where the node acts as the slot. */
  readonly slot: number;
  /** The number of the job run that the task belongs to. Absent if the service is not a job. */
  readonly run?: number;
  readonly specVersion: number;
  /** The value of `Service.forceUpdateCount` when the task was created. */
  readonly forceUpdateCount: number;
  readonly desired: DesiredState;
  /** The reason for `desired`, such as "replaced: n2 is lost" or "scaled to 2". */
  readonly desiredReason: string;
  /** The reasons as values, for the checks of the simulator. Absent for other reasons. */
  readonly startCause?: StartCause;
  readonly stopCause?: StopCause;
  readonly createdAtMs: WallMs;
  /** For a task of a global service: the only node on which it may run. */
  readonly boundNodeId?: NodeId;
  /** Absent while the task cannot be placed. */
  readonly nodeId?: NodeId;
  readonly assignedAtMs?: WallMs;
  /**
   * Why the task is not running: no node is eligible (most frequent reason first), or the node with its data is down.
   * Absent if nothing blocks it.
   */
  readonly waitReason?: string;
  /**
   * Set if the task is waiting for another task of its slot to stop ("task"), for a dependency to start ("service"),
   * or for the last step of its volume's move or import ("transfer"). Absent if it only waits for a node with capacity.
   */
  readonly waitsFor?: "task" | "service" | "transfer";
  /** The task's address on the node's bridge. It stays the same across attempts and reboots. */
  readonly address?: string;
  readonly hostPorts: readonly HostPort[];
  /**
   * The ids of generic resources that are reserved for this task alone. Set only for resources that its node lists by
   * id.
   */
  readonly generic?: GenericResourceIds;
  /** Full names of the volumes that the task mounts. */
  readonly volumes: readonly string[];
  /** What the task takes over from the replica's previous task on its node. */
  readonly imageVolumes?: ImageVolumes;
  /** Load-balancing weight of the task's endpoint, 0–100. */
  readonly weight: number;
  /**
   * The first phase of a planned stop: when the task was removed from the routes, and the first generation (version
   * number) of the routes without the task.
   */
  readonly deregistration?: { readonly startedAtMs: WallMs; readonly routesGeneration: number };
  /**
   * The first generation (version number) of the node's task list that orders the task to stop. Set only for tasks with
   * a task lease (a time limit for running without contact to the coordinator).
   */
  readonly stopGeneration?: number;
  /** For a task with a lease: the value of DAVIT_FENCING_TOKEN, which is set when the task is placed. */
  readonly fencingToken?: string;
  /** Set once the task has stopped and released its address, which another task may now have. */
  readonly isAddressReleased?: true;
  /**
   * Set if the running container was updated in place to `specVersion`: the previous version, the time, and the number
   * of failed attempts until then.
   */
  readonly resize?: { readonly fromVersion: number; readonly atMs: WallMs; readonly failures: number };
  /** For a task that an update created: the `requiredPorts` of its rollout. */
  readonly requiredPorts?: readonly number[];
  /** The TCP ports on which the service's earlier tasks listened. Empty for a worker, and absent if that is unknown. */
  readonly expectedPorts?: readonly number[];
  readonly routeCheck?: RouteCheck;
  readonly frontQuestion?: FrontQuestion;
  /** For a migration: how often it is restarted. After that it is not replaced, and waits for the next deployment. */
  readonly maxRestarts?: number;
  /** Set if its first run may be all that the program has to do. Read it with `mayFinish`. */
  readonly mayFinish?: true;
  /** An earlier task of the service was restarted after it had ended by itself with exit code 0. */
  readonly followsCleanExit?: true;
  /** This many of its first attempts do not count if they fail, because a service that it calls was being updated. */
  readonly excusedAttempts?: number;
  /** The task that this one replaces, if any. */
  readonly replaces?: TaskId;
  /** The node creates the container but does not start it yet, because the replaced task must stop first. */
  readonly isPrepareOnly?: true;
  /**
   * While `isPrepareOnly` is set: tasks on the same node that are being stopped. The agent starts this task as soon as
   * they have ended.
   */
  readonly startsAfter?: readonly TaskId[];
  /** Set if the task is stopping and no other task can serve requests. It stays in the routes until it has stopped. */
  readonly isLastServing?: true;
  /** Set if the task is stopping, and requests and connections wait until its replacement is ready. */
  readonly beginsGap?: true;
  /** When `desired` changed from "running" to another state. */
  readonly endedAtMs?: WallMs;
};

/**
 * In an update, a new task must answer a request of its route if an old one does. While it `isExcused`, it only waits:
 * an old task still serves, or a service that it may call is starting. While it `isServing`, it gets requests although
 * it has not answered so. It has `failed` if a route in front of its service has stopped working.
 */
export type RouteCheck =
  | { readonly role: "old" }
  | { readonly role: "failed"; readonly reason: string }
  | { readonly role: "new"; readonly oldTaskId: TaskId; readonly isExcused?: true; readonly isServing?: true };

/** The routes that a task is asked for, because a service behind it is updated. A new `id` needs new answers. */
export type FrontQuestion = { readonly id: string; readonly addresses: readonly string[] };

/** `status` is 0 if there was no answer. `isLasting`: it has been 500 for as long as an update allows. */
export type FrontAnswer = { readonly address: string; readonly status: number; readonly isLasting?: true };

export const TASK_HISTORY_LIMIT = 5;

/** Whether clients can reach a task's watched ports. A port that the task may be about to open is in neither list. */
export type PortReport = {
  readonly open: readonly number[];
  readonly closed: readonly { readonly port: number; readonly reason: string }[];
};

/** `changedPath` is one file or folder in the container. It is absent if the data is unchanged. */
export type DataCheck = { readonly changedPath?: string };

/** The status of a task as reported by the node's agent. Written by sessions only. Key: the task's id. */
export type TaskStatus = {
  readonly id: TaskId;
  readonly state: TaskState;
  readonly stateAtMs: WallMs;
  readonly attempt: number;
  /**
   * The number of attempts that were interrupted by the host or the container engine. They do not count as failures.
   * Absent means 0.
   */
  readonly interrupted?: number;
  /** A message that a user can act on. Empty if there is no problem. */
  readonly reason: string;
  /** Why the last attempt ended. Read it with `failureCauseOf`. */
  readonly failureCause?: TaskFailureCause;
  readonly exitCode?: number;
  /** Absent if there is no health check, or before its first result. */
  readonly healthy?: boolean;
  /** Absent before the first result, and from older agents. */
  readonly ports?: PortReport;
  /** Set once the task listens on an exposed port, if its assignment asks for that. */
  readonly isListening?: true;
  /** The TCP ports on which clients could reach the task when it was last ready. */
  readonly listeningPorts?: readonly number[];
  /** The HTTP status of the last request for its `routeCheck`, or 0 if there was no answer. */
  readonly routeAnswer?: number;
  /** The last answers to the `frontQuestion` with this ID. */
  readonly frontReply?: { readonly id: string; readonly answers: readonly FrontAnswer[] };
  /** Set once the health check of its image has passed. */
  readonly hasImageCheck?: true;
  /** Set while the stopping task ignores its stop signal, and is not about to be killed. */
  readonly ignoresStopSignal?: true;
  /** How many connections were still in use when its time for them had ended. */
  readonly cutConnections?: number;
  /** Set if the task became ready as a worker, without waiting for the ports that its image exposes. */
  readonly hasSkippedPortWait?: true;
  /** Set from when the task is ready until its agent has seen its process alive after the monitor time. */
  readonly isMonitored?: true;
  /** Set while the attempt waits for its data. */
  readonly dataObstacle?: DataObstacle;
  /** What the task's ended attempts have done to its data. Absent if that is not known. */
  readonly dataCheck?: DataCheck;
  /** When this attempt's container started, by the agent's wall clock. */
  readonly startedAtMs?: WallMs;
  readonly containerId?: string;
  /** Set if this attempt has a new container in place of the task's own: the name of that one, which is kept. */
  readonly keptContainer?: string;
  /** An earlier attempt has ended by itself with exit code 0. Read it with `wasRestartedAfterCleanExit`. */
  readonly hasExitedCleanly?: true;
  /** The task has ended as its assignment's `mayFinish` describes, and is not restarted. */
  readonly isDone?: true;
  /** Set with `startedAtMs` if the container has its replica's lasting host name. */
  readonly hostname?: string;
  /** Set once a container has run with such volumes. */
  readonly imageVolumes?: ImageVolumes;
  readonly imageDigest?: string;
  /** The spec version whose resource limits this attempt's container has. */
  readonly limitsOf?: number;
  /** The spec version whose limits the engine refused to apply to the running container. `reason` has the error. */
  readonly unresizedTo?: number;
  /** True if the agent makes no further attempt, because the restart policy is exhausted or forbids restarts. */
  readonly exhausted: boolean;
  /**
   * `lastOutput` holds the last lines of output, and `probeAnswer` holds the last health check response. Both are set
   * after failures, and the first also if the task was stopped before it was ready.
   */
  readonly lastOutput?: string;
  readonly probeAnswer?: string;
  /**
   * A failure of a running task that was detected while the engine was not responding: the process has exited, or its
   * network health check fails.
   */
  readonly outage?: "exited" | "unhealthy";
  /**
   * The times of the last few crashes by the coordinator's clock, with the reason and output of the last failure. The
   * coordinator sets this field, and agents omit it.
   */
  readonly failureHistory?: {
    readonly atMs: readonly WallMs[];
    readonly cause?: TaskFailureCause;
    readonly reason: string;
    readonly lastOutput?: string;
    /** The full name of a service of `depends_on` that was down at the last failure. */
    readonly downDependency?: string;
  };
};

// --- nodes

export type Availability = "active" | "pause" | "drain";

export type SshAddress = { readonly host: string; readonly port: number };

/** The settings of an edge node: a node behind NAT, which connects to the cluster's gateways. */
export type EdgeSettings = {
  /** The nodes of one site reach each other directly. */
  readonly site: string;
  /** The WireGuard public key from the join. Gateways need it before the node can have a session. */
  readonly meshKey: string;
  /** Default: EDGE_LEASE_MS. */
  readonly leaseMs?: number;
  /** A longer lease that the node had before. It is set until that lease has certainly run out. */
  readonly formerLeaseMs?: number;
  /** The limit for images, files and upgrades that are sent to the node. Absent if there is none. */
  readonly bitsPerSecond?: number;
  /** Set from `davit upgrade` until the agent has the coordinator's version. With `error`, it is not tried again. */
  readonly upgrade?: { readonly error?: string };
};

/** A host that has joined the cluster. This is desired state, written by API commands. */
export type Node = {
  readonly id: NodeId;
  readonly index: number;
  /** Unique. Defaults to the host name at the time of the join, unless that is in use. */
  readonly name: string;
  readonly address: SshAddress;
  /** Recorded when the node joins, and checked strictly afterwards. An OpenSSH public key line: "type base64". */
  readonly hostKey: string;
  /** Public JWK of the Ed25519 key that signs the agent's responses. The key is generated on the node. */
  readonly agentKey: string;
  /** SSH jump hosts, from the user's ProxyJump. davit uses the cluster's key on each. */
  readonly jump: readonly JumpHost[];
  readonly labels: Labels;
  /** Set if a user has promoted the node. The role only decides which `node.role` constraints the node meets. */
  readonly isManager?: true;
  /**
   * Set on at most one node, and only while no node is promoted to manager. That node meets the `node.role` constraints
   * for both manager and worker. While the value is `provisional`, the field moves to whichever node runs the
   * coordinator. The value becomes `fixed` once a service asks for a manager.
   */
  readonly defaultManager?: "provisional" | "fixed";
  readonly availability: Availability;
  /**
   * The drain deadline. Tasks still on the node at that time are stopped, even without a replacement. Absent if there
   * is no deadline.
   */
  readonly drainUntilMs?: WallMs;
  /** The node's /24 of the cluster's pool. */
  readonly subnet: string;
  /**
   * The address to which other nodes send mesh traffic if this node is behind NAT. Default: the node's `address`
   * with the cluster's mesh port.
   */
  readonly meshEndpoint?: MeshEndpoint;
  /** Set on a gateway: the public address at which edge nodes reach it. An edge node is never a gateway. */
  readonly gateway?: MeshEndpoint;
  /**
   * Rises with each change of `gateway`, and edge nodes report it back. An edge node may have dropped an address that is
   * set again later, so its earlier report of that address must not count.
   */
  readonly gatewaySerial?: number;
  /**
   * Set on an edge node. Its `address` is then valid only inside its site, and the coordinator reaches it at its mesh
   * address, through a gateway.
   */
  readonly edge?: EdgeSettings;
  /** The resources that are reserved for the host and not given to tasks. */
  readonly reserved: ResourceAmounts;
  /**
   * Generic resources such as GPUs that the user declared, as a count or a list of ids. They override the resources
   * that the agent detects.
   */
  readonly generic?: Readonly<Record<string, number | readonly string[]>>;
  readonly joinedAtMs: WallMs;
  /**
   * Set by `confirm-dead` or by the node's removal. The node's tasks are replaced immediately, and the node gets no new
   * tasks until a user activates it.
   */
  readonly confirmedDeadAtMs?: WallMs;
};

/** A listening socket on a node. */
export type Listener = {
  readonly protocol: PortProtocol;
  readonly port: number;
  /** An IPv4 address. Absent if the socket listens on all addresses. */
  readonly address?: string;
  /** For example "nginx (pid 812)". Absent if the process is unknown. */
  readonly process?: string;
};

/** A listener that its node has just confirmed. `container` is set if Docker listens for a container. */
export type CurrentListener = Listener & { readonly container?: string };

export type NodeStatus = {
  readonly id: NodeId;
  readonly bootId: string;
  readonly agentVersion: string;
  /** The PROTOCOL_VERSION of the agent's build (default: 1). */
  readonly protocol?: number;
  readonly functionRuntime?: string;
  readonly engineVersion: string;
  readonly engineLabels: Labels;
  readonly platform: { readonly os: string; readonly arch: string };
  readonly kernel: string;
  readonly resources: ResourceAmounts;
  /** When the node was last seen. Set only while the node is lost. */
  readonly lastSeenAtMs?: WallMs;
  /**
   * The last times the node was lost (at most 5), newest last. After two losses in ten minutes, the scheduler ranks it
   * lower for ten minutes.
   */
  readonly lostAtMs: readonly WallMs[];
  /** All listening sockets outside davit, including those on loopback. A published port must not conflict with them. */
  readonly listeners?: readonly Listener[];
  /** Where the host has mounted network file systems. */
  readonly networkMounts?: readonly string[];
  /** Set if an interface of the host has an address that the internet may reach. The previous release omits it. */
  readonly hasPublicAddress?: true;
  /** The node's WireGuard public key in base64. The private key never leaves the node. */
  readonly meshKey?: string;
  /** Of an edge node: the gateways of its routes with which it has completed a WireGuard handshake. */
  readonly reachedGateways?: readonly {
    readonly nodeId: NodeId;
    readonly endpoint: Required<MeshEndpoint> & { readonly serial?: number };
  }[];
  /** The error that prevents the node from applying its routes. Absent if there is none. */
  readonly networkError?: string;
  readonly ingressFault?: IngressFault;
  readonly growth?: NodeGrowth;
  /** The stacks whose tasks are frozen here, because they are idle. Sorted, and absent if there are none. */
  readonly sleepingStacks?: readonly string[];
  /** Why the node has no swap and cannot get davit's. Its sleeping stacks then stay in memory. */
  readonly swapProblem?: string;
  /**
   * The state of the watchdog, which stops tasks whose lease has expired. `problem` says why the watchdog does not
   * work. `isTesting` is set while the agent's first test of it runs. Absent if the agent is too old for a watchdog.
   */
  readonly watchdog?: { readonly problem?: string; readonly isTesting?: true };
  /** The node's active problems. Absent if there are none, or if the agent is too old to report them. */
  readonly conditions?: NodeConditions;
  /**
   * The last time that the node recovered from a condition reported by its agent. Task failures before that time no
   * longer count against the node.
   */
  readonly recoveredAtMs?: WallMs;
  /**
   * The agent's mesh check, from which the coordinator derives the `mesh` condition. A peer may be unreachable simply
   * because it is down. Older agents do not report this.
   */
  readonly meshCheck?: {
    readonly hasSetupFailed: boolean;
    /** Why the setup has failed. */
    readonly reason?: string;
    readonly unreachablePeers: readonly NodeId[];
  };
};

// --- volumes, networks

export type Volume = VolumeSpec & {
  /** The files that deployments have sent after those of `folder`, oldest first. */
  readonly edits?: readonly VolumeEdit[];
  /** When the files of `folder` were last replaced, which no rollback undoes. */
  readonly editedAtMs?: WallMs;
  /**
   * Set for a per-replica volume. `templateName` is the name of the declared volume, and `slot` is the replica's slot.
   * The control loop creates the volume together with the replica's first task.
   */
  readonly replica?: { readonly templateName: string; readonly slot: number };
  /**
   * The stack whose Compose file set the volume's `backup` and `copy` options (`copy` keeps a second copy on another
   * node). Set only if that stack does not own the volume.
   */
  readonly configuredByStack?: string;
  /**
   * Set if this volume preserves the old data that an import or a restore replaced. The value is the name of the
   * volume that the data came from.
   */
  readonly originalName?: string;
  /** Set if this volume preserves a second copy, because the volume `originalName` had lost most of its data. */
  readonly isKeptAfterDataLoss?: true;
  /** Set if the volume belongs to a preview (a stack deployed with --expires): the time at which it is deleted. */
  readonly expiresAtMs?: WallMs;
  /** Set if a preview's volume has data in a Docker volume from before the preview. Its removal keeps the volume. */
  readonly predatesPreview?: true;
  /**
   * Set if no stack owns the volume yet. Either a node or a task reported it after the coordinator was restored from an older
   * state, or the volume was restored from a backup before its stack was deployed. The first stack that declares it
   * becomes its owner.
   */
  readonly isUnclaimed?: true;
  /** Set if a restored coordinator made this record from a running task, which does not show the volume's `folder`. */
  readonly isReconstructed?: true;
  /** Set if the stack that created the volume now declares it as external. Removing the stack then keeps the volume. */
  readonly isDeclaredExternal?: true;
  /**
   * Set if agents refuse a Docker volume of this name with another driver or other options. The oldest volumes and
   * earlier lack this field, because their tasks may depend on such a Docker volume.
   */
  readonly checksDriver?: true;
  /** Set if a confined token has written the `before` and `after` commands of `backup`. */
  readonly hasCommandsFromConfinedToken?: true;
  readonly id: VolumeId;
  readonly index: number;
  readonly createdAtMs: WallMs;
};

export type Network = NetworkSpec & {
  readonly id: NetworkId;
  readonly index: number;
  readonly createdAtMs: WallMs;
  /** Set if the network is `external` only because other stacks still used it when its own stack stopped using it. */
  readonly isKeptForOthers?: true;
};

// --- users, registries, issuer

export type Role = "admin" | "deployer" | "viewer";

export type UserToken = {
  readonly id: TokenId;
  readonly index: number;
  readonly name: string;
  readonly role: Role;
  /** Restricts a deployer to one stack. For a confined token, it may be a pattern such as `shop-pr-*`. */
  readonly stack?: string;
  /**
   * Set for a confined token: one that sees and changes only the stacks that match `stack`, and has no access to the
   * hosts. Anything else needs a grant, which is an admin's permission for a stack (`StackGrants`).
   */
  readonly confined?: true;
  readonly createdAtMs: WallMs;
  readonly expiresAtMs: WallMs;
  readonly revokedAtMs?: WallMs;
  /** The unused invitation link to the dashboard. */
  readonly invitation?: Invitation;
  /** The digests of the token's dashboard sessions, oldest first. */
  readonly sessionDigests?: readonly string[];
};

/** One of the cluster's signing keys. The private key is stored encrypted. The record's ID is the JWK's `kid`. */
export type IssuerKey = {
  readonly id: string;
  readonly publicJwk: string;
  readonly encryptedPrivateJwk: string;
  readonly createdAtMs: WallMs;
  /** After this time the key signs no new tokens. It still verifies existing tokens until they have all expired. */
  readonly retiredAtMs?: WallMs;
};

/** The cluster's SSH key pair, used after the join. There is one record, with the ID "cluster". */
export type ClusterKey = { readonly id: string; readonly publicKey: string; readonly encryptedPrivateKey: string };

/** Maps the name of each record kind, as used in changes and in the store, to its type. */
export type RecordKinds = ListRecords & {
  readonly cluster: Cluster;
  readonly service: Service;
  readonly serviceVersion: ServiceVersion;
  readonly rollout: Rollout;
  readonly deployment: Deployment;
  readonly task: Task;
  readonly taskStatus: TaskStatus;
  readonly node: Node;
  readonly nodeStatus: NodeStatus;
  readonly volume: Volume;
  readonly volumePin: VolumePin;
  readonly removedNode: RemovedNode;
  readonly volumeDeletion: VolumeDeletion;
  readonly volumeTransfer: VolumeTransfer;
  readonly volumeBackup: VolumeBackup;
  readonly volumeReplica: VolumeReplica;
  readonly image: StoredImage;
  readonly network: Network;
  readonly quarantinedAddress: QuarantinedAddress;
  /**
   * The contents of a config. Key: their SHA-256, so a record never changes. Written by deploys, deleted by the control
   * loop.
   */
  readonly configFile: ConfigFile;
  readonly secret: Secret;
  /** Written together with its secret, deleted by the control loop. */
  readonly secretValue: SecretValue;
  readonly job: JobState;
  readonly run: JobRun;
  readonly userToken: UserToken;
  readonly registryLogin: RegistryLogin;
  readonly issuerKey: IssuerKey;
  readonly certificate: Certificate;
  readonly acmeAccount: AcmeAccount;
  readonly authority: CertificateAuthority;
  readonly clusterKey: ClusterKey;
};
export type RecordKind = keyof RecordKinds;

/** One write to the store. A commit is a list of changes, applied atomically and in order. */
export type Change = {
  readonly [Kind in RecordKind]:
    | { readonly op: "put"; readonly kind: Kind; readonly record: RecordKinds[Kind] }
    | { readonly op: "delete"; readonly kind: Kind; readonly id: string };
}[RecordKind];

/** An event, stored in the same transaction as the change that it describes. The event history has a size limit. */
export type EventDraft = {
  /** A dotted name, such as "task.failed", "service.updated" or "node.lost". */
  readonly type: string;
  /** The object that the event is about. */
  readonly subject: { readonly kind: string; readonly id: string; readonly name: string };
  /** The stack of that object. The commit queue sets it. */
  readonly stack?: string;
  readonly message: string;
  readonly data?: Readonly<Record<string, string | number | boolean>>;
};
export type DavitEvent = EventDraft & { readonly revision: number; readonly seq: number; readonly atMs: WallMs };

export type AuditDraft = {
  /** "socket" for requests on the owner's Unix socket, otherwise the token's name. */
  readonly actor: string;
  readonly action: string;
  readonly subject: string;
  readonly outcome: "ok" | "refused";
  readonly message: string;
  /** For an added node: the user that davit logged in as. */
  readonly sshUser?: string;
  /**
   * For refused requests: `count` is the number of requests that this entry combines, and `firstAtMs` is the time of
   * the first request. The entry's own time is the time of the last request.
   */
  readonly count?: number;
  readonly firstAtMs?: WallMs;
};
export type AuditEntry = AuditDraft & { readonly revision: number; readonly seq: number; readonly atMs: WallMs };

/**
 * The reason why an autoscaled service does not have the number of tasks that its load needs. The `cause` is the
 * configured maximum, full nodes ("room"), or missing measurements ("figures").
 */
export type ScalingObstacle = { readonly cause: "maximum" | "room" | "figures"; readonly reason: string };

export type DashboardSettings = { readonly host: string; readonly tls: Exclude<IngressSpec["tls"], "off"> };

/** A login link. Only the SHA-256 `digest` of its secret is stored, so nobody can log in with a database copy. */
export type Invitation = { readonly digest: string; readonly expiresAtMs: WallMs };

/**
 * The former address of a task or service, or the subnet of a removed node. It is not reused while any node in the
 * cluster may still have routes that contain it. Written by the code that releases the address, and deleted by the
 * control loop. Key: the address or subnet.
 */
type QuarantinedAddress = {
  readonly id: string;
  /**
   * The generation (version number) of the first routes without this address. Absent until the control loop sets it.
   */
  readonly generation?: number;
};

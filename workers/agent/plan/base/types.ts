// Defines the input and output types of the agent's planner. An attempt is one run of a task's container. Inspection
// results are cached.

import type { TaskFailureCause } from "#contract/base/constants.ts";
import type { TaskId } from "#core/base/ids.ts";
import type { NodeAssignment, RouteRequest, TaskAssignment, VolumeAssignment } from "#core/model/assignments.ts";
import type { Endpoint, Readiness, ServiceRoutes } from "#core/model/network/routes.ts";
import type { TaskStatus, DataCheck } from "#core/model/records.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import type { HealthSpec, Hook, ResourceSpec } from "#core/model/services/service-spec.ts";
import type { DataObstacle } from "#core/model/volumes/known-folder.ts";
import type {
  ContainerRequest,
  DownloadProgress,
  EngineContainer,
  SentSignal,
  VolumeDriver,
} from "#ports/container-engine.ts";
import type { NetworkState } from "#ports/node-network.ts";
import type { BridgeMismatch } from "../../engine/bridge-options.ts";
import type { Watchdog } from "../../fence/task-fence.ts";
import type { ListeningSocket } from "../../host/listening.ts";
import type { WorkCounters } from "../../host/process-tree.ts";

/** The name of the Docker network that every task joins, and of its bridge interface. */
export const BRIDGE = "davit0";

/**
 * A task's run record: the status that the agent reports, and the counters for the restart policy. It is stored on disk
 * and survives agent restarts.
 */
export type TaskRun = {
  readonly status: TaskStatus;
  /**
   * The ID of the host boot in which this attempt started. If it differs from the current boot, a reboot has ended the
   * attempt.
   */
  readonly bootId: string;
  /** The wall clock time at which this attempt started. */
  readonly attemptAtMs: number;
  /** The number of consecutive attempts that ended quickly. The backoff doubles with each. */
  readonly quickExits: number;
  /** The times of the retries that count against the restart policy. At most MAX_RETRY_TIMESTAMPS are kept. */
  readonly retriedAtMs: readonly number[];
  /** When the next attempt is due. Set only on an ended attempt that will be retried. */
  readonly retryAtMs?: number;
  /** When the agent last found the `dataObstacle` of the status. */
  readonly dataLookAtMs?: number;
  /** The status's reason is the progress of the image's download. */
  readonly showsDownload?: true;
  /** The post_start hooks have completed. */
  readonly postStarted?: true;
  /**
   * The container's current limits and memory reservation, as a `limitsKey`. If absent, the container's label applies.
   * The value is "?" while an update is waiting for Docker's response.
   */
  readonly limits?: string;
  /** The limits that Docker refused to apply to the running container, as a `limitsKey`. */
  readonly refusedLimits?: string;
  /** The wall clock time at which the task started to drain its connections for a shutdown. */
  readonly drainSinceMs?: number;
  /** If set, the container is being stopped for this reason, and the attempt then counts as failed. */
  readonly failureReason?: string;
  /** Set with `failureReason` if the attempt was about to use up this resource of the host. */
  readonly shortage?: Shortage;
  /**
   * The container is being stopped because the task's lease has expired. That is not a failure, and the task restarts
   * when the lease is renewed.
   */
  readonly isLeaseExpired?: true;
  /** When the agent first saw the container paused. Absent while it is not paused. */
  readonly pausedAtMs?: number;
  /** The health check has passed in this attempt. */
  readonly hasPassedCheck?: true;
  /** The health check has passed in an earlier attempt. */
  readonly hasPassedCheckBefore?: true;
  readonly startWatch?: StartWatch;
  /** What the task lacked when it was accepted as ready. It is its status's reason for a while. */
  readonly startWarning?: { readonly text: string; readonly untilMs: number };
  readonly monitoredUntilMs?: number;
  /** The task has listened on its `requiredPorts`. Later attempts need not. */
  readonly hasOpenedRequiredPorts?: true;
  /** The attempts that use the container of an earlier one, oldest first. Read it with `currentRestart`. */
  readonly restarts?: readonly Restart[];
  /** Set if this attempt tries a new container: the old one's number, and its `limits`. */
  readonly replaced?: { readonly container: number; readonly limits?: string };
  /** The numbers of the replaced containers that stay, because their files may be needed. */
  readonly kept?: readonly number[];
  /** Set if the attempt has failed at its start. It says whether the next one tries a new container. */
  readonly failedStart?: "keeps" | "triesNew" | "triesNewAtOnce";
  /** An attempt has ended in another way than by failing at its start. */
  readonly hasWorked?: true;
  /** A new container has ended with exit code 0 soon after its start. */
  readonly endsQuickly?: true;
  /** A service of `depends_on` was not ready when this attempt started. */
  readonly lackedDependency?: true;
  /** For a sidecar: when the main container had started. If that starts again, it has another network. */
  readonly mainStartedAtMs?: number;
};

export type Shortage = "disk" | "memory";

/** The disk is low. These containers have many files of their own. */
export type DiskShortage = { readonly largeContainerIds: readonly string[] };

/** An attempt that starts an existing container. A container's number is that of the attempt that created it. */
export type Restart = {
  readonly attempt: number;
  readonly container: number;
  /** The container's log belongs to this attempt from then on. */
  readonly sinceMs: number;
  /** The container's last start before this attempt. Absent once the agent has seen it run. */
  readonly earlierStartMs?: number;
};

/** What a program whose check has not passed yet had done by `atMs`. The minutes are those in a row until then. */
export type StartWatch = {
  readonly atMs: number;
  readonly work: WorkCounters;
  readonly idleMinutes: number;
  readonly minutesWithoutDiskWork: number;
};

/** The details of an exited container that the planner needs to report the reason. */
export type ExitInfo = { readonly lastOutput: string; readonly dataCheck?: DataCheck };

export type ObservedContainer = EngineContainer & {
  /** Set once the exit details have been collected. */
  readonly exitInfo?: ExitInfo;
  /**
   * Docker has sent a `die` event, but may not have released the ports yet. The inspection that follows clears this
   * flag.
   */
  readonly hasDied?: true;
  /** The container exited while Docker or the agent was down, so the exit was not observed. */
  readonly isExitUnobserved?: boolean;
  /** The last signal that was sent to the container through Docker. */
  readonly signal?: SentSignal;
};

/** Returns whether the container has a process or is restarting. */
export function isUp({ state }: ObservedContainer): boolean {
  return state === "running" || state === "paused" || state === "restarting";
}

/** Returns the number of the attempt that created the container, from its label. */
export function attemptOf(container: ObservedContainer): number {
  return Number(container.labels["davit.attempt"] ?? 0);
}

export type ImageInspection =
  | { readonly kind: "missing" }
  | {
      readonly kind: "present";
      readonly digest?: string;
      readonly hasHealthCheck: boolean;
      /** The paths that the image declares with VOLUME. */
      readonly volumes?: readonly string[];
      readonly pulledAtMs?: number;
    }
  | (FailedInspection & { readonly cause?: TaskFailureCause });
/** `isUnanswered`: Docker did not answer, which is no fault of the task. */
export type FailedInspection = {
  readonly kind: "failed";
  readonly reason: string;
  readonly atMs: number;
  readonly isUnanswered?: boolean;
};
/**
 * The result of inspecting a volume. Volumes are inspected again for each attempt, because Docker would silently
 * replace a deleted volume with an empty one.
 */
export type VolumeInspection =
  | { readonly kind: "missing"; readonly atMs: number }
  | ({ readonly kind: "present"; readonly atMs: number } & VolumeDriver)
  | FailedInspection;
export type BridgeInspection =
  | { readonly kind: "missing" }
  | {
      readonly kind: "present";
      readonly subnet: string;
      readonly containerCount: number;
      /** The option mismatch that blocks traffic between nodes, if any. */
      readonly mismatch?: BridgeMismatch;
      readonly atMs: number;
    }
  | FailedInspection;

/** A config that could not be fetched. Stored configs are listed in `PlanInput.storedConfigs`. */
export type ConfigFetchFailure = { readonly kind: "failed"; readonly reason: string; readonly atMs: number };

/** The current health of a container according to its probes. `output` is the output of the last failed probe. */
export type HealthResult = { readonly healthy: boolean; readonly output: string };

/** `isUsed`: only the connections that are in use were counted. */
export type ConnectionCount = { readonly open: number; readonly atMs: number; readonly isUsed?: true };

export type AssignedTasks = ReadonlyMap<TaskId, TaskAssignment>;

/**
 * Describes the process that listens on a host port ("8080/tcp"), on `hostIp` or, without it, on any address. Returns
 * undefined if the port is free.
 */
export type DescribePortOwner = (port: string, hostIp?: string) => string | undefined;

/** The last reboot that has interrupted this node's tasks. */
export type Reboot = {
  /** The time since the agent's first start after it. */
  readonly ageMs: number;
  /** The services that were lost when a coordinator first spoke to this node again. Undefined until then. */
  readonly lostServices: ReadonlySet<string> | undefined;
};

/** Why a task does not start, and when to look again. */
export type TimedWait = { readonly reason: string; readonly wakeAtMs: number };

/** How many stacks with `x-davit.idle` may start and stop at once, and those that connections wait for, oldest first. */
export type StackLimits = { readonly starts: number; readonly stops: number; readonly requested: readonly string[] };

export type PlanInput = {
  readonly clusterId: string;
  readonly nodeId: string;
  /** Undefined until the first assignments have arrived. Until then, nothing is planned. */
  readonly node: NodeAssignment | undefined;
  readonly tasks: AssignedTasks;
  readonly runs: ReadonlyMap<TaskId, TaskRun>;
  /**
   * Returns the task's status from the coordinator's last full snapshot. It is the fallback for a missing run record.
   */
  readonly knownStatusOf: (taskId: TaskId) => TaskStatus | undefined;
  /** Only the containers of this cluster. */
  readonly containers: readonly ObservedContainer[];
  /** The images that must go for lack of space. Ended tasks give up their containers of these. */
  readonly evictedImageIds?: ReadonlySet<string>;
  readonly diskShortage?: DiskShortage | undefined;
  readonly images: ReadonlyMap<string, ImageInspection>;
  /** The progress of slow downloads, by image. */
  readonly downloads: ReadonlyMap<string, DownloadProgress>;
  readonly volumes: ReadonlyMap<string, VolumeInspection>;
  readonly bridge: BridgeInspection | undefined;
  /** A container starts only after the node's network has been configured for its task. */
  readonly network: NetworkState;
  readonly storedConfigs: ReadonlySet<string>;
  /** The configs that could not be fetched. */
  readonly failedConfigs: ReadonlyMap<string, ConfigFetchFailure>;
  /** A coordinator is connected. */
  readonly isConnected: boolean;
  /** Open connections can be counted, so that tasks can be drained. */
  readonly canCountConnections: boolean;
  /** The last connection count of each draining task. */
  readonly connections: ReadonlyMap<TaskId, ConnectionCount>;
  /** The current health of each probed container, by container ID. */
  readonly healthResults: ReadonlyMap<string, HealthResult>;
  /** For how long no container's pause has disturbed the health checks. */
  readonly undisturbedMs: number;
  readonly isProcessAlive: (pid: number) => boolean;
  /** If absent, a container with data is never taken for hung. */
  readonly readWork?: ((pid: number) => WorkCounters | undefined) | undefined;
  readonly portScanOf: (target: Omit<PortTarget, "isAwaited">) => PortScan | undefined;
  readonly routeAnswerOf: (target: RouteTarget) => RouteAnswer | undefined;
  /** Whether the process still listens, and has no handler for the signal. */
  readonly ignoresSignal: (pid: number, signal: number) => boolean;
  /**
   * Returns the milliseconds left on a task's lease. `leaseMs` is the full length of that lease. If the result is 0 or
   * less, the task must not run.
   */
  readonly leaseLeftMs: (leaseMs: number) => number;
  /** The watchdog kills containers whose lease has expired. The planner asks it only about tasks with a lease. */
  readonly watchdog: Pick<Watchdog, "problem" | "hasKilled">;
  /** The IDs of the containers that are being stopped. */
  readonly stoppingContainerIds: ReadonlySet<string>;
  /** The resource keys of the operations that are in progress. */
  readonly busyResourceKeys: ReadonlySet<string>;
  readonly describePortOwner: DescribePortOwner;
  /** Returns the stored routes of the service with this full name. */
  readonly routesOf: (service: string) => ServiceRoutes | undefined;
  /** Judges a task of another node. */
  readonly readinessOf: (endpoint: Endpoint) => Readiness;
  readonly reboot: Reboot | undefined;
  /** If absent, no stack waits for its turn. */
  readonly stackLimits?: (() => StackLimits) | undefined;
  /** `planAgent` adds this for its tasks. */
  readonly turns?: {
    take(task: TaskAssignment): TimedWait | undefined;
    ageMsOf(task: TaskAssignment): number | undefined;
  };
  readonly bootId: string;
  /** Returns why a task waits for the confirmation that its data is current, or undefined if it does not. */
  readonly dataWaitReason: (task: TaskAssignment) => string | undefined;
  readonly nowMs: number;
};

/** What decides whether a running container is ready. */
export type ReadinessInput = Pick<
  PlanInput,
  "healthResults" | "undisturbedMs" | "isProcessAlive" | "portScanOf" | "nowMs"
>;

/**
 * An action for the agent to execute. At most one operation per `resourceKey`
 * runs at a time. Each `pool` has its own concurrency limit; the pool `change` is for quick changes.
 */
export type Operation = { readonly resourceKey: string; readonly taskId?: TaskId } & (
  | { readonly kind: "inspectBridge"; readonly pool: "inspect" }
  | { readonly kind: "createBridge"; readonly pool: "change"; readonly subnet: string }
  | { readonly kind: "removeBridge"; readonly pool: "change"; readonly subnet: string }
  | { readonly kind: "inspectImage"; readonly pool: "inspect"; readonly image: string }
  | {
      readonly kind: "pull";
      readonly pool: "pull";
      readonly image: string;
      /** Set if davit has looked up the digest for the tag. A user may write any digest beside a tag. */
      readonly isDigestOfTag?: true;
      /** The pull is not for a task's first attempt. */
      readonly isRetry?: true;
    }
  | { readonly kind: "inspectVolume"; readonly pool: "inspect"; readonly volume: string }
  | { readonly kind: "createVolume"; readonly pool: "change"; readonly volume: VolumeAssignment }
  | {
      readonly kind: "fetchConfig";
      readonly pool: "change" | "pull";
      /** The ID of a config or of a secret's value, or the reference of a stored folder. */
      readonly config: string;
      readonly name: string;
      readonly isSecret?: true;
    }
  | { readonly kind: "create"; readonly pool: "start"; readonly taskId: TaskId; readonly request: ContainerRequest }
  | {
      readonly kind: "start";
      readonly pool: "start";
      readonly taskId: TaskId;
      readonly containerId: string;
      /** True if an earlier start request had an unknown result. */
      readonly isRetry: boolean;
      /** Set if the container has run before: when it last started, and its mounts, whose files are checked again. */
      readonly again?: { readonly earlierStartMs: number; readonly mounts: readonly Mount[] };
    }
  | {
      readonly kind: "postStart";
      readonly pool: "hook";
      readonly taskId: TaskId;
      readonly containerId: string;
      readonly attempt: number;
      readonly hooks: readonly Hook[];
    }
  | {
      readonly kind: "resize";
      readonly pool: "change";
      readonly taskId: TaskId;
      readonly containerId: string;
      readonly version: number;
      readonly resources: ResourceSpec;
      /**
       * The previous limits (as a `limitsKey`) and their spec version. They are restored in the run record if Docker
       * refuses the change.
       */
      readonly previousLimits: string;
      readonly previousVersion?: number;
      /** The swap limit from the runtime options. It must be updated together with the memory limit. */
      readonly memorySwapBytes?: number;
    }
  | {
      readonly kind: "countConnections";
      readonly pool: "inspect";
      readonly taskId: TaskId;
      readonly address: string;
      /** If set, only the connections of this process's network that are in use count. */
      readonly usedInPid?: number;
    }
  | {
      readonly kind: "readExitInfo";
      readonly pool: "inspect";
      readonly taskId: TaskId;
      readonly containerId: string;
      /** The output from before this time is that of earlier attempts. */
      readonly sinceMs?: number;
    }
  | {
      readonly kind: "stop";
      readonly pool: "stop";
      readonly containerId: string;
      readonly graceMs?: number;
      readonly reason: string;
      /** The pre_stop hooks. They run first, within the grace period. */
      readonly hooks: readonly Hook[];
    }
  | { readonly kind: "remove"; readonly pool: "change"; readonly containerId: string; readonly reason: string }
);
export type Pool = Operation["pool"];

export type DataWait = { readonly obstacle: DataObstacle; readonly reason: string };

/** The result of an operation. */
export type Outcome =
  | {
      readonly ok: true;
      readonly containerId?: string;
      /** Set if the container was not created or started, for this reason. */
      readonly dataWait?: DataWait;
      readonly connections?: number;
      readonly image?: ImageInspection;
      readonly volume?: VolumeInspection;
      readonly bridge?: BridgeInspection;
    }
  | { readonly ok: false; readonly errorKind: string; readonly reason: string; readonly isFromEngine?: true };

/** A container whose TCP ports the agent watches, in the network namespace of `pid`. */
export type PortTarget = {
  readonly containerId: string;
  readonly pid: number;
  readonly ports: readonly number[];
  /** The task still waits for its health check or its settle time. */
  readonly isCheckPending: boolean;
  /** The task waits only for its ports. */
  readonly isAwaited: boolean;
  /** If set, the agent connects to each port once at this address, to see the program accept the connection. */
  readonly connectTo?: string;
};

export type PortScan = {
  readonly sockets: readonly ListeningSocket[];
  /** How long the target has been watched. */
  readonly ageMs: number;
  /** How long ago one of its ports last opened or closed. */
  readonly unchangedMs: number;
  /** How long ago the program began to listen, on whatever port. Absent until then. */
  readonly listeningMs?: number;
  /** The ports on which the program has accepted the agent's connection. */
  readonly acceptedPorts: ReadonlySet<number>;
};

/** A container to which the agent sends a request of its route, until that changes. */
export type RouteTarget = {
  readonly containerId: string;
  readonly address: string;
  readonly request: RouteRequest;
  readonly questionId?: string;
};

/**
 * `status` is 0 if there was no answer, and `text` then says why. `ageMs` is the time since the first request, and
 * `unchangedMs` that since the first answer of this kind in a row.
 */
export type RouteAnswer = {
  readonly status: number;
  readonly text: string;
  readonly ageMs: number;
  readonly unchangedMs: number;
};

/** A container that the agent itself must probe. */
export type ProbeTarget = {
  readonly containerId: string;
  readonly taskId: TaskId;
  readonly address: string;
  readonly health: HealthSpec;
  /** The check has passed before this probing began, so the container has no start period any more. */
  readonly hasPassed?: boolean;
  /** The process whose sockets tell when the program has started. */
  readonly pid?: number | undefined;
};

export type AgentPlan = {
  readonly probes: readonly ProbeTarget[];
  readonly portTargets: readonly PortTarget[];
  readonly routeTargets: readonly RouteTarget[];
  /** The run records that this plan changes. */
  readonly runs: readonly TaskRun[];
  /** The tasks that are completely removed, and whose run records can be deleted. */
  readonly removedTaskIds: readonly TaskId[];
  readonly operations: readonly Operation[];
  /** The earliest wall clock time at which planning again could give a different result. */
  readonly replanAtMs?: number;
  /** The tasks that neither match their assignment yet nor have reported why they cannot. */
  readonly unconvergedTaskIds: ReadonlySet<TaskId>;
};

/** Describes an operation for logs and debugging, such as "pull image nginx". */
export function describeOperation(operation: Operation): string {
  switch (operation.kind) {
    case "inspectBridge":
      return `inspect network ${BRIDGE}`;
    case "createBridge":
      return `create network ${BRIDGE} with ${operation.subnet}`;
    case "removeBridge":
      return `remove network ${BRIDGE}: it has subnet ${operation.subnet} and no containers`;
    case "inspectImage":
      return `inspect image ${operation.image}`;
    case "pull":
      return `pull image ${operation.image}`;
    case "inspectVolume":
      return `inspect volume ${operation.volume}`;
    case "createVolume":
      return `create volume ${operation.volume.name}`;
    case "create":
      return `create container ${operation.request.name}`;
    case "fetchConfig":
      return `fetch ${operation.isSecret === true ? "secret" : "config"} ${operation.name}`;
    case "postStart":
      return `run post_start hooks in container ${operation.containerId.slice(0, 12)}`;
    case "start":
      return `start container ${operation.containerId.slice(0, 12)}`;
    case "resize":
      return `change the limits of container ${operation.containerId.slice(0, 12)}`;
    case "countConnections":
      return `count connections to ${operation.address}`;
    case "readExitInfo":
      return `read the exit details of container ${operation.containerId.slice(0, 12)}`;
    case "stop":
      return `stop container ${operation.containerId.slice(0, 12)}: ${operation.reason}`;
    case "remove":
      return `remove container ${operation.containerId.slice(0, 12)}: ${operation.reason}`;
  }
}

/** Returns the resource key that all operations on one task's containers share. */
export function taskResourceKey(taskId: string): string {
  return `task/${taskId}`;
}

// Defines assignments: the document that lists the tasks that a node must run. It consists of sections with a content
// hash each, so that only changed sections are sent. The agent stores it on disk before acting on it. Pure.

import type { NodeId, ServiceId, TaskId } from "../base/ids.ts";
import type { DocumentVersion } from "./nodes/document-version.ts";
import type { IngressChoice } from "./nodes/ingress-label.ts";
import type { LogRetention } from "./nodes/log-retention.ts";
import type { DesiredState, HostPort, TaskStatus } from "./records.ts";
import type { ImageVolumes } from "./services/mounts.ts";
import type {
  ContainerSpec,
  HealthSpec,
  HealthTimingField,
  ResourceSpec,
  RestartPolicy,
} from "./services/service-spec.ts";
import type { Lineage } from "./volumes/data-history.ts";
import type { WantedFiles } from "./volumes/sent-files.ts";

/** All data that the agent needs to run one task without the coordinator. */
export type TaskAssignment = {
  readonly kind: "task";
  readonly taskId: TaskId;
  readonly serviceId: ServiceId;
  readonly serviceName: string;
  readonly stack?: string;
  readonly slot: number;
  /** The number of the job run. It labels the task's logs after the coordinator has deleted the task. */
  readonly run?: number;
  readonly specVersion: number;
  readonly templateHash: string;
  /**
   * `running`: keep the task running. `shutdown`: stop it gracefully and keep the stopped container. `remove`: delete
   * the task completely.
   */
  readonly desired: DesiredState;
  /** Create the container, but do not start it yet. */
  readonly onlyPrepare?: true;
  /**
   * With `onlyPrepare`: start the container as soon as these tasks on the node have ended. Older agents wait until
   * `onlyPrepare` is removed.
   */
  readonly after?: readonly TaskId[];
  /**
   * Marks a task of `davit run`, together with `onlyPrepare`. The container starts when a user attaches to it, and its
   * standard input closes when the user's input ends.
   */
  readonly isOneOff?: true;
  /** Set if a confined token covers the stack or wrote this version. The agent applies limits to a stranger's code. */
  readonly isConfined?: true;
  /** Set if the task's stack sleeps as a whole: after this time without traffic, the agent freezes all its tasks. */
  readonly stackIdleMs?: number;
  readonly container: ContainerSpec;
  /**
   * The image name and pull policy as the user specified them. Set only if davit has added a digest to
   * `container.image`. Agents only store this field, so that a restored coordinator can recover the specification.
   */
  readonly resolvedFrom?: Pick<ContainerSpec, "image" | "pullPolicy">;
  readonly resources: ResourceSpec;
  readonly health: HealthSpec;
  /** The values of `health` that override the image's HEALTHCHECK. Absent if there are none. */
  readonly imageCheck?: readonly HealthTimingField[];
  readonly restart: RestartPolicy;
  /** For a job's task, exit code 0 means `complete` and causes no restart. */
  readonly isJob: boolean;
  /** The task is done if its first run ends by itself with exit code 0 within five minutes, and has served no port. */
  readonly mayFinish?: true;
  /**
   * Full names of the services that it calls. It waits for them after a reboot, and a failure while one of them is not
   * ready causes no new container.
   */
  readonly dependsOn?: readonly string[];
  /** An update or a restart has stopped the task, so the containers that it has replaced are no longer kept. */
  readonly isUpdated?: true;
  readonly settleMs: number;
  /**
   * The task is ready when it listens on these ports, unless its image has a HEALTHCHECK. If absent, it is ready after
   * running for `settleMs`.
   */
  readonly awaits?: ReadinessPorts;
  /** With `awaits`: the task is ready only if it still runs this long after it began to listen. */
  readonly listenMs?: number;
  /** The agent reports whether the task listens on these TCP ports, for as long as it runs. */
  readonly watchedPorts?: readonly number[];
  /**
   * With `awaits`: the task must also listen on these ports, in place of those that its image exposes, and must have
   * accepted a connection.
   */
  readonly expectedPorts?: readonly number[];
  /** The agent sends this request to the task, and reports `routeAnswer`. */
  readonly routeRequest?: RouteRequest;
  /** The agent sends these requests to the task, and reports `frontReply`. */
  readonly frontRequests?: { readonly id: string; readonly requests: readonly RouteRequest[] };
  /** Why a route in front of the task fails its first attempt. The agent ends that, and reports `dataCheck`. */
  readonly frontFailure?: string;
  /** The monitor time of a version that is not yet stable. The agent reports `isMonitored`. */
  readonly monitorMs?: number;
  /** Set if the task is not ready before it accepts a connection on some port, however long that takes. */
  readonly mustListen?: true;
  /** The agent reports `isListening`. */
  readonly watchesExposedPorts?: true;
  /** The agent reports `dataCheck`. */
  readonly watchesData?: true;
  /** Only for a task with data: its version has been healthy, so this start converts nothing. */
  readonly hasVersionWorked?: true;
  /** The watched ports without which the task does not become healthy, even if its health check passes. */
  readonly requiredPorts?: readonly number[];
  /**
   * The task lease: the task may run for this long after the last heartbeat that the coordinator acknowledged for these
   * assignments. If absent, there is no limit.
   */
  readonly leaseMs?: number;
  /**
   * How long open connections may continue when the task stops. Absent if the task receives no connections, so there is
   * no wait.
   */
  readonly drainMs?: number;
  /** Connections that are not in use do not delay the stop. */
  readonly ignoresIdleConnections?: true;
  /** New connections wait while this task stops, so the agent reports `ignoresStopSignal`. */
  readonly isLastServing?: true;
  /** For a sidecar: the container uses the network of this service's task in the same slot, and not `address`. */
  readonly mainService?: string;
  readonly lastingHostname?: LastingHostname;
  readonly address: string;
  readonly hostPorts: readonly HostPort[];
  /** The volumes that the container mounts. They must exist before it is created. */
  readonly volumes: readonly VolumeAssignment[];
  /** The volumes of an earlier task, to use for those paths that the image declares. */
  readonly imageVolumes?: ImageVolumes;
};

/** The host name of a replica with data. Only the node knows whether the image declares any (`needsImageData`). */
export type LastingHostname = { readonly name: string; readonly needsImageData?: true };

/**
 * A GET request as the ingress would pass it on. A `new` task is not ready before it answers, and fails if it keeps
 * answering with status 500. An `excused` one only waits. The answers of an `old` and a `front` one are only
 * reported.
 */
export type RouteRequest = {
  readonly role: "old" | "new" | "excused" | "front";
  readonly port: number;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The route's host name and path, for messages. */
  readonly address: string;
};

/** TCP ports inside the container, in ascending order. Either list may be empty. */
export type ReadinessPorts = {
  /** Ports that davit routes connections to: published ports and the targets of ingress routes. */
  readonly called: readonly number[];
  /** Ports that are only declared, for example with `expose`. The container might never listen on them. */
  readonly declared: readonly number[];
};

export type VolumeAssignment = {
  readonly name: string;
  readonly driver: string;
  readonly driverOpts: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
  readonly external: boolean;
  /**
   * True if the volume was already used on this node. If it is missing, the agent reports an error instead of creating
   * an empty volume.
   */
  readonly mustExist: boolean;
  /** Set until a task has had the volume on this node. Until then, none starts beside another container that writes to it. */
  readonly isFirstUse?: true;
  /**
   * The initial contents of a new volume: the IDs of the configs that hold the chunks of an uploaded folder. If absent,
   * the volume starts empty.
   */
  readonly parts?: readonly string[];
  /** The same for a large folder: the reference of the stored folder. */
  readonly image?: string;
  /** Set if the volume may have the files of another version. `parts` or `image` then has those of this task. */
  readonly wantedFiles?: WantedFiles;
  /** Set if the volume had only sent files at the node's last report. */
  readonly isConfiguration?: true;
  /** Set if the task mounts a subpath, and the volume takes the place of a file or folder of the user's machine. */
  readonly isLocalPath?: true;
  /** Set for the copy of a local folder. While it is empty, Docker would give it the image's files, owner and mode. */
  readonly noCopy?: true;
  /**
   * Identifies the version of the volume's data that the task must get. The agent compares it with the history that is
   * stored with the data.
   */
  readonly lineage?: Lineage;
  /** Set if this node had stored such a history. The agent then refuses a volume that Docker has created again. */
  readonly hadHistory?: true;
  /** Set if the node's data has had the generation in `lineage`. The agent then refuses data of an earlier generation. */
  readonly hadGeneration?: true;
  /** Set if the agent must refuse an existing Docker volume with another driver or other options. */
  readonly checksDriver?: true;
  /** Set while another node may have newer data. A running task continues, but a task that is down does not start. */
  readonly isOnHold?: true;
  /** Set together with `lineage`, except in assignments that an outdated agent has stored. */
  readonly otherCopies?: OtherCopies;
};

/** Where a volume could come into use while the node with its data is off. */
export type OtherCopies = {
  /** The other nodes with a second copy, an old copy, or other data under the volume's name. */
  readonly nodeIds: readonly NodeId[];
  /** A backup can be restored on any node. */
  readonly hasBackup?: true;
  /** The node whose copy davit may promote by itself. */
  readonly autoPromoteNodeId?: NodeId;
};

/** The settings of the node itself. One section, with the key "node". */
export type NodeAssignment = {
  readonly kind: "node";
  readonly nodeId: NodeId;
  readonly nodeName: string;
  /** The node's /24. The bridge gets its first address. */
  readonly subnet: string;
  readonly addressPool: string;
  readonly leaseMs: number;
  /** Absent if the cluster uses the default. */
  readonly logRetention?: LogRetention;
  readonly ingress?: IngressChoice;
  /** The directory of each known folder, by its path. No task that mounts one starts while it is gone. */
  readonly knownFolders?: Readonly<Record<string, string>>;
};

/** Registry logins. One section, with the key "logins". The agent keeps it in memory and on tmpfs, never on disk. */
export type LoginsAssignment = {
  readonly kind: "logins";
  readonly logins: Readonly<Record<string, { readonly username: string; readonly password: string }>>;
};

export type AssignmentSection = TaskAssignment | NodeAssignment | LoginsAssignment;

/** All assignments of one node. The section keys are "node", "logins" and "task/<id>". */
export type Assignments = {
  readonly sections: Readonly<Record<string, { readonly hash: string; readonly content: AssignmentSection }>>;
};

/**
 * The changes from the agent's stored version (`base`) to a new version. Without `base`, it is a full snapshot that
 * replaces all stored assignments.
 */
export type AssignmentsDelta = DocumentVersion & {
  readonly base?: DocumentVersion;
  /**
   * Set only in a full snapshot. It holds the last status of each task that the coordinator knows, for an agent that
   * has lost its state.
   */
  readonly known?: Readonly<Record<string, TaskStatus>>;
  /** The sections to add or replace. */
  readonly put: Assignments["sections"];
  /** The keys of the sections to delete. */
  readonly drop: readonly string[];
};

// Defines the agent's interface to a node's container engine. The Docker adapter translates it to the engine's API, and
// the simulator has its own implementation. All methods reject with EngineError and never retry.

import type { TaskAssignment, VolumeAssignment } from "#core/model/assignments.ts";
import type { ImageVolumes } from "#core/model/services/mounts.ts";
import type { HealthSpec, ResourceSpec } from "#core/model/services/service-spec.ts";

/** The driver of an existing volume, and the options with which the volume was created. */
export type VolumeDriver = { readonly driver: string; readonly options: Readonly<Record<string, string>> };

/** The kinds of engine errors that the agent needs to distinguish. */
export type EngineErrorKind =
  | "unreachable"
  | "timeout"
  | "not_found"
  | "image_not_found"
  | "wrong_platform"
  | "registry_unreachable"
  | "registry_denied"
  | "name_taken"
  | "port_taken"
  | "conflict"
  | "invalid"
  | "failed";

/** A failed engine call. The message contains the request and the engine's response. */
export class EngineError extends Error {
  override readonly name = "EngineError";
  readonly kind: EngineErrorKind;

  constructor(kind: EngineErrorKind, message: string, options: { readonly cause?: unknown } = {}) {
    super(message, options);
    this.kind = kind;
  }
}

export type ContainerState = "created" | "running" | "paused" | "restarting" | "removing" | "exited" | "dead";

export type EngineHealth = {
  /** A pause also makes it "unhealthy", until a later check passes. */
  readonly status: "starting" | "healthy" | "unhealthy";
  /** How many checks have failed in a row. No event reports a change of this number. */
  readonly failedChecks: number;
  readonly output: string;
};

export type EngineCheck = Pick<HealthSpec, "intervalMs" | "timeoutMs" | "retries" | "startPeriodMs"> & {
  readonly argv: readonly string[];
};

export type EngineContainer = {
  readonly id: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly state: ContainerState;
  readonly imageId: string;
  /** Set only by an inspection, and only if there are any. */
  readonly imageVolumes?: ImageVolumes;
  /** This field and all below it are set only by `inspectContainer`. */
  readonly exitCode?: number;
  readonly oomKilled?: boolean;
  /** The engine's error message if the container failed to start or was lost. */
  readonly error?: string;
  readonly createdAtMs?: number;
  readonly startedAtMs?: number;
  readonly finishedAtMs?: number;
  /** The result of the image's own HEALTHCHECK, if it has one. */
  readonly engineHealth?: EngineHealth;
  /** The command and the times of that check. */
  readonly engineCheck?: EngineCheck;
  /** The image's HEALTHCHECK, if the agent must run it in Docker's place. */
  readonly adoptedCheck?: HealthSpec;
  readonly tty?: boolean;
  /** The host path of the log. Set only if Docker's json-file driver writes the log and does not compress it. */
  readonly logPath?: string;
  /** The host PID of the main process. Absent while the container is not running. */
  readonly pid?: number;
  /** TCP ports that are exposed by the image or by the container's configuration. */
  readonly exposedPorts?: readonly number[];
  /**
   * The host path of the container's network namespace. Absent while it is not running, or if it uses the host's
   * network.
   */
  readonly networkNamespacePath?: string;
};

export type ContainerRequest = {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly task: TaskAssignment;
  /** The engine network to join with the task's address. Not used if the task has the host's network or no network. */
  readonly network: string;
  /** The address of the node's resolver in that network. */
  readonly nameServer?: string;
  /** For a sidecar: the container whose network it uses. */
  readonly main?: { readonly containerId: string; readonly task: TaskAssignment };
};

/** Maps the target of each config mount to the path of its file on the host. */
export type HostPathsByTarget = Readonly<Record<string, string>>;

export type EngineInfo = {
  readonly version: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly os: string;
  readonly arch: string;
  readonly kernel: string;
  readonly cpus: number;
  readonly memoryBytes: number;
  /** The engine's data directory. Disk usage is measured on its file system. */
  readonly rootDir: string;
  /** With containerd's image store: the directory of the images, which does not move with `rootDir`. */
  readonly imageDir?: string | undefined;
  /** How the engine creates cgroups: "systemd", "cgroupfs" or "none". */
  readonly cgroupDriver?: string | undefined;
  readonly registries?: RegistrySettings;
};

/** How the engine reaches registries. */
export type RegistrySettings = {
  /** The URLs of mirrors of Docker Hub. */
  readonly mirrors: readonly string[];
  /** Registries that may use HTTP, or a certificate that cannot be verified. */
  readonly insecureHosts: readonly string[];
  readonly proxy?: string;
  /** The domains that are reached without the proxy. */
  readonly noProxy: readonly string[];
};

/** How much of an image has arrived. A pull from a registry has no total, because Docker names only running downloads. */
export type DownloadProgress = { readonly receivedBytes: number; readonly totalBytes?: number };

export type EngineImage = {
  readonly id: string;
  readonly digest?: string;
  /** The image's references in registries, each as "repository@digest". Set only by `inspectImage`. */
  readonly repoDigests?: readonly string[];
  /** The paths of the image's VOLUME instructions. Set only by `inspectImage`. */
  readonly volumes?: readonly string[];
  /** The names of the image's labels. Set only by `inspectImage`. */
  readonly labelNames?: readonly string[];
  readonly tags: readonly string[];
  readonly createdAtMs: number;
  readonly sizeBytes: number;
  /** Digests of the uncompressed layers, base layer first. Set only by `inspectImage`. */
  readonly layers?: readonly string[];
  /** The image has a HEALTHCHECK of its own. */
  readonly hasHealthCheck: boolean;
  /** The command and the times of that HEALTHCHECK. Set only by `inspectImage`. */
  readonly check?: EngineCheck;
  /** The intervals of that HEALTHCHECK, or 0 for Docker's defaults. Set only by `inspectImage`. */
  readonly healthIntervals?: { readonly intervalMs: number; readonly startIntervalMs: number };
};

/** A container on a network, with the addresses that the engine assigned to it. */
export type NetworkMember = { readonly containerId: string; readonly address: string; readonly mac: string };

export type EngineNetwork = {
  readonly id: string;
  readonly subnet: string;
  /** The running containers on the network. */
  readonly members: readonly NetworkMember[];
  /** The driver options that the network was created with. */
  readonly options: Readonly<Record<string, string>>;
};

/** A signal number, and the time at which it was sent, according to the engine's clock. */
export type SentSignal = { readonly number: number; readonly atMs: number };

export type EngineEvent =
  | {
      readonly kind: "container";
      readonly action: string;
      readonly containerId: string;
      /** For the action "kill": the signal that the engine was asked to send. */
      readonly signal?: SentSignal;
    }
  | { readonly kind: "image"; readonly action: string; readonly reference: string };

export type RegistryLogin = { readonly username: string; readonly password: string };

export type LogChunk = { readonly stream: "stdout" | "stderr"; readonly bytes: Uint8Array };
export type LogOptions = {
  readonly follow: boolean;
  readonly tail?: number;
  readonly sinceMs?: number;
  readonly timestamps: boolean;
  readonly tty: boolean;
};

export type ExecRequest = {
  readonly argv: readonly string[];
  readonly tty: boolean;
  readonly stdin: boolean;
  readonly user?: string;
  readonly workingDir?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly privileged?: boolean;
  readonly cols?: number;
  readonly rows?: number;
};

/** A command running in a container. The output callback is passed to `exec`. */
export interface ExecSession {
  /** Writes to the command's standard input. `onWritten` is called when the command can take more input. */
  write(bytes: Uint8Array, onWritten?: () => void): void;
  /** Pauses or resumes the output, for backpressure. */
  setOutputPaused?(isPaused: boolean): void;
  /** Closes the command's standard input. */
  end(): void;
  resize(cols: number, rows: number): Promise<void>;
  /** Resolves with the exit code after all output has been delivered. */
  readonly exited: Promise<number>;
  /** Closes the connection. A command with a terminal gets SIGHUP; any other command keeps running. */
  close(): void;
}

/** If `cols` or `rows` is 0, the terminal is not resized. */
export type AttachRequest = { readonly tty: boolean; readonly cols: number; readonly rows: number };

export interface AttachedContainers {
  /** Starts a created container with its input and output attached. Closing the session stops the container. */
  startAttached(
    containerId: string,
    request: AttachRequest,
    onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void,
  ): Promise<ExecSession>;
}

/** Imports and exports images as the tar archives of `docker load` and `docker save`. */
export interface ImageArchives {
  loadImage(archive: AsyncIterable<Uint8Array>): Promise<void>;
  saveImage(reference: string, signal: AbortSignal): AsyncIterable<Uint8Array>;
}

export interface ContainerEngine {
  /** Resolves when the engine responds. Also negotiates the API version. */
  ping(): Promise<void>;
  info(): Promise<EngineInfo>;
  /**
   * Lists all containers with this label (`key=value`), running or not. Fields that only `inspectContainer` sets are
   * absent.
   */
  listContainers(label: string): Promise<readonly EngineContainer[]>;
  /** Returns undefined if the container does not exist. */
  inspectContainer(id: string): Promise<EngineContainer | undefined>;
  /** Returns the id of the new container. Rejects with `invalid` if the task needs a feature that this engine lacks. */
  createContainer(request: ContainerRequest, configs: HostPathsByTarget): Promise<string>;
  startContainer(id: string): Promise<void>;
  /**
   * Changes the limits and the memory reservation of a running container. Rejects if the change would require a new
   * container.
   */
  updateContainer(id: string, resources: ResourceSpec, memorySwapBytes: number | undefined): Promise<void>;
  /**
   * Sends the stop signal, waits up to `graceMs` (default: the container's stop timeout), then kills the container.
   * Succeeds if the container is not running.
   */
  stopContainer(id: string, graceMs?: number): Promise<void>;
  killContainer(id: string): Promise<void>;
  /**
   * Force-removes the container. Also removes the volumes that were created for the image's VOLUME paths, if they are
   * empty. Succeeds if the container does not exist.
   */
  removeContainer(id: string): Promise<void>;
  inspectNetwork(name: string): Promise<EngineNetwork | undefined>;
  /** Creates a bridge network. The bridge gets the subnet's first address. `options` are driver options. */
  createNetwork(
    name: string,
    subnet: string,
    options: Readonly<Record<string, string>>,
    labels: Readonly<Record<string, string>>,
  ): Promise<void>;
  removeNetwork(name: string): Promise<void>;
  /** Returns undefined if the volume does not exist. */
  inspectVolume(name: string): Promise<VolumeDriver | undefined>;
  /** Returns the host path of the volume's data. */
  createVolume(volume: VolumeAssignment): Promise<string>;
  /** Returns undefined if the image is not on this host. */
  inspectImage(reference: string): Promise<EngineImage | undefined>;
  pullImage(
    reference: string,
    login: RegistryLogin | undefined,
    onProgress: (progress: DownloadProgress) => void,
  ): Promise<void>;
  listImages(): Promise<readonly EngineImage[]>;
  removeImage(reference: string): Promise<void>;
  /**
   * Streams the events of containers with the label. Never resolves. Rejects when the connection ends or `signal`
   * aborts. If `signal` is already aborted, it rejects immediately. No event is missed after `onOpen` has been called.
   */
  events(label: string, signal: AbortSignal, onOpen: () => void, onEvent: (event: EngineEvent) => void): Promise<never>;
  logs(id: string, options: LogOptions, signal: AbortSignal): AsyncIterable<LogChunk>;
  exec(
    containerId: string,
    request: ExecRequest,
    onOutput: (stream: "stdout" | "stderr", bytes: Uint8Array) => void,
  ): Promise<ExecSession>;
}

/**
 * The calls that depend on how a task runs. Docker implements them for containers, and systemd for programs (tasks that
 * run directly on the host). Each program has a container that holds its address and its log, so all other calls are
 * the same for both.
 */
export type TaskDriver = Pick<
  ContainerEngine,
  "createContainer" | "startContainer" | "inspectContainer" | "updateContainer" | "removeContainer" | "exec"
>;

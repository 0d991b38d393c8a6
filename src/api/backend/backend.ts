// Defines the interface through which the HTTP API uses the coordinator: read the cluster state, commit commands, read
// events and the audit log, and call nodes. src/coordinator/backend.ts implements it.

import type { Duplex } from "node:stream";
import type { DashboardView } from "#contract/access/dashboard.ts";
import type { RecoveryView } from "#contract/cluster/system.ts";
import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type {
  InvitationRequest,
  InvitationView,
  JoinProgress,
  JoinRequest,
  NodeUpgradeRequest,
} from "#contract/nodes/nodes.ts";
import type { ConnectionFailure } from "#core/base/errors.ts";
import type { NodeId, TaskId, TokenId, VolumeId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import type { IncomingSecret } from "#core/commands/checks/check-secrets.ts";
import type { ValidatedCertificate } from "#core/commands/network/certificates.ts";
import type { DataPart, ReadableData, StackExport } from "#core/commands/stacks/describe-export.ts";
import type { CommonData } from "#core/facts/volumes/shared-data.ts";
import type { CoordinatorPause } from "#core/lease/acceptance.ts";
import type { PeerMeasurement } from "#core/mesh/evaluate-peer.ts";
import type { SecretValue } from "#core/model/access/secret.ts";
import type { PackedBackup } from "#core/model/cluster/backup.ts";
import type { NodeTrafficStats } from "#core/model/network/traffic-stats.ts";
import type {
  AuditDraft,
  AuditEntry,
  DavitEvent,
  Node,
  SshAddress,
  Volume,
  CurrentListener,
} from "#core/model/records.ts";
import type { PortSpec } from "#core/model/services/service-spec.ts";
import type { DataPlace, FoundDatabase } from "#core/model/volumes/database-files.ts";
import type { PlaceFacts } from "#core/model/volumes/known-folder.ts";
import type { BackupProgress, BackupSource, Snapshot } from "#core/model/volumes/volume-backup.ts";
import type { VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import type { World } from "#core/model/world.ts";
import type { StorageStatus } from "#core/problems/coordinator.ts";
import type { SnapshotFiles, SnapshotFilesRequest } from "#core/protocol/backup-calls.ts";
import type {
  CheckLoginRequest,
  LoginCheck,
  InspectImageRequest,
  InspectImageResponse,
  ResolveImageResponse,
} from "#core/protocol/image-calls.ts";
import type { ListLogsRequest, ListLogsResponse, ReadLogsMessage, ReadLogsRequest } from "#core/protocol/log-calls.ts";
import type { TaskStreamRequest } from "#core/protocol/task-streams.ts";
import type { DeletePreviousOptions, ImportedArchive } from "#core/protocol/volume-transfer-calls.ts";
import type { ListedFile } from "#core/volumes/folder-changes.ts";
import type { BlobStore } from "#images/blob-store.ts";
import type { ClusterBackupBackend } from "./cluster-backups.ts";
import type { NotificationBackend } from "./notification-backend.ts";
import type { StandbyBackend } from "./standby-backend.ts";
import type { UsageBackend } from "./usage-backend.ts";

export type MutationResult<Result> = {
  readonly result: Result;
  readonly revision: number;
  readonly events: readonly DavitEvent[];
};

export type EventPage = {
  readonly events: readonly DavitEvent[];
  readonly oldestSeq: number;
  readonly newestSeq: number;
};

export type TaskLogOptions = {
  readonly follow: boolean;
  readonly tail?: number;
  readonly since?: string;
  readonly attempt?: number;
};
/** Returns for each text whether it matches. Rejects if the pattern is too slow. */
export type LineMatcher = (texts: readonly string[]) => Promise<readonly boolean[]>;
export type TaskLogLine = {
  readonly attempt?: number;
  readonly isNote?: true;
  readonly stream: "stdout" | "stderr";
  readonly at: string;
  readonly text: string;
};

export type TaskExecOptions = {
  readonly argv: readonly string[];
  readonly tty: boolean;
  readonly cols?: number;
  readonly rows?: number;
  readonly user?: string;
  readonly workingDir?: string;
  readonly env?: Readonly<Record<string, string>>;
};

export type NodeRemovalOptions = {
  readonly force: boolean;
  readonly volumes: boolean;
  /** Rejects if the volumes may not be deleted. It runs after the drain, during which another node can fail. */
  readonly checkData?: () => Promise<void>;
};

export interface Backend {
  /**
   * Returns the cluster state: the committed records and the current measurements. The returned maps can change, so do
   * not use them after an `await`.
   */
  world(): World;
  /** Returns the revision of the last commit. */
  revision(): number;
  /** Returns the epoch: the sequence number of the current coordinator run. */
  epoch(): number;
  /** Wall-clock milliseconds since 1970. */
  nowMs(): number;
  /**
   * Runs a command and commits its changes. Rejects with the command's error, or with `out_of_sequence`, `unavailable`
   * or `storage_failed`.
   */
  mutate<Result>(command: Command<Result>): Promise<MutationResult<Result>>;
  /** Runs a command on the current state without committing. Returns its result or throws its error. */
  dryRun<Result>(command: Command<Result>): Result;
  /** Writes an audit entry for a refused request. Never fails. */
  auditDeniedRequest(entry: AuditDraft): void;
  /**
   * Calls the listener after every commit and whenever a node's presence changes between "ready", "silent" (not
   * responding) and "lost" (considered down). Returns a function that unsubscribes.
   */
  onChange(listener: () => void): () => void;
  /** Events with seq greater than `sinceSeq`, oldest first. */
  events(sinceSeq: number, limit: number): Promise<EventPage>;
  /** Calls the listener with the events of each commit, in order. Returns a function that unsubscribes. */
  onEvents(listener: (events: readonly DavitEvent[]) => void): () => void;
  /** Audit entries with seq greater than `sinceSeq`, oldest first. */
  audit(sinceSeq: number, limit: number): Promise<readonly AuditEntry[]>;
  /**
   * Creates a consistent backup of all data that a coordinator needs to start, including keys. Rejects with `too_many`
   * while another backup is in progress.
   */
  backup(): Promise<PackedBackup>;
  /** Returns the recovery key, which decrypts the state backups on the nodes, and the age of those backups. */
  recoveryInfo(): RecoveryView;
  /** The status of each controller, in the order in which they started. */
  controllers(): readonly ControllerStatus[];
  /** Whether a node's ingress serves the dashboard, and if not, why. */
  dashboardStatusOf(id: NodeId): Omit<DashboardView["nodes"][number], "name">;
  /** Returns the ID of the node on the coordinator's host, if there is one. */
  ownNodeId(): string | undefined;
  /** The free space of the coordinator's disk, and whether its store can be written. */
  storageStatus(): StorageStatus;
  /** Inspects an image in a node's container engine. */
  inspectImage(node: NodeId, request: InspectImageRequest): Promise<InspectImageResponse>;
  /** Makes a node ask the image's registry for its digest. */
  resolveImage(node: NodeId, image: string): Promise<ResolveImageResponse>;
  /** Makes a node remove the images that it does not need now and can fetch again. */
  evictImages(node: NodeId): Promise<void>;
  /** Makes some nodes try a login at its registry. */
  checkLogin(request: CheckLoginRequest): Promise<LoginCheck>;
  /** Stores the layers of images that were pushed to the cluster. */
  readonly blobs: BlobStore;
  /**
   * Adds a host to the cluster on behalf of `actor`, and resolves with the node's id once it is ready. Rejects with
   * DavitError. Aborting stops the join at its next step.
   */
  joinNode(
    request: JoinRequest,
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
    actor: string,
  ): Promise<NodeId>;
  /** Invites a device as an edge node, and waits until the gateways accept it. */
  inviteNode(request: InvitationRequest, actor: string): Promise<InvitationView>;
  /** Returns the hosts whose join is in progress. */
  joiningHosts(): readonly JoiningHost[];
  /**
   * Upgrades a node's agent to the coordinator's version and waits until the node is ready. Rejects with DavitError.
   */
  upgradeNode(
    id: NodeId,
    request: NodeUpgradeRequest,
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Logs in to a node, at `address` if given. Returns the host keys of the node and of its jump hosts. Rejects unless
   * one of these keys has the given fingerprint and the other keys are unchanged.
   */
  verifyHostKey(id: NodeId, fingerprint: string, address?: SshAddress): Promise<Pick<Node, "hostKey" | "jump">>;
  /**
   * Uninstalls davit from a node and removes the node's record. With `force`, the record is removed even if the host is
   * unreachable.
   */
  removeNode(
    id: NodeId,
    options: NodeRemovalOptions,
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Streams a task's log lines from its node, and pauses while a promise from `onLine` is pending. Resolves at the end
   * of the log, or when `signal` aborts.
   */
  taskLogs(
    id: TaskId,
    options: TaskLogOptions,
    onLine: (line: TaskLogLine) => unknown,
    signal: AbortSignal,
  ): Promise<void>;
  /** Lists the logs that a node has. */
  listLogs(id: NodeId, request: ListLogsRequest): Promise<ListLogsResponse>;
  /** Like `taskLogs`, but streams past lines of several logs, which the node filters and sorts. */
  readLogs(
    id: NodeId,
    request: ReadLogsRequest,
    onMessage: (message: ReadLogsMessage) => unknown,
    signal: AbortSignal,
  ): Promise<void>;
  /** Starts a process that matches lines against a user's pattern. The process ends when `signal` aborts. */
  startLineMatcher(pattern: { readonly grep: string; readonly ignoreCase: boolean }, signal: AbortSignal): LineMatcher;
  /**
   * Runs a command in a task's container. Returns a duplex stream of exec frames: 1 byte type, 4 bytes big-endian
   * length, payload.
   */
  openExec(id: TaskId, options: TaskExecOptions): Promise<Duplex>;
  /** Like `openExec`, but opens the streams of `davit run`, `cp` and `port-forward`. */
  openTaskStream(id: TaskId, request: TaskStreamRequest): Promise<Duplex>;
  /** Returns the stored and observed state of a node's agent, as JSON. */
  nodeState(id: NodeId): Promise<unknown>;
  /**
   * Returns the size in bytes of volumes on a node, by name. Volumes that cannot be measured within a few seconds are
   * omitted.
   */
  volumeSizes(id: NodeId, names: readonly string[]): Promise<ReadonlyMap<string, number>>;
  /** Returns the old copies in `names` that have not changed, and whose files the current data still mostly has. */
  continuedOldCopies(oldNodeId: NodeId, currentNodeId: NodeId, names: readonly string[]): Promise<readonly string[]>;
  /** Returns the volumes in `names` that the node does not have. */
  missingVolumes(id: NodeId, names: readonly string[]): Promise<readonly string[]>;
  /** Looks into a node's folders and Docker volumes, by their paths and names. */
  findData(id: NodeId, sources: readonly string[]): Promise<ReadonlyMap<string, PlaceFacts>>;
  /** Reads the data of a volume on a node as a tar archive. Returns the reason if that may not show one moment. */
  readVolume(id: NodeId, volume: Volume): AsyncGenerator<Uint8Array, string | void>;
  /** Decrypts the Compose files that a stack was deployed from, and lists what else an export of it needs. */
  exportStack(stack: string): StackExport;
  /**
   * Reads data that `exportStack` has listed, one archive after the other. Throws a `NoMomentError` unless all show one
   * moment. Each further `attempt` copies more files in advance.
   */
  readStackData(all: readonly ReadableData[], attempt: number, signal: AbortSignal): AsyncIterable<DataPart>;
  /** With `paths`, only these have a hash, and only their directories are listed. */
  listFiles(id: NodeId, volume: Volume, paths?: readonly string[]): Promise<readonly ListedFile[]>;
  /** Asks a node whether a task has written to the files that were sent for a volume. */
  hasWrites(id: NodeId, volume: Volume): Promise<boolean>;
  /**
   * Unpacks an archive on a node into a staging area beside the volume, and cleans up on failure. With
   * `deletePrevious`, the volume's existing files are deleted if the disk cannot hold both the old and the new data.
   */
  receiveVolume(
    id: NodeId,
    volume: Volume,
    archive: AsyncIterable<Uint8Array>,
    deletePrevious?: DeletePreviousOptions,
  ): Promise<ImportedArchive>;
  /** Returns a value that changes when a task has had the volume, or when any of its files has changed. */
  volumeFingerprint(id: NodeId, name: string): Promise<string>;
  /** Rejects with `conflict` if a full disk or a container keeps the node from using its old copy or `replaced` data. */
  checkOldData(id: NodeId, volume: string, replaced?: string): Promise<void>;
  /** Deletes the data that `receiveVolume` unpacked into the staging area. */
  discardStagedImport(id: NodeId, volume: Volume): Promise<void>;
  /**
   * Checks a volume move before it starts. Rejects with `conflict` if the move would fail at its last step, given the
   * nodes' current state.
   */
  checkVolumeMove(transfer: VolumeTransfer): Promise<void>;
  /** Asks the nodes again for what `knownDatabase` returns. Never rejects. */
  lookForDatabases(data: readonly CommonData[]): Promise<void>;
  knownDatabase(id: NodeId, place: DataPlace): FoundDatabase | undefined;
  /**
   * Lists the backups of a volume, oldest first. The node `viaNode` reads the list with the backup program restic.
   * `mayInstall` allows installing restic on that node.
   */
  volumeSnapshots(
    volume: Volume,
    viaNode: NodeId,
    options: { readonly mayInstall: boolean },
  ): Promise<readonly Snapshot[]>;
  /** Reads a file or folder of a snapshot that `volumeSnapshots` has listed. */
  readSnapshotFiles(volume: Volume, viaNode: NodeId, request: SnapshotFilesRequest, signal: AbortSignal): SnapshotFiles;
  /** Like `volumeSnapshots`, but for any repository and volume name, so the volume need not exist in the cluster. */
  repositorySnapshots(source: BackupSource, viaNode: NodeId): Promise<readonly Snapshot[]>;
  /** Like `repositorySnapshots`, with the secrets that a deployment is about to store. It measures no sizes. */
  earlierSnapshots(
    source: BackupSource,
    viaNode: NodeId,
    options: { readonly newSecrets: readonly IncomingSecret[]; readonly signal: AbortSignal },
  ): Promise<readonly Snapshot[]>;
  backupProgress(id: VolumeId): BackupProgress | undefined;
  moveProgress(id: VolumeId): BackupProgress | undefined;
  readonly clusterBackups: ClusterBackupBackend;
  /** The state of the notification channels, and the latest messages. */
  readonly notifications: NotificationBackend;
  /** The standby coordinator. */
  readonly standby: StandbyBackend;
  /** Resource usage of nodes, services and tasks. */
  readonly usage: UsageBackend;
  /**
   * Returns the traffic statistics of a node's ingress for each service. Rejects if the node does not answer within a
   * few seconds.
   */
  ingressStats(id: NodeId): Promise<NodeTrafficStats>;
  /**
   * Streams the access log of a service (full name) from a node's ingress. Resolves at the end of the log, or when
   * `signal` aborts.
   */
  accessLog(
    id: NodeId,
    service: string,
    options: TaskLogOptions,
    onLine: (line: TaskLogLine) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Asks the nodes that have last reported one of the ports as in use. Leaves out those that do not answer. */
  currentListeners(ports: readonly PortSpec[]): Promise<ReadonlyMap<NodeId, readonly CurrentListener[]>>;
  /** Asks a node's agent to measure the connection to another node. Takes a few seconds. */
  measurePeer(id: NodeId, peer: NodeId, measureThroughput: boolean): Promise<PeerMeasurement>;
  /** Returns the status of the coordinator's session with a node. */
  nodeSessionStatus(id: NodeId): NodeSessionStatus;
  /** Encrypts a confidential string for storage. */
  encrypt(text: string): string;
  /** Encrypts the value of a secret. The result's id is a keyed digest that only this cluster can compute. */
  encryptSecret(name: string, bytes: Uint8Array): SecretValue;
  /** Validates a user-supplied certificate and encrypts it. Throws `invalid_input` with all validation errors. */
  encryptCertificate(name: string, certificatePem: string, keyPem: string): ValidatedCertificate;
  /** Returns a number from 0 to 1 that is stable for a name. It spreads certificate renewals over time. */
  renewalJitterOf(name: string): number;
  /** Records that a user token was used. */
  recordTokenUse(id: TokenId): void;
  /** Returns when a token was last used (wall-clock milliseconds), if known. */
  tokenLastUsedMs(id: TokenId): number | undefined;
}

/** A host that is about to become a node. */
export type JoiningHost = {
  readonly address: SshAddress;
  /** The node name, if the user chose one. */
  readonly name: string | undefined;
  readonly startedAtMs: number;
  /** The current progress message of each step. Several steps can run at once. */
  readonly steps: ReadonlyMap<string, string>;
};

/** The status of the coordinator's session with a node. */
export type NodeSessionStatus = {
  readonly isBeingRemoved?: true | undefined;
  /** The current step of an edge node's upgrade in the background. */
  readonly upgradeProgress?: string | undefined;
  /** Why the node is disconnected, or which data cannot be sent to it. Empty if there is no problem. */
  readonly message: string;
  readonly failure?: ConnectionFailure | undefined;
  /** True if the versions of the agent and the coordinator are incompatible. */
  readonly needsUpgrade: boolean;
  /** Set if the node refuses this coordinator: the reason, and the command that fixes it. */
  readonly rejectionReason?: string | undefined;
  /** Set while the coordinator has paused all changes, because too few nodes accept it as their coordinator. */
  readonly pause?: CoordinatorPause | undefined;
  /** How long the node has been running with outdated routes (its network configuration), in milliseconds. */
  readonly routesLagMs: number;
};

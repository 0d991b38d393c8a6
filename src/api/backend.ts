// What the HTTP API needs of the coordinator, and nothing more: the world to read, one door for commands, history, and the few calls
// that reach nodes. src/coordinator/backend.ts implements it.

import type { Duplex } from "node:stream";
import type { ControllerStatus } from "../contract/controllers.ts";
import type { JoinProgress, JoinRequest, NodeUpgradeRequest } from "../contract/nodes.ts";
import type { RecoveryView } from "../contract/system.ts";
import type { SealedCertificate } from "../core/commands/certificates.ts";
import type { Command } from "../core/commands/command.ts";
import type { PeerMeasurement } from "../core/mesh/judge-peer.ts";
import type { PackedBackup } from "../core/model/backup.ts";
import type { NodeId, TaskId, TokenId } from "../core/model/ids.ts";
import type { NodeIngressFigures } from "../core/model/ingress-figures.ts";
import type { AuditDraft, AuditEntry, DavitEvent, SshAddress, Volume } from "../core/model/records.ts";
import type { SecretValue } from "../core/model/secret.ts";
import type { VolumeTransfer } from "../core/model/volume-transfer.ts";
import type { World } from "../core/model/world.ts";
import type { Usage } from "./usage-backend.ts";
import type { BlobStore } from "../images/blob-store.ts";

export type Mutated<Result> = {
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
};
export type TaskLogLine = {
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
};

export type NodeRemoval = { readonly force: boolean; readonly volumes: boolean };

export interface Backend {
  /** The committed records and what is measured now. Read it, keep no part of its maps over an await. */
  world(): World;
  /** Revision of the last commit. */
  revision(): number;
  /** Number of this coordinator's start in the chain of epochs. */
  epoch(): number;
  /** Wall-clock milliseconds since 1970. */
  nowMs(): number;
  /** Commits what a command asks for. Rejects with what it threw, or `out_of_sequence`, `unavailable`, `storage_failed`. */
  mutate<Result>(command: Command<Result>): Promise<Mutated<Result>>;
  /** What a command would answer now; commits nothing. Throws what it throws. */
  dryRun<Result>(command: Command<Result>): Result;
  /** Writes an audit entry of something refused; never rejects. */
  refused(entry: AuditDraft): void;
  /** Calls back after every commit, and after every change of presence; gives the way to stop it. */
  onChange(listener: () => void): () => void;
  /** Events with seq greater than `sinceSeq`, oldest first. */
  events(sinceSeq: number, limit: number): Promise<EventPage>;
  /** Calls back with the events of each commit, in order; gives the way to stop it. */
  onEvents(listener: (events: readonly DavitEvent[]) => void): () => void;
  /** Audit entries with seq greater than `sinceSeq`, oldest first. */
  audit(sinceSeq: number, limit: number): Promise<readonly AuditEntry[]>;
  /** A consistent copy of all that a coordinator needs to start, keys included. Rejects with `too_many` while another is made. */
  backup(): Promise<PackedBackup>;
  /** The key that opens the copies of the state on the nodes, and how old they are. */
  recovery(): RecoveryView;
  /** The status of each controller, in the order in which they started. */
  controllers(): readonly ControllerStatus[];
  /** The layers of stored images. */
  readonly blobs: BlobStore;
  /** Joins a host, in the name of `actor`; resolves with its id once it is ready. Rejects with DavitError. Aborting stops at the next step. */
  join(
    request: JoinRequest,
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
    actor: string,
  ): Promise<NodeId>;
  /** The hosts that join now. */
  joining(): readonly JoiningHost[];
  /** Brings a node's agent to the coordinator's version and waits until the node is ready. Rejects with DavitError. */
  upgradeNode(
    id: NodeId,
    request: NodeUpgradeRequest,
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Takes away what davit put on a node and removes its record (core/commands/nodes: removeNode). `force`: the record goes though the host cannot be reached. */
  removeNode(
    id: NodeId,
    options: NodeRemoval,
    onProgress: (progress: JoinProgress) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Lines of a task's log from its node; resolves at the end, or when `signal` aborts. */
  taskLogs(
    id: TaskId,
    options: TaskLogOptions,
    onLine: (line: TaskLogLine) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** A duplex of exec frames: 1 byte type, 4 bytes big-endian length, payload. */
  openExec(id: TaskId, options: TaskExecOptions): Promise<Duplex>;
  /** What the agent of a node holds and sees, as JSON. */
  nodeState(id: NodeId): Promise<unknown>;
  /** Bytes that volumes take up on a node, by name; what was not counted within seconds is left out. */
  volumeSizes(id: NodeId, names: readonly string[]): Promise<ReadonlyMap<string, number>>;
  /** The data of a volume on a node, as a tar archive. */
  readVolume(id: NodeId, volume: Volume): AsyncGenerator<Uint8Array, void>;
  /** Unpacks an archive on a node, beside the volume. Leaves nothing when it fails. Returns the number of files that the volume has now. */
  receiveVolume(id: NodeId, volume: Volume, archive: AsyncIterable<Uint8Array>): Promise<number>;
  /** Deletes what was received and is not wanted. */
  discardVolume(id: NodeId, volume: Volume): Promise<void>;
  /** Rejects with `conflict` if something on the nodes would make the last step of this move fail. */
  checkMove(transfer: VolumeTransfer): Promise<void>;
  /** The backups of a volume, oldest first, as a node reads them from their repository. */
  volumeSnapshots(
    volume: Volume,
    through: NodeId,
  ): Promise<readonly { readonly id: string; readonly atMs: number; readonly isIncomplete?: true }[]>;
  /** What nodes, services and tasks use. */
  readonly usage: Usage;
  /** What a node's ingress has counted of each service. Rejects when the node does not answer within seconds. */
  ingressFigures(id: NodeId): Promise<NodeIngressFigures>;
  /** Requests to a service (full name) that a node's ingress has logged; resolves at the end, or when `signal` aborts. */
  accessLog(
    id: NodeId,
    service: string,
    options: TaskLogOptions,
    onLine: (line: TaskLogLine) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** What a node's agent measures towards another node; takes some seconds. */
  measurePeer(id: NodeId, peer: NodeId, withStream: boolean): Promise<PeerMeasurement>;
  /** How a node stands with its session. */
  nodeContact(id: NodeId): NodeContact;
  /** Seals a secret text for the store. */
  seal(text: string): string;
  /** Seals the value of a secret, and names it by a digest that only this cluster can make. */
  sealSecret(name: string, bytes: Uint8Array): SecretValue;
  /** Checks a certificate of a user's own and seals it. Throws `invalid_input` with all that is wrong with it. */
  sealCertificate(name: string, certificatePem: string, keyPem: string): SealedCertificate;
  /** A number from 0 to 1 that is always the same for a name: what renewals are spread by. */
  unitOf(name: string): number;
  /** Notes the use of a user's token. */
  tokenUsed(id: TokenId): void;
  /** When a token was last used (wall-clock milliseconds), if it is known. */
  tokenLastUsedMs(id: TokenId): number | undefined;
}

/** A host that is about to become a node. */
export type JoiningHost = {
  readonly address: SshAddress;
  /** If the user chose one. */
  readonly name: string | undefined;
  readonly startedAtMs: number;
  /** What is being done, by step: several steps run at once. */
  readonly steps: ReadonlyMap<string, string>;
};

/** How a node stands with the coordinator's sessions. */
export type NodeContact = {
  /** Why it is not in contact, or what cannot be sent to it; empty when all is well. */
  readonly message: string;
  /** Its agent and the coordinator are of versions that do not work together. */
  readonly needsUpgrade: boolean;
  /** It refuses this coordinator: why, and the command that repairs it. */
  readonly refusal?: string | undefined;
  /** For how long, in milliseconds, it has had routes that it did not apply. */
  readonly routesBehindMs: number;
};

// Defines the interfaces between an agent session and its surroundings: the control stream, and the state that all
// sessions share. AgentCore and the Unix socket adapter implement them, and so can the simulator.

import type { ServiceId } from "#core/base/ids.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { VoteStore } from "#core/pair/vote-store.ts";
import type { AgentFrame, CoordinatorFrame, RefuseFrame, Welcome } from "#core/protocol/frames.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { Verifier } from "#ports/signer.ts";
import type { AssignmentStore } from "../state/assignment-store.ts";
import type { ImagePushStore } from "../state/image-push-store.ts";
import type { RoutesStore } from "../state/routes-store.ts";
import type { EpochStore } from "./epoch-store.ts";
import type { IssuerKeys, CoordinatorClock } from "./issuer.ts";
import type { LeaseStore } from "./lease-store.ts";

/** The methods with which the agent uses an open session. */
export interface OpenSession {
  /** Reports changed and removed tasks. */
  reportTaskChanges(statuses: readonly TaskStatus[], removed: readonly string[]): void;
  /** Sends the node's facts, unless they are the last ones that this session has sent. */
  reportNode(node: Welcome["node"]): void;
  /** Sends a report frame to the coordinator. "applied" has the versions that the node has applied. */
  sendFrame(
    frame: Extract<
      AgentFrame,
      { readonly type: "metrics" | "applied" | "activity" | "pause" | "shuttingDown" | "keptImagesRequest" }
    >,
  ): void;
  /**
   * Fetches the contents of a config that an assigned task mounts. Rejects with a DavitError: `not_found` or
   * `unavailable`.
   */
  fetchConfig(config: string): Promise<Uint8Array>;
  /** Ends the fetch of a config whose contents have arrived over a separate connection for bulk data. */
  completeConfigFetch(config: string, bytes: Uint8Array): void;
  refuse(code: RefuseFrame["code"], message: string): void;
  close(reason: string): void;
}

export interface SharedSessionState {
  readonly nodeId: string;
  readonly agentVersion: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly verifier: Verifier;
  readonly epochs: EpochStore;
  /** The failover votes that this node stores as the witness (tiebreaker) for a primary and its standby. */
  readonly votes: VoteStore;
  readonly imagePushes: ImagePushStore;
  readonly lease: LeaseStore;
  readonly assignments: AssignmentStore;
  readonly routes: RoutesStore;
  readonly issuerTime: CoordinatorClock;
  /** The public keys that verify the coordinator's tokens. */
  readonly issuerKeys: IssuerKeys;
  /** True while the host is shutting down. */
  readonly isShuttingDown: boolean;
  /** True while a session is open. */
  readonly isConnected: boolean;
  /** Returns the names of the coordinator's state backups on this node. */
  listStateBackups(): Promise<readonly string[]>;
  /** Returns the references of the pushed images on this node, or undefined if Docker does not answer. */
  listStoredImages(): Promise<readonly string[] | undefined>;
  newNonce(): string;
  /** Returns the agent's token in response to a coordinator's challenge. */
  signChallenge(challenge: string): Promise<string>;
  readNodeInfo(): Promise<Welcome["node"]>;
  taskStatuses(): readonly TaskStatus[];
  /** Returns the IDs of the tasks whose requested removal has finished. */
  removedTaskIds(): readonly string[];
  /** Called when a session has opened. The new session replaces any previous session. */
  onSessionOpened(session: OpenSession): void;
  /** Called before each heartbeat, with the number of the session's earlier ones. Periodic reports are sent here. */
  onHeartbeat(index: number): void;
  onSessionEnded(session: OpenSession, reason: string): void;
  /** Called when new assignments (what the node must run) are on disk, with the keys of the changed sections. */
  onAssignmentsReceived(changed: readonly string[]): void;
  /** Called when new routes are on disk. */
  onRoutesReceived(): void;
  /** Called during a host shutdown, with the number of tasks that are still moving to other nodes. */
  onTasksMoving(taskCount: number): void;
  /** Called when connections are waiting for these services on another node. */
  onServicesRequested(serviceIds: readonly ServiceId[]): void;
  /** Called when a container on any node is paused or resumed. */
  onClusterPause(remainingMs: number): void;
  /** Called with the images that the node must keep, in response to "keptImagesRequest". */
  onKeptImages(images: readonly string[]): void;
  /** Sends the received and applied versions, if there are any. */
  sendAppliedVersions(): void;
}

export interface AgentStream {
  send(frame: AgentFrame): void;
  /** Called for each frame, in order. */
  onFrame(receive: (frame: CoordinatorFrame) => void): void;
  /** The listener is called once, with the reason. */
  onClose(listener: (reason: string) => void): void;
  close(reason: string): void;
}

/**
 * Returns whether a coordinator is in contact with this node. An open connection is not enough, because a connection to
 * a machine that has lost power looks open for a while. So the node's lease, which the coordinator renews after each
 * heartbeat, must be valid too.
 */
export function hasCoordinator({ isConnected, lease }: SharedSessionState): boolean {
  return isConnected && lease.isValid;
}

// Defines the frames of the control stream between coordinator and agent, which carries one JSON text per line (see
// codec.ts). In the handshake, the agent sends `challenge`, the coordinator sends `open`, and the agent replies with
// `welcome` or `refuse`. Frames then flow both ways until one side closes.

import type { ServiceId } from "../base/ids.ts";
import type { AssignmentsDelta } from "../model/assignments.ts";
import type { RoutesDelta } from "../model/network/routes.ts";
import type { DocumentVersion } from "../model/nodes/document-version.ts";
import type { EpochHistory } from "../model/nodes/lease.ts";
import type { ConditionName } from "../model/nodes/node-conditions.ts";
import type { NodeStatus, TaskStatus } from "../model/records.ts";
import type { NodeMetrics } from "../model/world.ts";
import type { StoredVote, VoteAction } from "../pair/vote-store.ts";

/**
 * The protocol version of this build. It increases with each feature that older agents would misread (see
 * model/features.ts). An agent reports its own version in `NodeStatus.protocol`.
 */
export const PROTOCOL_VERSION = 12;
/**
 * The version of the handshake. Both sides refuse any other. It changes only if sessions with older versions become
 * impossible.
 */
export const HANDSHAKE_VERSION = 1;
/** The longest line that either side accepts. It fits the full assignments of a few hundred tasks. */
export const MAX_FRAME_BYTES = 8 * 1024 * 1024;
/**
 * The size limit for one section of the assignments (what a node must run) or the routes (how it reaches services).
 * Both documents are divided into sections, each with its own hash. The rest of the frame is for its other fields.
 */
export const MAX_SECTION_BYTES = MAX_FRAME_BYTES - 64 * 1024;
/**
 * The size of one part of a node's assignments. Parts are large, because the agent rewrites all assignments to disk for
 * each part.
 */
export const ASSIGNMENTS_PART_BYTES = 1024 * 1024;
/**
 * The next part of the assignments is sent only if at most this many sent bytes are unconfirmed. That part may
 * itself be larger. The value is half of MAX_QUEUED_BYTES.
 */
export const MAX_UNCONFIRMED_ASSIGNMENT_BYTES = 32 * 1024;
/**
 * The number of Base64 characters in one part of a config, a multiple of four. Half of MAX_QUEUED_BYTES, so that
 * heartbeats and lease renewals fit between the parts.
 */
export const CONFIG_PART_CHARS = 32 * 1024;
/**
 * The size of one part of a routes update. Together with heartbeats and lease renewals, it stays well below
 * MAX_QUEUED_BYTES.
 */
export const ROUTES_PART_BYTES = 24 * 1024;
/**
 * The number of characters in one part of an agent's stored-state report. Parts can be large, because that stream
 * carries nothing else.
 */
export const STORED_STATE_PART_CHARS = 1024 * 1024;
/**
 * If more bytes than this wait to be written to a control stream, the session is closed as stuck. One frame that is
 * larger than this limit may wait in addition.
 */
export const MAX_QUEUED_BYTES = 64 * 1024;

/**
 * The first frame, sent by the agent. The coordinator's token must contain `nonce`. `trustedKeyIds` lists the IDs of the
 * signing keys that the agent trusts, so that a node that missed a key rotation gets a token that it can verify.
 */
export type Challenge = {
  readonly type: "challenge";
  /** The sender's HANDSHAKE_VERSION. */
  readonly protocol: number;
  readonly agentVersion: string;
  readonly nodeId: string;
  readonly nonce: string;
  readonly trustedKeyIds?: readonly string[];
  /** Set if the agent can report its stored state (see StoredStateRequest). Older agents omit it. */
  readonly canReportStoredState?: true;
  /** Set if the agent can be the witness of a pair (see VoteRequest). Older agents omit it. */
  readonly canWitness?: true;
  /** Set if the agent reads the short form of a lease renewal (see short-renewals.ts). Older agents omit it. */
  readonly readsShortRenewals?: true;
};

/**
 * A request to the agent in its role as witness, the tie-breaker between a primary coordinator and its standby.
 * Either coordinator may send this instead of `open`, any number of times. It does not start a new epoch.
 * `token` is a JWT with aud = node ID, the scope `agent:vote` and a `challenge` claim.
 */
export type VoteRequest = {
  readonly type: "voteRequest";
  readonly seq: number;
  readonly token: string;
  readonly action: VoteAction;
};
/** The witness's stored vote after it has handled the request. `vote` is absent if the witness has no record of it. */
export type VoteReply = {
  readonly type: "vote";
  readonly seq: number;
  readonly vote?: StoredVote;
  /** Whether a coordinator is renewing the witness's lease. Only used to explain a wait. Older agents omit it. */
  readonly hasCoordinator?: boolean;
};

/**
 * Requests the node's stored state without changing it. A coordinator that is being restored from a backup sends this
 * instead of `open`. `token` is a JWT with aud = node ID, the scope `agent:held` (read what the agent has
 * stored) and a `challenge` claim. `offset` is the start of the next part.
 */
export type StoredStateRequest = {
  readonly type: "storedStateRequest";
  readonly token: string;
  readonly offset: number;
};
/**
 * One part of the agent's stored-state report, which is JSON text. `length` is the number of characters in the whole
 * text.
 */
export type StoredStatePart = {
  readonly type: "storedState";
  readonly offset: number;
  readonly length: number;
  readonly data: string;
};

/**
 * The coordinator's reply to `challenge`. `token` is a JWT with aud = node ID, scope agent:work, and the claims epoch,
 * epochNonce and challenge. `epochHistory` lists the coordinator's epochs, one per coordinator start.
 */
export type OpenFrame = {
  readonly type: "open";
  /** The sender's HANDSHAKE_VERSION. */
  readonly protocol: number;
  readonly token: string;
  readonly epochHistory: EpochHistory;
  /** The agent must sign this nonce in `welcome`. */
  readonly nonce: string;
  /** The public signing keys (JWK texts) that are valid from now on. This is how agents receive rotated keys. */
  readonly issuerKeys: readonly string[];
};

export type Welcome = {
  readonly type: "welcome";
  /**
   * A JWT signed with the agent's own key: iss = node ID, aud = "coordinator", claim challenge = the nonce from `open`.
   */
  readonly token: string;
  readonly assignmentsVersion?: DocumentVersion;
  /** The section hashes of the agent's stored assignments. */
  readonly assignmentHashes: Readonly<Record<string, string>>;
  /** The version and section hashes of the agent's stored routes. Absent if it has none. */
  readonly routes?: { readonly version: DocumentVersion; readonly hashes: Readonly<Record<string, string>> };
  readonly node: Omit<NodeStatus, "id" | "lastSeenAtMs" | "lostAtMs"> & {
    /** Conditions that the agent has not checked since it started. The coordinator keeps their stored values. */
    readonly uncheckedConditions?: readonly ConditionName[];
  };
  /** The status of every task on the agent. The list is complete, so no earlier report is needed. */
  readonly tasks: readonly TaskStatus[];
};

export type RefuseFrame = {
  readonly type: "refuse";
  readonly code: "forked_history" | "unauthenticated" | "protocol" | "superseded";
  readonly message: string;
  /** With `forked_history`: the token with which the other coordinator opened its session. Older agents omit it. */
  readonly otherCoordinatorToken?: string;
};

/**
 * A heartbeat. The agent records its boot-clock time when sending it. Only a LeaseRenewal with the same `seq` renews
 * the lease.
 */
export type Heartbeat = { readonly type: "heartbeat"; readonly seq: number };
/** The coordinator's reply to a heartbeat. It renews the node's lease for `leaseMs`. */
export type LeaseRenewal = {
  readonly type: "leaseRenewal";
  readonly seq: number;
  readonly epoch: number;
  readonly nonce: string;
  readonly leaseMs: number;
  /** The coordinator's wall-clock time. */
  readonly coordinatorTimeMs: number;
  /**
   * The version of the newest assignments sent so far, if any. An agent renews task leases only if it has this version,
   * because only then can it be sure which tasks are still assigned to it.
   */
  readonly assignmentsVersion?: DocumentVersion;
};

/** An update of the node's assignments. */
export type AssignmentsFrame = { readonly type: "assignments"; readonly delta: AssignmentsDelta };
/**
 * One part of a routes update. It has at most ROUTES_PART_BYTES, unless a single section is larger. If `more` is set,
 * further parts follow, one for each `moreRoutes` request. The agent applies all parts together. The next update is
 * sent only after the agent has received this one.
 */
export type RoutesFrame = {
  readonly type: "routes";
  readonly delta: RoutesDelta;
  /**
   * Further new and changed sections. The texts of all parts together are a list of `SectionChange`: JSON, compressed
   * with deflate, in Base64. Older agents do not know this field and are not sent it.
   */
  readonly packed?: string;
  readonly more?: true;
};
export type MoreRoutesRequest = { readonly type: "moreRoutes" };
/**
 * Reports the agent's progress. `received` is the version of the assignments that is stored on the node's disk.
 * `applied` is the version with which the agent has reconciled the engine at least once. If that was not possible for a
 * task, the task's status gives the reason. `routes.applied` is the version of the routes for which mesh, firewall
 * rules, DNS and ingress are active. It is absent until they first become active.
 */
export type AppliedFrame = {
  readonly type: "applied";
  readonly received: DocumentVersion;
  readonly applied: DocumentVersion;
  readonly routes?: { readonly received: DocumentVersion; readonly applied?: DocumentVersion };
  /** The services with a route that the node serves only after the next reload of its ingress proxy. */
  readonly servicesAwaitingReload?: readonly ServiceId[];
  /** The services with a route that the proxy has rejected. */
  readonly servicesWithRejectedRoutes?: readonly ServiceId[];
  /** Set if the node serves no HTTP route at all. The node's `ingress` condition tells that only after a delay. */
  readonly hasIngressFailed?: true;
};
/**
 * Requests a full resend, because a delta's base differs from the agent's stored version. `document` names the document
 * to resend. If it is absent, the assignments are resent.
 */
export type ResyncRequest = { readonly type: "resync"; readonly document?: "routes" };

/** Reports the statuses of tasks to the coordinator. */
export type TaskStatusFrame = {
  readonly type: "taskStatus";
  readonly tasks: readonly TaskStatus[];
  /** The IDs of the tasks that the agent has removed completely. */ readonly removedTaskIds: readonly string[];
};
export type NodeReportFrame = { readonly type: "node"; readonly node: Welcome["node"] };
/**
 * Reports traffic to services that can scale to zero. `waiting` lists the services for which connections are waiting on
 * this node. It is sent immediately and then every second. `active` lists the services that receive connections here,
 * and is sent every few seconds.
 */
export type ActivityFrame = {
  readonly type: "activity";
  readonly waiting: readonly ServiceId[];
  readonly active: readonly ServiceId[];
};
/** Says that connections are waiting on another node for these services, so that their stacks start first. */
export type RequestedFrame = { readonly type: "requested"; readonly serviceIds: readonly ServiceId[] };
/**
 * Says for how long containers stay paused at most, or 0 if none is paused any more. An agent reports that for its node,
 * and the coordinator for the cluster.
 */
export type PauseFrame = { readonly type: "pause"; readonly remainingMs: number };
/** Announces that the agent's host is shutting down. The agent then waits a limited time for `shutdownProgress` frames. */
export type ShuttingDownFrame = { readonly type: "shuttingDown" };
/**
 * The reply to `shuttingDown`: the number of the node's tasks that are still moving to other nodes. The host shuts down
 * when it reaches 0.
 */
export type ShutdownProgressFrame = { readonly type: "shutdownProgress"; readonly tasks: number };
export type NodeMetricsFrame = { readonly type: "metrics"; readonly metrics: NodeMetrics };

/**
 * Requests the part of a config that starts at `offset`. The agent sends this if its assignments mount a config that it
 * lacks.
 */
export type ConfigRequest = { readonly type: "configRequest"; readonly configId: string; readonly offset: number };
/**
 * The part of a config's Base64 text that starts at `offset`. `length` is the number of characters in the whole text.
 */
export type ConfigPart = {
  readonly type: "config";
  readonly configId: string;
  readonly offset: number;
  readonly length: number;
  readonly data: string;
};
/** The node may not read this config, or the config no longer exists. */
export type ConfigUnavailable = {
  readonly type: "configUnavailable";
  readonly configId: string;
  /** For edge nodes: the config does exist, and comes over the bulk connection instead. */
  readonly isSentAsBlob?: true;
};

/**
 * Asks which images the node must keep because stored service versions refer to them. The agent sends this when its
 * disk is nearly full.
 */
export type KeptImagesRequest = { readonly type: "keptImagesRequest" };
export type KeptImagesFrame = { readonly type: "keptImages"; readonly images: readonly string[] };

/** Announces a graceful close, for example because the coordinator is stopping. */
export type ByeFrame = { readonly type: "bye"; readonly message: string };

export type AgentFrame =
  | Challenge
  | Welcome
  | RefuseFrame
  | Heartbeat
  | AppliedFrame
  | MoreRoutesRequest
  | ResyncRequest
  | TaskStatusFrame
  | NodeReportFrame
  | NodeMetricsFrame
  | ActivityFrame
  | PauseFrame
  | ShuttingDownFrame
  | ConfigRequest
  | KeptImagesRequest
  | StoredStatePart
  | VoteReply;
export type CoordinatorFrame =
  | OpenFrame
  | StoredStateRequest
  | VoteRequest
  | RefuseFrame
  | LeaseRenewal
  | AssignmentsFrame
  | RoutesFrame
  | ConfigPart
  | ConfigUnavailable
  | KeptImagesFrame
  | PauseFrame
  | RequestedFrame
  | ShutdownProgressFrame
  | ByeFrame;
export type Frame = AgentFrame | CoordinatorFrame;

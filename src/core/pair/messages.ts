// Defines the messages between the two members of a pair: the primary coordinator and its standby. There are two
// streams, one for heartbeats and one for data. The primary sends one request at a time on each stream. Each request
// gets one reply with the same `seq`. A standby may be newer than its primary, so the serialized names must never
// change. A `head` says how far a member's database has been written. The witness is the agent that breaks ties.

import type { NodeId } from "../base/ids.ts";
import type { EpochHistory } from "../model/nodes/lease.ts";
import type { DatabaseHead } from "./pair-record.ts";
import type { NodeReachability } from "./witness-choice.ts";

/** Data is sent in parts of this many characters, so that a slow link still shows progress. */
export const DATA_PART_CHARS = 512 * 1024;
/** The longest message as JSON. Escaping turns one character into six bytes at most. */
export const MAX_PAIR_MESSAGE_BYTES = 8 * DATA_PART_CHARS;

/** The result of the last write or test write. `hung`: a write is taking too long. */
export type DiskState = "untested" | "ok" | "full" | "failed" | "hung";

export type PairHeartbeat = {
  readonly type: "heartbeat";
  readonly head: DatabaseHead;
  /** A reading of the primary's boot clock. The standby needs it to continue the stored timers after a takeover. */
  readonly clock: { readonly bootId: string; readonly bootMs: number };
  /** Asks the standby to connect to all nodes now, because the primary is looking for a witness. */
  readonly needsWitness: boolean;
};

/**
 * One part of the data that brings the standby to `head`. With `base`, the whole text is a JSON list of the writes
 * after `base`. Without it, the text is a copy of the database.
 */
export type DataPart = {
  readonly type: "data";
  readonly head: DatabaseHead;
  readonly base?: DatabaseHead;
  readonly offset: number;
  readonly length: number;
  readonly text: string;
};

export type PairRequestBody =
  | PairHeartbeat
  | DataPart
  /** Asks what the standby has on its disk. */
  | { readonly type: "head" }
  /**
   * The sender has stepped down as primary. `given` lists the IDs of the tie-breaking votes that the sender stores
   * itself and has granted to the standby.
   */
  | { readonly type: "handOver"; readonly given: readonly string[] };

/** `to` is the member that the sender means to reach. */
export type PairRequest = PairRequestBody & { readonly seq: number; readonly pair: string; readonly to: NodeId };

export type HeartbeatReply = {
  readonly type: "alive";
  readonly head: DatabaseHead;
  /** The standby promises not to attempt a takeover during the primary's lease. */
  readonly isGranted: boolean;
  readonly disk: DiskState;
  /** The newest schema that this member's davit can open. */
  readonly newestSchema: number;
  /** The nodes that the standby can and cannot reach. */
  readonly reach: NodeReachability;
  /** The epochs (start numbers) of a member that `davit takeover` has replaced. Nodes may have accepted them. */
  readonly epochs?: EpochHistory;
};

export type PairReplyBody =
  | HeartbeatReply
  /** The request was carried out, and `head` is on the disk. */
  | { readonly type: "done"; readonly head: DatabaseHead }
  /** The receiver is not the member that `pair` and `to` address, for example because it has lost its data. */
  | { readonly type: "stranger" }
  | { readonly type: "failed"; readonly message: string };

export type PairReply = PairReplyBody & { readonly seq: number };

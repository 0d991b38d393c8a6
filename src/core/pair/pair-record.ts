// Defines the replicated record of a pair (a primary coordinator and its standby), and the rules that compare the
// data of these two members. The witness is the node that breaks ties between them. docs/internals.md explains the
// protocol. Pure.

import type { NodeId } from "../base/ids.ts";

/**
 * Permission for one member to continue without the other. The node `witness` grants it only once. If the witness is
 * the primary, the vote is stored on the primary's disk.
 */
export type Vote = { readonly id: string; readonly witness: NodeId };

export type PairRecord = {
  /** Distinguishes this pair from an earlier pair of the same machines. */
  readonly id: string;
  /** Increases each time a member continues without the other. A term has one primary. */
  readonly term: number;
  readonly primary: NodeId;
  readonly standby: NodeId;
  /**
   * With no vote, the primary works without its standby. With one vote, the members are paired. There are two votes
   * only while the first is being replaced by the second.
   */
  readonly votes: readonly Vote[];
  /** The witness that the user chose. While it is unreachable, another node acts as the witness. */
  readonly preferredWitness?: NodeId;
  /** The newest term that a user forced with `davit takeover`. */
  readonly forcedTerm?: number;
};

/** Describes the newest write in a member's database. */
export type DatabaseHead = {
  /** The pair record. Absent without a standby, and on a new standby until it has received the database. */
  readonly row?: PairRecord;
  /** Counts the writes since the pair record was created. */
  readonly position: number;
  /** The nonce of the newest epoch (coordinator start). It distinguishes two histories with the same position. */
  readonly epochNonce: string;
  readonly schema: number;
};

/** The content of MEMBER_FILE, which says which of the two members this machine is. The file is not replicated. */
export type MemberIdentity = { readonly pair: string; readonly node: NodeId };
export const MEMBER_FILE = "member.json";

export const PAIR_HEARTBEAT_MS = 500;
/** How long the primary may act (its lease) after it has sent a heartbeat that the standby answered. */
export const PRIMARY_LEASE_MS = 4_000;
/** The standby requests the votes after this long without a heartbeat: the lease plus a margin for clock drift. */
export const STANDBY_WAIT_MS = 4_100;
/**
 * The primary requests the votes after this long without an answer. This is shorter than the standby's wait, so a
 * broken connection between the two causes no takeover.
 */
export const PRIMARY_HEARTBEAT_TIMEOUT_MS = 1_500;
/** A standby that makes no progress with a write for this long counts as failed. */
export const WRITE_STALL_TIMEOUT_MS = 5_000;
/**
 * A member's own disk counts as hung after this long without progress. The primary then lets its lease expire, so a disk
 * that recovers within the rest of the lease causes no takeover.
 */
export const DISK_STALL_TIMEOUT_MS = 2_500;
/** A starting primary waits this long for the other member to report its term. */
export const START_WAIT_MS = 3_000;
/** A witness that a member has not reached for this long is replaced. */
export const WITNESS_TIMEOUT_MS = 6_000;

export function isPaired(pairRecord: PairRecord | undefined): boolean {
  return pairRecord !== undefined && pairRecord.votes.length > 0;
}

export function otherMember(pairRecord: PairRecord, self: NodeId): NodeId {
  return pairRecord.primary === self ? pairRecord.standby : pairRecord.primary;
}

/** Whether the standby needs the primary's help to take over, because a vote is stored on the primary's disk. */
export function hasVoteOnPrimary(pairRecord: PairRecord): boolean {
  return pairRecord.votes.some(({ witness }) => witness === pairRecord.primary);
}

/** Returns the pair record that a member writes once it has all votes of `pairRecord`. */
export function recordForSolePrimary(pairRecord: PairRecord, self: NodeId): PairRecord {
  return { ...pairRecord, term: pairRecord.term + 1, primary: self, standby: otherMember(pairRecord, self), votes: [] };
}

/** Returns the record that `davit takeover` writes. Skips one term, which the other member may already have used. */
export function recordForForcedTakeover(pairRecord: PairRecord, self: NodeId): PairRecord {
  const term = pairRecord.term + 2;
  return { ...recordForSolePrimary(pairRecord, self), term, forcedTerm: term };
}

export function isSamePairRecord(a: PairRecord | undefined, b: PairRecord | undefined): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

export function isSameData(a: DatabaseHead, b: DatabaseHead): boolean {
  return (
    a.position === b.position &&
    a.epochNonce === b.epochNonce &&
    a.schema === b.schema &&
    isSamePairRecord(a.row, b.row)
  );
}

/** Whether both databases have the same term and primary. Only then does a standby grant the primary's lease. */
export function isSameTerm({ row: a }: DatabaseHead, { row: b }: DatabaseHead): boolean {
  return a !== undefined && a.term === b?.term && a.primary === b.primary;
}

/** Whether a member with `localData` may store a primary's data, whose newest write is `sent`. */
export function acceptsData(localData: DatabaseHead, sent: DatabaseHead): boolean {
  if ((sent.row?.term ?? 0) > (localData.row?.term ?? 0)) return true;
  return isSameTerm(localData, sent) && sent.position >= localData.position;
}

/**
 * Why a primary must stop acting. `replaced`: the other member has a higher term. `tie`: both were forced to the same
 * term. `behind`: the standby has writes that the primary lacks, so the primary's data was reverted to an older state.
 */
export type StepDownReason = "replaced" | "tie" | "behind";

/** Returns why a primary with `localData` must step down in favour of the other member, or undefined if it need not. */
export function stepDownReason(localData: DatabaseHead, other: DatabaseHead): StepDownReason | undefined {
  if (localData.row === undefined || other.row === undefined || other.row.term < localData.row.term) return undefined;
  if (other.row.primary !== localData.row.primary) return other.row.term > localData.row.term ? "replaced" : "tie";
  return other.row.term > localData.row.term || other.position > localData.position ? "behind" : undefined;
}

/** Whether `localData` is from a term before a `davit takeover`. It may have changes and epochs that `winner` lacks. */
export function isSupersededByTakeover(localData: DatabaseHead, winner: DatabaseHead): boolean {
  return localData.row !== undefined && localData.row.term < (winner.row?.forcedTerm ?? 0);
}

/** Whether the member whose data is `loser` was the primary without a standby until `davit takeover` replaced it. */
export function wasSolePrimaryBeforeTakeover(loser: DatabaseHead, winner: DatabaseHead): boolean {
  return isSupersededByTakeover(loser, winner) && !isPaired(loser.row) && loser.row?.primary === winner.row?.standby;
}

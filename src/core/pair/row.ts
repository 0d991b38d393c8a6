// Defines the replicated row of a pair (a primary coordinator and its standby), and the rules that compare two members'
// data. docs/internals.md explains the protocol. Pure.

import type { NodeId } from "../model/ids.ts";

/** The right to continue alone, which `witness` gives once. If `witness` is the primary, it lies on that one's disk. */
export type Vote = { readonly id: string; readonly witness: NodeId };

export type PairRow = {
  /** Tells this pair from an earlier one of the same machines. */
  readonly id: string;
  /** Rises each time that a member continues alone. A term has one primary. */
  readonly term: number;
  readonly primary: NodeId;
  readonly standby: NodeId;
  /** None: the primary is alone. One: the members are paired. Two: the first is being replaced by the second. */
  readonly votes: readonly Vote[];
  /** The witness that the user chose. Another node stands in while it cannot be reached. */
  readonly preferredWitness?: NodeId;
  /** The newest term that began with `davit takeover`. */
  readonly forcedTerm?: number;
};

/** Describes the newest write in a member's database. */
export type Head = {
  /** Absent without a standby, and on a new standby before its first copy. */
  readonly row?: PairRow;
  /** Counts the writes since the row was created. */
  readonly position: number;
  /** The nonce of the newest epoch. It tells two histories with the same position apart. */
  readonly epochNonce: string;
  readonly schema: number;
};

/** The content of MEMBER_FILE, which is not replicated: which of the two members this machine is. */
export type MemberIdentity = { readonly pair: string; readonly node: NodeId };
export const MEMBER_FILE = "member.json";

export const PAIR_HEARTBEAT_MS = 500;
/** The primary's lease, from when it sent a heartbeat that the standby answered. */
export const PRIMARY_LEASE_MS = 4_000;
/** The standby asks for the votes after this much silence. It exceeds the lease by more than two clocks drift. */
export const STANDBY_WAIT_MS = 4_100;
/** The primary asks for the votes after this much silence. It asks first, so a cut link causes no takeover. */
export const PRIMARY_WAIT_MS = 1_500;
/** A disk or a standby that makes no progress with a write for this long counts as failed. */
export const WRITE_WAIT_MS = 5_000;
/** A starting primary waits this long for the other member's term. */
export const START_WAIT_MS = 3_000;
/** A witness that a member has not reached for this long is replaced. */
export const WITNESS_WAIT_MS = 6_000;

export function isPaired(row: PairRow | undefined): boolean {
  return row !== undefined && row.votes.length > 0;
}

export function otherMember(row: PairRow, self: NodeId): NodeId {
  return row.primary === self ? row.standby : row.primary;
}

/** Whether the standby needs the primary's help to take over, because a vote lies on the primary's disk. */
export function hasVoteOnPrimary(row: PairRow): boolean {
  return row.votes.some(({ witness }) => witness === row.primary);
}

/** Returns the row that a member writes once it has all votes of `row`. */
export function aloneRow(row: PairRow, self: NodeId): PairRow {
  return { ...row, term: row.term + 1, primary: self, standby: otherMember(row, self), votes: [] };
}

/** Returns the row of `davit takeover`. The other member may have continued with the next term, so it skips that. */
export function forcedRow(row: PairRow, self: NodeId): PairRow {
  const term = row.term + 2;
  return { ...aloneRow(row, self), term, forcedTerm: term };
}

export function isSameRow(a: PairRow | undefined, b: PairRow | undefined): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

export function isSameData(a: Head, b: Head): boolean {
  return a.position === b.position && a.epochNonce === b.epochNonce && a.schema === b.schema && isSameRow(a.row, b.row);
}

/** Whether both have the same term and primary. Only then does a standby grant the primary's lease. */
export function isSameTerm({ row: a }: Head, { row: b }: Head): boolean {
  return a !== undefined && a.term === b?.term && a.primary === b.primary;
}

/** Whether a member with `own` may store a primary's data, which ends at `sent`. */
export function acceptsData(own: Head, sent: Head): boolean {
  if ((sent.row?.term ?? 0) > (own.row?.term ?? 0)) return true;
  return isSameTerm(own, sent) && sent.position >= own.position;
}

/**
 * Why a primary must stop acting. `replaced`: the other member has a higher term. `tie`: both were forced to the same
 * term. `behind`: its standby has writes that it lacks, so its own data was set back.
 */
export type YieldReason = "replaced" | "tie" | "behind";

/** Returns why a primary with `own` must yield to the other member, or undefined if it need not. */
export function yieldReason(own: Head, other: Head): YieldReason | undefined {
  if (own.row === undefined || other.row === undefined || other.row.term < own.row.term) return undefined;
  if (other.row.primary !== own.row.primary) return other.row.term > own.row.term ? "replaced" : "tie";
  return other.row.term > own.row.term || other.position > own.position ? "behind" : undefined;
}

/** Whether `davit takeover` has overruled this data. It may then have changes and epochs that `winner` lacks. */
export function isOverruled(own: Head, winner: Head): boolean {
  return own.row !== undefined && own.row.term < (winner.row?.forcedTerm ?? 0);
}

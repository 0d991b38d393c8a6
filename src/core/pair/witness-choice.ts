// Chooses the witness: the node that stores the vote that breaks a tie between the primary and the standby coordinator
// (the members of the pair). The choice depends on which nodes both members can reach. A vote is replaced in two
// writes: first the pair's record lists the old and the new vote, then only the new one. Pure.

import type { NodeId } from "../base/ids.ts";
import type { PairRecord } from "./pair-record.ts";

/** What one member knows about the nodes' agents. */
export type NodeReachability = {
  /** The nodes that answer now and can be a witness, sorted by name. */
  readonly witnesses: readonly NodeId[];
  /** The witnesses in the pair record that have not answered for WITNESS_TIMEOUT_MS. */
  readonly lost: readonly NodeId[];
  /** The nodes to which the last connection failed. */
  readonly unreached: readonly NodeId[];
};

export type WitnessChoiceInput = {
  readonly pairRecord: PairRecord;
  readonly primary: NodeReachability;
  readonly standby: NodeReachability;
  /** The witness has already given the newest vote to a member, or has no record of that vote. */
  readonly isVoteUnusable: boolean;
};

export type VoteStep = { readonly kind: "dropOld" } | { readonly kind: "create"; readonly witness: NodeId };

/** Returns the next change of the votes, if one is needed. Call only after the standby has confirmed `pairRecord`. */
export function nextVoteStep(input: WitnessChoiceInput): VoteStep | undefined {
  const { pairRecord, primary, standby, isVoteUnusable } = input;
  if (pairRecord.votes.length > 1) return { kind: "dropOld" };
  const candidates = commonWitnesses(input);
  const best = candidates.find((id) => id === pairRecord.preferredWitness) ?? candidates[0];
  const createVoteStep = { kind: "create", witness: best ?? pairRecord.primary } as const;
  const currentWitness = pairRecord.votes[0]?.witness;
  if (currentWitness === undefined || isVoteUnusable) return createVoteStep;
  if (currentWitness === pairRecord.primary) return best === undefined ? undefined : createVoteStep;
  const lostCount = [primary, standby].filter(({ lost }) => lost.includes(currentWitness)).length;
  // A witness that one member still reaches is better than none.
  if (best === undefined) return lostCount === 2 ? createVoteStep : undefined;
  const isBetter = lostCount > 0 || best === pairRecord.preferredWitness;
  return isBetter && best !== currentWitness ? createVoteStep : undefined;
}

/** Whether either member could get the vote now. */
export function isVoteAvailable(input: WitnessChoiceInput): boolean {
  const [vote, second] = input.pairRecord.votes;
  return (
    vote !== undefined && second === undefined && !input.isVoteUnusable && commonWitnesses(input).includes(vote.witness)
  );
}

function commonWitnesses({ pairRecord, primary, standby }: WitnessChoiceInput): readonly NodeId[] {
  return primary.witnesses.filter(
    (id) => id !== pairRecord.primary && id !== pairRecord.standby && standby.witnesses.includes(id),
  );
}

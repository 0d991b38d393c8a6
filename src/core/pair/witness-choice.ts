// Decides where the vote of a pair lies, from what both members can reach. A vote is replaced in two writes: first the
// row names the old and the new one, then only the new one. Pure.

import type { NodeId } from "../model/ids.ts";
import type { PairRow } from "./row.ts";

/** What one member knows about the nodes' agents. */
export type Reach = {
  /** The nodes that answer now and can be a witness, sorted by name. */
  readonly witnesses: readonly NodeId[];
  /** The witnesses in the row that have not answered for WITNESS_WAIT_MS. */
  readonly lost: readonly NodeId[];
  /** The nodes to which the last connection failed. */
  readonly unreached: readonly NodeId[];
};

export type WitnessFacts = {
  readonly row: PairRow;
  readonly primary: Reach;
  readonly standby: Reach;
  /** The witness has given the newest vote away, or does not know it. */
  readonly isVoteSpent: boolean;
};

export type VoteStep = { readonly kind: "dropOld" } | { readonly kind: "create"; readonly witness: NodeId };

/** Returns the next change of the votes, if one is needed. Call it only when the standby has confirmed the row. */
export function nextVoteStep(facts: WitnessFacts): VoteStep | undefined {
  const { row, primary, standby, isVoteSpent } = facts;
  if (row.votes.length > 1) return { kind: "dropOld" };
  const candidates = commonWitnesses(facts);
  const best = candidates.find((id) => id === row.preferredWitness) ?? candidates[0];
  const create = { kind: "create", witness: best ?? row.primary } as const;
  const current = row.votes[0]?.witness;
  if (current === undefined || isVoteSpent) return create;
  if (current === row.primary) return best === undefined ? undefined : create;
  const lostCount = [primary, standby].filter(({ lost }) => lost.includes(current)).length;
  // A witness that one member still reaches is better than none.
  if (best === undefined) return lostCount === 2 ? create : undefined;
  const isBetter = lostCount > 0 || best === row.preferredWitness;
  return isBetter && best !== current ? create : undefined;
}

/** Whether either member could get the vote now. */
export function isVoteAvailable(facts: WitnessFacts): boolean {
  const [vote, second] = facts.row.votes;
  return (
    vote !== undefined && second === undefined && !facts.isVoteSpent && commonWitnesses(facts).includes(vote.witness)
  );
}

function commonWitnesses({ row, primary, standby }: WitnessFacts): readonly NodeId[] {
  return primary.witnesses.filter((id) => id !== row.primary && id !== row.standby && standby.witnesses.includes(id));
}

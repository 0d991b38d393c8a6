// Lets the agent be the witness of a pair (a primary coordinator and its standby). The witness casts the deciding
// vote on which of the two is the primary. It stores only votes on its disk, and learns nothing about the cluster.

import { checkClaims } from "#auth/claims.ts";
import { VoteStore, VOTES_FILE } from "#core/pair/vote-store.ts";
import type { AgentDisk } from "../os/disk.ts";
import type { SharedSessionState } from "./shared.ts";

export function createVoteStore(disk: AgentDisk, newId: () => string): VoteStore {
  return new VoteStore({ read: () => disk.read(VOTES_FILE), write: (text) => disk.write(VOTES_FILE, text), newId });
}

/** Rejects with `unauthenticated` or `forbidden` unless the cluster's key signed the token for this connection. */
export async function checkVoteToken(
  { verifier, nodeId }: SharedSessionState,
  token: string,
  challenge: string,
): Promise<void> {
  checkClaims(await verifier.verify(token), { audience: nodeId, scope: "agent:vote", challenge });
}

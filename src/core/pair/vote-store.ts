// Stores the votes of a witness, the tie-breaker between the primary and the standby coordinator. Each vote is granted
// once, durably, to the first coordinator that asks. An unknown vote is refused, so a witness that loses its file can
// block a takeover but never allow two. The witness is an agent, or the primary itself if there is no third node.

import { SerialQueue } from "../model/serial-queue.ts";

export const VOTES_FILE = "votes.json";
/** Only the newest two votes can be in use (see `PairRecord.votes`). This many still fit into one disk sector. */
const MAX_STORED_VOTES = 6;

/** `holder` is the member that has the vote. It is absent while the vote is free. */
export type StoredVote = { readonly id: string; readonly holder?: string };

export type VoteAction =
  /** The witness chooses the id, so that no late request can bring a forgotten vote back. */
  | { readonly kind: "create" }
  | { readonly kind: "check"; readonly id: string }
  | { readonly kind: "take"; readonly id: string; readonly member: string };

export type VoteStoreInput = {
  readonly read: () => Promise<string | undefined>;
  /** Writes atomically. The text is on disk when this resolves. */
  readonly write: (text: string) => Promise<void>;
  readonly newId: () => string;
};

export class VoteStore {
  readonly #input: VoteStoreInput;
  readonly #queue = new SerialQueue();

  constructor(input: VoteStoreInput) {
    this.#input = input;
  }

  /** Resolves with the vote as it is after the action, or with undefined if it is unknown. */
  run(action: VoteAction): Promise<StoredVote | undefined> {
    return this.#queue.run(() => this.#run(action));
  }

  async #run(action: VoteAction): Promise<StoredVote | undefined> {
    const { read, write, newId } = this.#input;
    const votes = parseVotes(await read());
    if (action.kind === "create") {
      const created = { id: newId() };
      await write(JSON.stringify([...votes, created].slice(-MAX_STORED_VOTES)));
      return created;
    }
    const vote = votes.find(({ id }) => id === action.id);
    if (vote === undefined || action.kind === "check") return vote;
    const grantedVote = { id: vote.id, holder: vote.holder ?? action.member };
    // Write even if the vote was already granted, because a killed process may have left the file unsynced.
    await write(JSON.stringify(votes.map((other) => (other === vote ? grantedVote : other))));
    return grantedVote;
  }
}

/** A damaged file counts as empty. The primary then replaces its vote. */
function parseVotes(text = "[]"): readonly StoredVote[] {
  try {
    const votes: unknown = JSON.parse(text);
    return Array.isArray(votes) ? (votes as StoredVote[]) : [];
  } catch {
    return [];
  }
}

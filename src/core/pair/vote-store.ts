// Stores the votes of a witness, the tie-breaker between the primary and the standby coordinator. The witness gives
// each vote to the first coordinator that asks, and records that on disk. It refuses a vote that it does not know. So a
// witness that loses its file can block a takeover, but can never give one vote to both coordinators. The witness is an
// agent, or the primary itself if there is no third node.

import { SerialQueue } from "../base/serial-queue.ts";

export const VOTES_FILE = "votes.json";
/** Only the newest two votes can be in use (see `PairRecord.votes`). Six votes still fit into one disk sector. */
const MAX_STORED_VOTES = 6;

/** `holder` is the coordinator that has the vote. The field is absent while the vote is free. */
export type StoredVote = { readonly id: string; readonly holder?: string };

export type VoteAction =
  /** The witness chooses the id, so that no late request can recreate a vote that the witness has dropped. */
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

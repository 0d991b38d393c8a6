// Defines the fencing token: a number that rises each time a task is placed on a node. Only tasks with a lease (a
// time-limited right to run) get a token. Storage that remembers the highest token can refuse an older writer, even a
// writer whose machine was paused (Kleppmann, 2016). Pure.

export const FENCING_TOKEN_VARIABLE = "DAVIT_FENCING_TOKEN";

/** The token's last digits hold the revision. With 12, a signed 64-bit integer has room for nine million epochs. */
const REVISION_DIGITS = 12;

/**
 * The epoch counts the coordinator's starts, and the revision counts its commits. The epoch comes first, because
 * restoring a backup lowers the revision.
 */
export function fencingToken(epoch: number, revision: number): string {
  return `${epoch}${String(revision).padStart(REVISION_DIGITS, "0")}`;
}

// Defines the fencing token of a task with a lease: a number that rises with each placement. Storage that remembers the
// highest token can refuse an older writer, even one whose machine was paused (Kleppmann, 2016). Pure.

export const FENCING_TOKEN_VARIABLE = "DAVIT_FENCING_TOKEN";

/** Leaves room for nine million epochs in a signed 64-bit integer. */
const REVISION_DIGITS = 12;

/** The epoch (the number of the coordinator's run) comes first, because restoring a backup lowers the revision. */
export function fencingToken(epoch: number, revision: number): string {
  return `${epoch}${String(revision).padStart(REVISION_DIGITS, "0")}`;
}

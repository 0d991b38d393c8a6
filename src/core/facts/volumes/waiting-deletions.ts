// Decides whether a deletion that has waited may still happen. A deletion applies only to the data that the user saw
// when asking for it. In doubt the data stays, because the user can simply ask again. Pure.

/** Compares a volume's files on one node with an earlier time. */
export type FilesSince = {
  readonly files: number;
  /** The number of files that have not been modified since. */
  readonly olderFiles: number;
  /** Whether anything was written, renamed or deleted since. */
  readonly isChanged: boolean;
};

/** Returns why the data must stay, if it must. For old data, `current` is the data that made it unnecessary. */
export function changeSinceRequest(data: FilesSince, current: FilesSince | undefined): string | undefined {
  if (data.files === 0) return undefined;
  if (data.isChanged) return "its files have changed since the request";
  return current?.isChanged === true && current.olderFiles < data.files / 2
    ? "the current data may have been emptied or rewritten since the request"
    : undefined;
}

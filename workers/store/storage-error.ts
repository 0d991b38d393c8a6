// Translates SQLite and disk errors into messages with a hint for the user.

import { DavitError, DiskFullError, reasonOf } from "#core/base/errors.ts";

/** Matches a write that failed for lack of space. SQLite rolls the whole transaction back in that case. */
const DISK_FULL = /SQLITE_FULL|disk is full|ENOSPC/i;
const KNOWN_ERRORS: readonly (readonly [RegExp, string, string])[] = [
  [
    /SQLITE_READONLY|readonly|read-only|EACCES.*, access/i,
    "the file is read-only",
    "make the data directory and davit.db writable for the user that runs `davit up`",
  ],
  [
    /SQLITE_CANTOPEN|unable to open/i,
    "the file cannot be opened",
    "check that the data directory exists and that the user that runs `davit up` may write there",
  ],
  [
    /SQLITE_CORRUPT|SQLITE_NOTADB|malformed|not a database/i,
    "the file is damaged",
    "keep the damaged file, and restore the newest backup made with `davit backup`; running containers are not affected",
  ],
  [
    /SQLITE_BUSY|locked/i,
    "another program has the database open",
    "close that program: only the coordinator may open its database",
  ],
  [
    /SQLITE_IOERR|disk I\/O/i,
    "the disk reports an error",
    "check the disk in the kernel's log (dmesg), then start again",
  ],
];

/** Converts a thrown value to a `storage_failed` error. A DavitError is returned unchanged. */
export function storageError(thrown: unknown, path: string): DavitError {
  if (thrown instanceof DavitError) return thrown;
  const code = (thrown as { code?: unknown }).code;
  const text = `${typeof code === "string" ? code : ""} ${reasonOf(thrown)}`;
  if (DISK_FULL.test(text))
    return new DiskFullError(`cannot write to ${path}: the disk is full (${reasonOf(thrown)})`, {
      hint: "free some space on the file system of the data directory, then try again. Nothing that was saved is lost",
      cause: thrown,
    });
  const knownError = KNOWN_ERRORS.find(([pattern]) => pattern.test(text));
  const description = knownError === undefined ? "the database reports an error" : knownError[1];
  return new DavitError("storage_failed", `cannot use ${path}: ${description} (${reasonOf(thrown)})`, {
    hint: knownError?.[2] ?? "start the coordinator again. If this does not help, check the disk",
    cause: thrown,
  });
}

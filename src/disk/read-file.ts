// Reads files that may be missing. Each function says which failures it hides, because a file that cannot be read is not
// always as harmless as one that does not exist.

import { readFileSync } from "node:fs";

export function isMissingFileError(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === "ENOENT";
}

/** Resolves with undefined if the file or folder does not exist. Other errors reject. */
export function ifExists<Result>(read: Promise<Result>): Promise<Result | undefined> {
  return read.catch((error: unknown) => (isMissingFileError(error) ? undefined : Promise.reject(error)));
}

/** Returns undefined if the file does not exist. Other errors are thrown. */
export function readIfExistsSync(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if (isMissingFileError(error)) return undefined;
    throw error;
  }
}

/** Returns undefined after any error, as when a process has exited and its files in /proc are gone. */
export function tryRead<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Returns "" after any error. */
export function readTextOrEmpty(path: string, encoding: BufferEncoding = "utf8"): string {
  return tryRead(() => readFileSync(path, encoding)) ?? "";
}

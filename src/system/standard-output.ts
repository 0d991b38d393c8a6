// Writes to standard output and reports a failed write. The error would otherwise be lost when the process exits.

import { DavitError } from "#core/base/errors.ts";

/**
 * Resolves once the data is written, and rejects if it cannot be written. Exits silently if the reader has closed the
 * pipe, as in `davit ps | head`. Avoids Bun.write, which writes some data twice when a pipe is full.
 */
export function writeStdout(data: string | Uint8Array): Promise<void> {
  // The write callback below handles errors. The stream also emits them as events, which would crash the process
  // without a listener.
  if (process.stdout.listenerCount("error") === 0) process.stdout.on("error", () => undefined);
  return new Promise((resolve, reject) => {
    process.stdout.write(data, (error?: NodeJS.ErrnoException | null) => {
      if (!error) resolve();
      else if (error.code === "EPIPE") process.exit(0);
      else reject(writeFailure(error));
    });
  });
}

function writeFailure({ code, message }: NodeJS.ErrnoException): DavitError {
  const reason = code === "ENOSPC" ? "the disk is full" : message;
  return new DavitError("internal", `cannot write to standard output: ${reason}`, {
    hint: "do not use the output: it is incomplete. Free some space or write the output elsewhere. Changes that the command has already made stay in effect",
  });
}

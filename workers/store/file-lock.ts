// Ensures that only one coordinator uses a data directory, with an exclusive flock on a file that contains the owner's
// pid. The kernel releases the lock when the process exits for any reason.

import { dlopen, FFIType } from "bun:ffi";
import { closeSync, ftruncateSync, openSync, readFileSync, writeSync } from "node:fs";
import { DavitError } from "#core/base/errors.ts";

const LOCK_EXCLUSIVE_NONBLOCKING = 2 | 4;

/**
 * Takes the lock and returns a function that releases it. Throws `conflict` with the owner's pid if the lock is taken.
 */
export function lockFile(path: string): () => void {
  const fd = openSync(path, "a+", 0o600);
  const libc = dlopen(process.platform === "darwin" ? "libSystem.B.dylib" : "libc.so.6", {
    flock: { args: [FFIType.i32, FFIType.i32], returns: FFIType.i32 },
  });
  if (libc.symbols.flock(fd, LOCK_EXCLUSIVE_NONBLOCKING) !== 0) {
    const ownerPid = readFileSync(path, "utf8").trim();
    closeSync(fd);
    throw new DavitError(
      "conflict",
      `cannot open the data directory: another coordinator (pid ${ownerPid || "unknown"}) uses it`,
      {
        hint: "to start a Compose file on the running coordinator, use `davit deploy`. A second coordinator needs another --data-dir",
      },
    );
  }
  ftruncateSync(fd, 0);
  writeSync(fd, `${process.pid}\n`);
  return () => closeSync(fd);
}

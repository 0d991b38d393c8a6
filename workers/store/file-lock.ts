// Ensures that only one coordinator uses a data directory, with an exclusive flock on a file that contains the holder's
// pid. The kernel releases the lock when the process exits for any reason.

import { dlopen, FFIType } from "bun:ffi";
import { closeSync, ftruncateSync, openSync, readFileSync, writeSync } from "node:fs";
import { DavitError } from "../../src/core/model/errors.ts";

const LOCK_EXCLUSIVE_NONBLOCKING = 2 | 4;

/**
 * Takes the lock and returns a function that releases it. Throws `conflict` with the holder's pid if the lock is taken.
 */
export function lockFile(path: string): () => void {
  const file = openSync(path, "a+", 0o600);
  const libc = dlopen(process.platform === "darwin" ? "libSystem.B.dylib" : "libc.so.6", {
    flock: { args: [FFIType.i32, FFIType.i32], returns: FFIType.i32 },
  });
  if (libc.symbols.flock(file, LOCK_EXCLUSIVE_NONBLOCKING) !== 0) {
    const holder = readFileSync(path, "utf8").trim();
    closeSync(file);
    throw new DavitError(
      "conflict",
      `cannot open the data directory: another coordinator (pid ${holder || "unknown"}) uses it`,
      {
        hint: "to start a Compose file on the running coordinator, use davit deploy. A second coordinator needs another --data-dir",
      },
    );
  }
  ftruncateSync(file, 0);
  writeSync(file, `${process.pid}\n`);
  return () => closeSync(file);
}

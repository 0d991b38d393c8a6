// Helps servers to listen on a Unix socket that only its owner, and perhaps one group, can use. The socket is created in
// a folder that only the owner can enter, and then moved into place. So nobody else connects before its mode is set.

import { chmodSync, chownSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";

export type StagedSocket = Disposable & {
  /** Where the server must listen. */
  readonly tempPath: string;
  /** Moves the socket to its final path. */
  readonly publish: (groupId?: number) => void;
};

export function stageSocket(path: string): StagedSocket {
  const folder = mkdtempSync(`${path}.`);
  const tempPath = join(folder, "s");
  return {
    tempPath,
    publish: (groupId) => {
      if (groupId !== undefined) chownSync(tempPath, -1, groupId);
      chmodSync(tempPath, groupId === undefined ? 0o600 : 0o660);
      renameSync(tempPath, path);
    },
    [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }),
  };
}

export function listenError(address: string, cause: unknown): DavitError {
  return new DavitError("unavailable", `cannot listen on ${address}: ${reasonOf(cause)}`, {
    hint: "see which program uses it (`ss -lp`), or choose another address with --listen",
    cause,
  });
}

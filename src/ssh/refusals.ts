// Identifies the login failures on a known host that are permanent, so that a retry cannot help.

import { DavitError, type ErrorKind } from "../core/model/errors.ts";

/**
 * `no-access`: the right host no longer accepts the key. `other-host`: the host at this address has a different host
 * key.
 */
export type FinalRefusal = "no-access" | "other-host";

const FINAL: Partial<Readonly<Record<ErrorKind, FinalRefusal>>> = {
  ssh_keys_refused: "no-access",
  host_key_changed: "other-host",
};

export function finalRefusal(error: unknown): FinalRefusal | undefined {
  return error instanceof DavitError && error.kind !== undefined ? FINAL[error.kind] : undefined;
}

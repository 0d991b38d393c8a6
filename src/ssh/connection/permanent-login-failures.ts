// Detects whether a login to a known host has failed permanently. A retry cannot fix such a failure.

import { DavitError, type ErrorKind } from "#core/base/errors.ts";

/**
 * `key-rejected`: the host is the expected one, but rejects the login key. `host-key-changed`: the host at this address
 * has a different host key.
 */
export type PermanentLoginFailure = "key-rejected" | "host-key-changed";

const FAILURE_BY_ERROR_KIND: Partial<Readonly<Record<ErrorKind, PermanentLoginFailure>>> = {
  ssh_keys_refused: "key-rejected",
  host_key_changed: "host-key-changed",
};

export function permanentLoginFailure(error: unknown): PermanentLoginFailure | undefined {
  return error instanceof DavitError && error.kind !== undefined ? FAILURE_BY_ERROR_KIND[error.kind] : undefined;
}

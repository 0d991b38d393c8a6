// Builds and reads the error that refuses a command for its dangers. Pure.

import { type Danger, DavitError } from "./errors.ts";

/** The message has all sentences, for clients that show nothing else. `hint` says how to agree. */
export function dangersError(
  dangers: readonly Danger[],
  hint: string | undefined,
  outcome = "nothing was changed",
): DavitError {
  const message = `${outcome}: ${dangers.map((danger) => danger.message).join("; ")}`;
  return new DavitError("conflict", message, { kind: dangers[0]?.kind, dangers, hint });
}

export function dangersOf(thrown: unknown): readonly Danger[] {
  return thrown instanceof DavitError ? thrown.dangers : [];
}

// Defines assertions for davit's internal invariants. A failure is a bug in davit, never a user error: the process
// exits and reloads its state when it restarts.

export const BROKEN_INVARIANT = "invariant broken";

/** Throws if the condition is false. */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Error(`${BROKEN_INVARIANT}: ${message}`);
}

/** Use this in the default case of a switch over a union, so that a missing case is a type error. */
export function assertNever(value: never): never {
  throw new Error(`unexpected value: ${JSON.stringify(value)}`);
}

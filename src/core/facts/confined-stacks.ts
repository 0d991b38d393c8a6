// Tells which confined tokens cover a stack. Such a token is restricted to the stacks that match its pattern, and its
// owner may be a stranger, so some decisions treat those stacks with more care. Pure.

import { matchesStack } from "../model/stack-name.ts";
import type { State } from "../model/world.ts";

/** Returns the stack names and patterns of these tokens. An ended token counts too, because its services run on. */
export function confinedPatternsOf(
  { userToken }: Pick<State, "userToken">,
  stack: string | undefined,
): readonly string[] {
  const patterns = [...userToken.values()].flatMap((token) => (token.confined ? (token.stack ?? []) : []));
  return [...new Set(patterns)].filter((pattern) => matchesStack(pattern, stack));
}

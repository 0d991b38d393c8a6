// Tells which confined tokens cover a stack. Such a token's owner may be a stranger, so some decisions treat those
// stacks with more care. Pure.

import { listOf } from "../../model/lists.ts";
import type { ServiceVersion } from "../../model/records.ts";
import { matchesStack } from "../../model/services/stack-name.ts";
import type { State } from "../../model/world.ts";

/** Returns the stack names and patterns of these tokens. An ended token counts too, because its services run on. */
export function confinedPatternsOf(
  { userToken }: Pick<State, "userToken">,
  stack: string | undefined,
): readonly string[] {
  const patterns = [...userToken.values()].flatMap((token) => (token.confined ? (token.stack ?? []) : []));
  return [...new Set(patterns)].filter((pattern) => matchesStack(pattern, stack));
}

/** Whether a confined token reads the texts about `stack`, but may not see the stack `other`. */
export function isHiddenFrom(state: State, stack: string | undefined, other: string | undefined): boolean {
  return confinedPatternsOf(state, stack).some((pattern) => !matchesStack(pattern, other));
}

/** Whether one of the tokens that cover the stack is more than a viewer. */
export function hasConfinedWriter({ userToken }: Pick<State, "userToken">, stack: string | undefined): boolean {
  return userToken
    .values()
    .some((token) => token.confined === true && token.role !== "viewer" && matchesStack(token.stack ?? "", stack));
}

/** The nodes do not know who wrote a version, so one that a restore has found on them may be a token's too. */
export function mayBeTokenVersion(state: Pick<State, "userToken">, version: ServiceVersion): boolean {
  if (version.isFromConfinedToken === true) return true;
  return version.isRebuiltFromTasks === true && hasConfinedWriter(state, version.spec.stack);
}

/** Returns the stacks that a confined token can change. An ended token counts too, because its services run on. */
export function confinedStacks(state: State): readonly string[] {
  if (!state.userToken.values().some(({ confined }) => confined)) return [];
  // The tasks of a removed service may still be running.
  const specs = [...state.serviceVersion.values()].map(({ spec }) => spec);
  const records = [...specs, ...state.volume.values(), ...state.network.values(), ...state.secret.values()];
  const leftData = listOf(state, "removedVolume");
  const stacks = new Set(
    [...records, ...leftData, ...state.volumeDeletion.values()].flatMap(({ stack }) => stack ?? []),
  );
  return [...stacks].filter((stack) => hasConfinedWriter(state, stack));
}

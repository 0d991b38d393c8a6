// Implements conditional changes (If-Match), which apply only if the object is unchanged since the caller read it. Each
// record has an index, a number that changes whenever the record does, like an ETag. A stack's index is a hash over the
// stack's records. Pure.

import type { Change } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { checkRecordVersion, type IfMatch } from "./change-set.ts";
import type { Command, CommandContext } from "./command.ts";

/**
 * Makes a command fail with `out_of_sequence` if `find` returns no record, or one whose index differs from `ifMatch`.
 */
export function ifUnchanged<Result>(
  subject: string,
  ifMatch: IfMatch | undefined,
  find: (state: State, context: CommandContext) => { readonly index: number } | undefined,
  command: Command<Result>,
): Command<Result> {
  return (state, context) => {
    if (ifMatch !== undefined) checkRecordVersion(subject, find(state, context), ifMatch);
    return command(state, context);
  };
}

/** Makes a command conditional on the index of a whole stack, and adds the stack's new index to its result. */
export function ifStackUnchanged<Result extends object>(
  name: string,
  ifMatch: IfMatch | undefined,
  command: Command<Result>,
): Command<Result & { readonly index?: number }> {
  const conditionalCommand = ifUnchanged(
    `stack ${name}`,
    ifMatch,
    (state, { hash }) => stackIndex(state, name, hash),
    command,
  );
  return (state, context) => {
    const outcome = conditionalCommand(state, context);
    return { ...outcome, result: { ...outcome.result, ...stackIndex(state, name, context.hash, outcome.changes) } };
  };
}

const STACK_RECORD_KINDS = ["service", "network", "volume"] as const;
/** 12 hex digits are 48 bits, which fit the 15 decimal digits that If-Match accepts. */
const INDEX_HEX_DIGITS = 12;

/**
 * Returns a number that changes whenever a service, network or volume of the stack changes, or undefined if the stack
 * has no service. With `changes`, returns the number as it will be after those changes.
 */
export function stackIndex(
  state: State,
  name: string,
  hash: CommandContext["hash"],
  changes: readonly Change[] = [],
): { readonly index: number } | undefined {
  const indexes = new Map<string, number>();
  for (const kind of STACK_RECORD_KINDS)
    for (const { id, stack, index } of state[kind].values()) if (stack === name) indexes.set(`${kind}/${id}`, index);
  for (const change of changes) {
    if (change.kind !== "service" && change.kind !== "network" && change.kind !== "volume") continue;
    if (change.op === "delete") indexes.delete(`${change.kind}/${change.id}`);
    else if (change.record.stack === name) indexes.set(`${change.kind}/${change.record.id}`, change.record.index);
  }
  const parts = [...indexes].map(([key, index]) => `${key}@${index}`).sort();
  if (!parts.some((part) => part.startsWith("service/"))) return undefined;
  return { index: Number.parseInt(hash(parts.join(" ")).slice(0, INDEX_HEX_DIGITS), 16) };
}

// Defines the command that adds and removes the grants of a stack. A grant lets confined tokens use something that is
// otherwise refused, such as a port. Grants outlive their stack. Pure.

import { DavitError } from "../../base/errors.ts";
import { checkGrant, isGranted, type StackGrants } from "../../model/access/grants.ts";
import { deleteEntry, listOf, putEntry } from "../../model/lists.ts";
import { isStackPattern, matchesStack, STACK_NAME_RULE } from "../../model/services/stack-name.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, unchanged } from "../base/command.ts";

/** The limit for all stacks together. */
const MAX_GRANTS = 5_000;

export type GrantChange = { readonly add?: readonly string[]; readonly remove?: readonly string[] };

/**
 * `stack` is a name or a pattern. Throws `invalid_input` or `too_large`. Throws `not_found` if `remove` lists a grant
 * that the stack does not have.
 */
export function changeGrants(stack: string, { add = [], remove = [] }: GrantChange): Command<StackGrants> {
  return (state) => {
    if (!isStackPattern(stack))
      throw new DavitError("invalid_input", `cannot change grants: '${stack}' is not the name of a stack`, {
        hint: `${STACK_NAME_RULE}. A * at the end covers all stacks that start so`,
      });
    for (const grant of add) checkGrant(grant);
    const others = listOf(state, "stackGrants").filter((entry) => entry.stack !== stack);
    const before = state.stackGrants.get(stack)?.entry.grants ?? [];
    const absent = remove.find((grant) => !before.includes(grant));
    if (absent !== undefined) throw absentGrantError(state, stack, absent);
    const grants = [...new Set([...before, ...add])].filter((grant) => !remove.includes(grant)).toSorted();
    const added = grants.filter((grant) => !before.includes(grant));
    if (added.length + remove.length === 0) return unchanged({ stack, grants });
    if (others.flatMap((entry) => entry.grants).length + grants.length > MAX_GRANTS)
      throw new DavitError("too_large", `cannot add grants: a cluster can have at most ${MAX_GRANTS}`, {
        hint: "remove grants that no stack needs, or replace several with one that has a *",
      });
    const changeSet = new ChangeSet();
    changeSet.addChange((grants.length === 0 ? deleteEntry : putEntry)("stackGrants", { stack, grants }));
    const subject = { kind: "stack", id: stack, name: stack };
    for (const [verb, changed] of Object.entries({ added, removed: remove }))
      if (changed.length > 0)
        changeSet.addEvent({
          type: `grant.${verb}`,
          subject,
          message: `grants of ${stack} ${verb}: ${changed.join(" ")}`,
        });
    return changeSet.finish({ stack, grants });
  };
}

function absentGrantError(state: State, stack: string, grant: string): DavitError {
  const covering = describeCoveringGrant(state, stack, grant);
  const reason = covering === undefined ? "does not have this grant" : `has it through ${covering}`;
  return new DavitError("not_found", `cannot remove ${grant.slice(0, 80)}: ${stack} ${reason}`, {
    hint:
      covering === undefined
        ? "list the grants: `davit grant ls`"
        : "add narrower grants for what should stay, then remove that one",
  });
}

/** Names a grant that includes this one, and belongs to the stack or to a pattern that covers it. */
export function describeCoveringGrant(state: State, stack: string, grant: string): string | undefined {
  for (const entry of listOf(state, "stackGrants")) {
    if (!matchesStack(entry.stack, stack)) continue;
    const covering = entry.grants.find((one) => isGranted([one], grant));
    if (covering !== undefined) return `the grant ${covering} of ${entry.stack}`;
  }
  return undefined;
}

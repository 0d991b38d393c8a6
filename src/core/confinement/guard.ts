// Checks the commands of all callers inside their commit. The rule: no commit adds an exposure (see exposure.ts),
// except the removal of a grant. What a service already has is never refused, so it can always be stopped, scaled and
// restarted. A confined token's own commands have passed the stricter check of confine.ts before. Pure.

import { checkLimits } from "../commands/access/limits.ts";
import type { Command } from "../commands/base/command.ts";
import { throwIfInvalid } from "../commands/checks/validation-error.ts";
import { confinedStacks } from "../facts/access/confined-stacks.ts";
import { stateAfter } from "../model/draft-state.ts";
import { disputedNames } from "./disputed-names.ts";
import { type Commit, type Exposure, refusalOf } from "./exposure.ts";
import { recordFormerNames } from "./former-names.ts";
import { addedSettings, newSecretValues, sharedNames } from "./new-exposures.ts";
import { NOTHING_SUPPLIED, withOrigin } from "./token-content.ts";

/** Makes a command record what confined tokens write, and throw if it adds an exposure or exceeds a limit. */
export function guarded<Result>(command: Command<Result>): Command<Result> {
  return (before, context) => {
    let supplied = NOTHING_SUPPLIED;
    const outcome = recordFormerNames(command)(before, {
      ...context,
      noteSupplied: (specs) => void (supplied = specs),
    });
    if (outcome.changes.length === 0) return outcome;
    const isConfined = outcome.isConfined === true;
    const changes = outcome.changes.map((change) => withOrigin(before, change, isConfined, supplied));
    const after = stateAfter(before, changes);
    const commit: Commit = { before, after, changes, supplied, stacks: confinedStacks(before) };
    // `confine` has already refused a confined token all settings and secrets without a grant. The order only decides
    // which refusal a caller sees first.
    const searches = isConfined
      ? [sharedNames, disputedNames]
      : [addedSettings, sharedNames, disputedNames, newSecretValues];
    for (const search of searches) refuse(search(commit), isConfined);
    checkLimits(before, after, changes);
    return { ...outcome, changes };
  };
}

function refuse(exposures: readonly Exposure[], isConfined: boolean): void {
  const refusals = exposures.map((exposure) => refusalOf(exposure, isConfined));
  const errors = refusals.map(({ error }) => error);
  throwIfInvalid(refusals[0]?.action ?? `use ${errors.length === 1 ? errors[0]?.where : "these names"}`, errors);
}

// Handles the API endpoints for the grants of stacks, and builds their views. A grant lets confined tokens use
// something that is otherwise refused, such as a port.

import type * as contract from "#contract/access/grants.ts";
import { changeGrants } from "#core/commands/access/grants.ts";
import { isActiveToken } from "#core/commands/access/tokens.ts";
import { grantWarnings } from "#core/confinement/grant-warnings.ts";
import { missingGrantsOf } from "#core/grants/missing-grants.ts";
import { matchesStack, patternsOverlap } from "#core/model/services/stack-name.ts";
import type { State } from "#core/model/world.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { ApiDependencies, ViewDependencies } from "../../server/dependencies.ts";

export function grantHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  return {
    "GET /v1/grants": () => visibleGrantViews(deps),
    "PATCH /v1/grants/{name}": async ({ params: { name }, body, actor }) => {
      await mutate(deps, actor, "grant.change", changeGrants(name, body), name);
      const { state } = backend.world();
      const warnings = grantWarnings(state, name, body);
      return { ...grantView(state, name), ...(warnings.length > 0 && { warnings }) };
    },
  };
}

export function visibleGrantViews({
  backend,
  confinedGrantViews,
}: ViewDependencies): readonly contract.StackGrantsView[] {
  return confinedGrantViews?.() ?? grantViews(backend.world().state, backend.nowMs());
}

/** Lists the stacks and patterns that have grants. Also lists confined tokens' deployed stacks that lack a grant. */
export function grantViews(state: State, nowMs: number, visiblePattern = "*"): readonly contract.StackGrantsView[] {
  const patterns = [...state.userToken.values()].flatMap((token) =>
    token.confined === true && isActiveToken(token, nowMs) ? (token.stack ?? []) : [],
  );
  const confinedStacks = [...state.serviceVersion.values()]
    .flatMap(({ spec }) => spec.stack ?? [])
    .filter((stack) => patterns.some((pattern) => matchesStack(pattern, stack)));
  const granted = state.stackGrants.keys();
  return [...new Set([...granted, ...confinedStacks])]
    .filter((stack) => patternsOverlap(visiblePattern, stack))
    .toSorted()
    .map((stack) => grantView(state, stack))
    .filter(({ grants, missing }) => grants.length + missing.length > 0);
}

function grantView(state: State, stack: string): contract.StackGrantsView {
  const grants = state.stackGrants.get(stack)?.entry.grants ?? [];
  return { stack, grants, missing: missingGrantsOf(state, stack) };
}

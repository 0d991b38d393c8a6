// Handles the API endpoints that show and change the limits of stacks and tokens. Here, `scope` is the name or pattern
// of the stacks whose limits are meant. `actor.scopes` is something else: the permissions of the caller's token.

import { confinementOfScopes, stackOfScopes } from "#auth/roles.ts";
import type * as contract from "#contract/access/limits.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { checkLimitScope, limitSettingsOf, setLimits, sizeOfScope } from "#core/commands/access/limits.ts";
import { hasConfinedWriter } from "#core/facts/access/confined-stacks.ts";
import { LIMIT_NAMES, limitOf } from "#core/model/access/limits.ts";
import { matchesStack, otherStackError } from "#core/model/services/stack-name.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

export function limitHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  return {
    "GET /v1/limits": ({ query, actor }) => {
      const pattern = confinementOfScopes(actor.scopes);
      const scope = query.stack ?? pattern ?? stackOfScopes(actor.scopes);
      if (pattern === undefined || matchesStack(pattern, scope)) return limitsView(deps, scope);
      throw otherStackError({ name: actor.name, stack: pattern }, scope);
    },
    "PATCH /v1/limits": async ({ query, body, actor }) => {
      await mutate(deps, actor, "limits.update", setLimits(query.stack, body), query.stack);
      return limitsView(deps, query.stack);
    },
  };
}

function limitsView({ backend, uploads }: ApiDependencies, scope: string | undefined): contract.LimitsView {
  checkLimitScope(scope);
  const { state } = backend.world();
  const settings = limitSettingsOf(state);
  const stackObjects = [...state.service.values(), ...state.volume.values(), ...state.image.values()];
  const scopes = scope === undefined ? new Set(stackObjects.map(({ stack }) => stack)) : [scope];
  const sizes = [...scopes].map((stack) => ({ stack, size: sizeOfScope(state, stack) }));
  const isRelevantStack = (stack: string | undefined): boolean =>
    scope === undefined || (stack !== undefined && matchesStack(stack, scope));
  const uploaders = uploads.usage().filter(({ actor }) => isRelevantStack(stackOfScopes(actor.scopes)));
  return {
    limits: LIMIT_NAMES.map((name) => {
      const consumers =
        name === "uploads"
          ? uploaders.map(({ actor, bytes }) => ({ by: actor.name, used: bytes }))
          : sizes.map(({ stack, size }) => ({ by: stack, used: size[name] }));
      const [largest] = consumers.filter(({ used }) => used > 0).toSorted((a, b) => b.used - a.used);
      const limit = limitOf(settings, name, scope, hasConfinedWriter(state, scope));
      return { name, limit, used: largest?.used ?? 0, ...optionalField("usedBy", largest?.by) };
    }),
    settings: settings
      .filter(({ stack }) => stack === undefined || isRelevantStack(stack))
      .flatMap(({ stack, values }) =>
        LIMIT_NAMES.flatMap((name) => {
          const limit = values[name];
          return limit === undefined ? [] : [{ ...optionalField("stack", stack), name, limit }];
        }),
      ),
  };
}

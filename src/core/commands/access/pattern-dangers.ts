// Finds the new stacks that a confined token could read and change, as one for `shop-pr*` could `shop-prod`. Pure.

import type { Danger } from "../../base/errors.ts";
import type { Change } from "../../model/records.ts";
import { matchesStack } from "../../model/services/stack-name.ts";
import type { State } from "../../model/world.ts";
import type { CommandContext } from "../base/command.ts";
import { isActiveToken } from "./tokens.ts";

/** Such tokens are meant for previews, and for the stacks that they create themselves. */
export function patternTokenDangers(
  state: State,
  changes: readonly Change[],
  { isConfined, nowMs }: CommandContext,
): readonly Danger[] {
  if (isConfined === true) return [];
  const stacks = changes
    .flatMap((change) => (change.kind === "service" && change.op === "put" ? change.record : []))
    .flatMap(({ id, stack, expiresAtMs }) => (state.service.has(id) || expiresAtMs !== undefined ? [] : (stack ?? [])));
  return [...new Set(stacks)].flatMap((name): readonly Danger[] => {
    const token = state.userToken
      .values()
      .find((one) => isActiveToken(one, nowMs) && one.stack?.endsWith("*") === true && matchesStack(one.stack, name));
    if (token === undefined || state.service.values().some(({ stack }) => stack === name)) return [];
    const message = `the token ${token.name}, which is confined to ${token.stack}, could read and change the new stack ${name}`;
    return [{ kind: "open_to_token", subject: name, message, hint: "choose a name outside that pattern" }];
  });
}

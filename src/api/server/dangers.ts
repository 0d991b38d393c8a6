// Refuses a request that has dangers, unless it agrees to each by its ID. `mutate` does that for every command, inside
// the commit. A dry run lists them with `planOf`, and work that is no command calls `requireConsent` first.

import { CONSENT_HEADER } from "#contract/base/constants.ts";
import type { DangerView } from "#contract/base/problem.ts";
import { dangersError } from "#core/base/dangers.ts";
import type { Danger, DavitError } from "#core/base/errors.ts";
import { patternTokenDangers } from "#core/commands/access/pattern-dangers.ts";
import type { Command, CommandContext, CommandOutcome } from "#core/commands/base/command.ts";
import { serviceDangers } from "#core/facts/dangers/service-dangers.ts";
import type { State } from "#core/model/world.ts";
import type { Backend } from "../backend/backend.ts";
import type { Actor } from "./context.ts";

/** 64 bits. A hundred IDs still fit the header limits of proxies. */
const ID_CHARS = 16;

/** The ID is a keyed digest, so only a caller who was shown the danger knows it, and it reveals no hidden name. */
export function dangerView(backend: Backend, { kind, subject, message, hint }: Danger): DangerView {
  const { id } = backend.encryptSecret(`danger ${kind}`, Buffer.from(JSON.stringify([subject, message])));
  return { id: id.slice(-ID_CHARS), kind, subject, message, hint };
}

export function hasConsent(actor: Actor, { id }: DangerView): boolean {
  return actor.consent?.includes(id) === true;
}

/** The refusal lists all dangers, also those to which the request has agreed. */
export function requireConsent(backend: Backend, actor: Actor, dangers: readonly Danger[]): void {
  const views = dangers.map((danger) => dangerView(backend, danger));
  if (!views.every((view) => hasConsent(actor, view))) throw refusalFor(views);
}

export function refusalFor(dangers: readonly DangerView[]): DavitError {
  return dangersError(dangers, `to go on anyway, repeat the request with their IDs in the header ${CONSENT_HEADER}`);
}

export function withConsent<Result>(backend: Backend, actor: Actor, command: Command<Result>): Command<Result> {
  return (state, context) => {
    const outcome = command(state, context);
    requireConsent(backend, actor, dangersIn(state, outcome, context));
    return outcome;
  };
}

/** Runs a command without committing it, and adds its dangers to its result. */
export function planOf<Result extends object>(
  backend: Backend,
  command: Command<Result>,
): Result & { readonly dangers?: readonly DangerView[] } {
  return backend.dryRun((state, context) => {
    const outcome = command(state, context);
    const dangers = dangersIn(state, outcome, context).map((danger) => dangerView(backend, danger));
    return { ...outcome, result: { ...outcome.result, ...(dangers.length > 0 && { dangers }) } };
  });
}

function dangersIn(
  state: State,
  { dangers = [], changes }: CommandOutcome<unknown>,
  context: CommandContext,
): readonly Danger[] {
  return [...dangers, ...serviceDangers(state, changes), ...patternTokenDangers(state, changes, context)];
}

// Defines the commands for invitations to the dashboard and for its sessions. Both are stored in the record of their
// token, so they survive a restart of the coordinator and end with the token. The commands do not change the token's
// `index` (its revision), because a login must not make an admin's request with `If-Match` fail. Pure.

import { DavitError } from "../../base/errors.ts";
import { dashboardOf, MAX_INVITATION_LIFETIME_S } from "../../facts/access/dashboard.ts";
import type { UserToken } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { type Command, type CommandOutcome, eventOf, outcomeOf, unchanged } from "../base/command.ts";
import { isActiveToken, resolveToken } from "./tokens.ts";

const DEFAULT_INVITATION_LIFETIME_S = 86_400;
/** The number of browsers that can be logged in with one token. A further login ends the oldest session. */
export const MAX_SESSIONS_PER_TOKEN = 10;

type InvitationResult = { readonly token: UserToken; readonly host: string; readonly expiresAtMs: number };

/** Stores a token's invitation, and replaces the previous one. Throws `invalid_input`, `not_found` or `conflict`. */
export function createInvitation(
  ref: string,
  digest: string,
  lifetimeS = DEFAULT_INVITATION_LIFETIME_S,
): Command<InvitationResult> {
  return (state, { nowMs }) => {
    const token = resolveToken(state, ref, nowMs);
    const errorPrefix = `cannot invite '${token.name}'`;
    if (lifetimeS > MAX_INVITATION_LIFETIME_S)
      throw new DavitError("invalid_input", `${errorPrefix}: a link must expire within 30 days`);
    if (!isActiveToken(token, nowMs))
      throw new DavitError("conflict", `${errorPrefix}: the token was revoked or has expired`, {
        hint: "create a new token first",
      });
    const host = dashboardOf(state)?.host;
    if (host === undefined)
      throw new DavitError("conflict", `${errorPrefix}: the dashboard is disabled`, {
        hint: "run `davit dashboard enable HOST` first",
      });
    const expiresAtMs = Math.min(token.expiresAtMs, nowMs + lifetimeS * 1_000);
    const event = eventOf("token.invited", token, `invitation link created for token ${token.name}`);
    const record = { ...token, invitation: { digest, expiresAtMs } };
    return outcomeOf({ token, host, expiresAtMs }, [{ op: "put", kind: "userToken", record }], [event]);
  };
}

/** Returns the token of an invitation that can still be used. */
export function findTokenByInvitation(state: State, digest: string, nowMs: number): UserToken | undefined {
  const token = [...state.userToken.values()].find(({ invitation }) => invitation?.digest === digest);
  const isValid = token?.invitation !== undefined && token.invitation.expiresAtMs > nowMs;
  return isValid && isActiveToken(token, nowMs) ? token : undefined;
}

/** Returns the token of a session that has not ended. */
export function findSessionToken(state: State, digest: string, nowMs: number): UserToken | undefined {
  const token = [...state.userToken.values()].find(({ sessionDigests }) => sessionDigests?.includes(digest));
  return token !== undefined && isActiveToken(token, nowMs) ? token : undefined;
}

type NewSession = { readonly tokenId: string; readonly digest: string; readonly invitationDigest: string | undefined };

/**
 * Starts a session, and uses up the invitation if there is one. The result is false if the token or the invitation is
 * no longer valid, or if the dashboard has been disabled.
 */
export function startSession({ tokenId, digest, invitationDigest }: NewSession): Command<boolean> {
  return (state, { nowMs }) => {
    const token =
      invitationDigest === undefined
        ? state.userToken.get(tokenId)
        : findTokenByInvitation(state, invitationDigest, nowMs);
    if (token === undefined || !isActiveToken(token, nowMs) || dashboardOf(state) === undefined)
      return unchanged(false);
    const { invitation: _invitation, ...withoutInvitation } = token;
    const sessionDigests = [...(token.sessionDigests ?? []), digest].slice(-MAX_SESSIONS_PER_TOKEN);
    const record = { ...(invitationDigest === undefined ? token : withoutInvitation), sessionDigests };
    return { ...storeToken(record), result: true };
  };
}

export function endSession(digest: string): Command<undefined> {
  return (state, { nowMs }) => {
    const token = findSessionToken(state, digest, nowMs);
    if (token === undefined) return unchanged(undefined);
    return storeToken({ ...token, sessionDigests: token.sessionDigests?.filter((other) => other !== digest) ?? [] });
  };
}

function storeToken(record: UserToken): CommandOutcome<undefined> {
  return outcomeOf(undefined, [{ op: "put", kind: "userToken", record }]);
}

// Defines the commands for user tokens. Only a record is stored, which is looked up by the token's ID (the JWT claim
// `jti`) each time the token is used. The token itself is signed after the commit and never stored. Pure.

import type { TokenRequest } from "#contract/access/access.ts";
import { DavitError } from "../../base/errors.ts";
import type { UserToken } from "../../model/records.ts";
import { isStackPattern, STACK_NAME_RULE } from "../../model/services/stack-name.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, eventOf, standardEvent, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";

/** The default lifetime. Every token expires. */
export const DEFAULT_TOKEN_LIFETIME_S = 90 * 86_400;
export const MAX_TOKEN_LIFETIME_S = 10 * 366 * 86_400;
/** Expired and revoked tokens stay listed for this long. Older ones are deleted when the next token is created. */
const INACTIVE_TOKEN_RETENTION_MS = 30 * 86_400_000;
/** The maximum number of active tokens. Tokens are meant for people and pipelines, not for single requests. */
const MAX_TOKENS = 1_000;

const TOKEN_NAME_PATTERN = /^[a-zA-Z0-9][a-zA-Z0-9 ._@-]{0,62}$/;

/** Creates a token's record. Throws `invalid_input`, `already_exists` or `too_large`. */
export function createToken(request: TokenRequest): Command<UserToken> {
  return (state, { nowMs, newId }) => {
    const prefix = `cannot create token '${request.name}'`;
    const lifetimeS = request.expiresInSeconds ?? DEFAULT_TOKEN_LIFETIME_S;
    if (!TOKEN_NAME_PATTERN.test(request.name))
      throw new DavitError("invalid_input", `${prefix}: names are 1–63 characters of [a-zA-Z0-9 ._@-]`);
    if (!Number.isSafeInteger(lifetimeS) || lifetimeS < 1 || lifetimeS > MAX_TOKEN_LIFETIME_S)
      throw new DavitError("invalid_input", `${prefix}: it must expire within ten years`);
    checkStackLimit(prefix, request);
    const changeSet = new ChangeSet();
    const activeTokens: UserToken[] = [];
    for (const token of state.userToken.values()) {
      const endedAtMs = token.revokedAtMs ?? token.expiresAtMs;
      if (endedAtMs > nowMs) activeTokens.push(token);
      else if (endedAtMs + INACTIVE_TOKEN_RETENTION_MS < nowMs) changeSet.remove("userToken", token);
    }
    if (activeTokens.some((token) => token.name === request.name)) {
      throw new DavitError("already_exists", `${prefix}: a token with this name exists`, {
        hint: `revoke it first (\`davit token revoke '${request.name}'\`), or choose another name`,
      });
    }
    if (activeTokens.length >= MAX_TOKENS)
      throw new DavitError("too_large", `${prefix}: there are ${activeTokens.length} tokens already`, {
        hint: "revoke tokens that are not used: `davit token ls`",
      });
    const { name, role, stack, confined = false } = request;
    const record = changeSet.create("userToken", {
      id: newId<"token">(),
      name,
      role,
      createdAtMs: nowMs,
      expiresAtMs: nowMs + lifetimeS * 1_000,
      ...(stack === undefined ? {} : { stack }),
      ...(confined && { confined }),
    });
    const holder = `${role === "admin" ? "an" : "a"} ${confined ? "confined " : ""}${role}`;
    const scope = stack === undefined ? "" : ` of stack ${stack}`;
    changeSet.addEvent(eventOf("token.created", record, `token ${name} created for ${holder}${scope}`));
    return changeSet.finish(record);
  };
}

function checkStackLimit(prefix: string, { role, stack, confined }: TokenRequest): void {
  const refuse = (reason: string, hint: string): never => {
    throw new DavitError("invalid_input", `${prefix}: ${reason}`, { hint });
  };
  if (confined === true) {
    if (role === "admin") refuse("an admin cannot be confined", "use the role 'deployer' or 'viewer'");
    if (stack === undefined) refuse("a confined token needs a stack", "add --stack NAME");
  } else if (stack !== undefined && role !== "deployer") {
    refuse(
      "only a token with the role 'deployer' can be bound to a stack",
      "use the role 'deployer', or leave out the stack. For a viewer of one stack, add --confined",
    );
  } else if (stack?.endsWith("*") === true) refuse("only a confined token can have a pattern", "add --confined");
  if (confined === true && !isStackPattern(stack ?? ""))
    refuse(`'${stack?.slice(0, 80)}' is not the name of a stack`, `${STACK_NAME_RULE}. A * at the end covers several`);
}

/** Revokes a token, so that its next use fails. */
export function revokeToken(ref: string): Command<UserToken> {
  return (state, { nowMs }) => {
    const token = resolveToken(state, ref, nowMs);
    if (token.revokedAtMs !== undefined) return unchanged(token);
    const changeSet = new ChangeSet();
    const record = changeSet.replace("userToken", token, { ...token, revokedAtMs: nowMs });
    changeSet.addEvent(standardEvent("token.revoked", token));
    return changeSet.finish(record);
  };
}

/**
 * Finds a token by name or ID. Prefers the active one, because the name of an expired or revoked token can be reused.
 */
export function resolveToken(state: State, ref: string, nowMs: number): UserToken {
  const tokens = [...state.userToken.values()];
  return (
    tokens.find((token) => token.name === ref && isActiveToken(token, nowMs)) ?? findByNameOrId("token", tokens, ref)
  );
}

export function isActiveToken(token: UserToken, nowMs: number): boolean {
  return token.revokedAtMs === undefined && token.expiresAtMs > nowMs;
}

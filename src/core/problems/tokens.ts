// Finds the tokens with which a CI pipeline will fail: those that expire soon or have just expired, and confined tokens
// whose stack lacks grants. A confined token may use settings that reach outside its stack only if an admin has allowed
// them. Such a permission is a grant. Pure.

import type { StackGrantsView } from "#contract/access/grants.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { quoteWord } from "../base/shell-word.ts";
import { DEFAULT_TOKEN_LIFETIME_S, isActiveToken } from "../commands/access/tokens.ts";
import { countsInOldTasks, renderGrants } from "../model/access/grants.ts";
import type { UserToken } from "../model/records.ts";
import { matchesStack } from "../model/services/stack-name.ts";
import { createProblem, subjectOf } from "./problem.ts";

const DAY_MS = 86_400_000;
/** A token that was created for a week or less is meant to expire. */
const SHORT_LIFETIME_MS = 7 * DAY_MS;
/** The warning starts this long before the expiry, or in the last quarter of the lifetime if that is shorter. */
const EXPIRY_WARNING_MS = 14 * DAY_MS;
/** How long an expired token is reported. If nobody has replaced it by then, nobody needs it. */
const EXPIRED_WARNING_MS = 7 * DAY_MS;
/** Leaves room for a number in the 63 characters of a name. */
const MAX_BASE_NAME_LENGTH = 57;

export function tokenProblems(tokens: readonly UserToken[], nowMs: number): readonly ClusterProblem[] {
  return tokens
    .filter((token) => isNearExpiry(token, nowMs) && !tokens.some((other) => replaces(other, token)))
    .map((token) => {
      const remainingMs = token.expiresAtMs - nowMs;
      return createProblem(subjectOf("token", token), {
        kind: "token_expiring",
        severity: "warning",
        summary: remainingMs > 0 ? "expires soon" : "has expired",
        reason: remainingMs > 0 ? `it is valid for ${formatDays(remainingMs)}` : "requests with it are refused",
        remedy: `Run \`davit token create ${quoteWord(successorName(token, tokens, nowMs))} ${rightsFlags(token)}${lifetimeFlag(token)}\`, and give the new token to its users. A pipeline that logs in over SSH also needs --ssh. If nobody needs it, revoke it instead.`,
      });
    });
}

/** Checks only deployer tokens. A viewer token needs no grants, because it changes nothing. */
export function grantProblems(
  tokens: readonly UserToken[],
  stacks: readonly StackGrantsView[],
  nowMs: number,
): readonly ClusterProblem[] {
  const deployers = tokens.filter(
    (token) => token.confined && token.role === "deployer" && isActiveToken(token, nowMs),
  );
  return deployers.flatMap((token) =>
    stacks
      .filter(({ stack, missing }) => missing.length > 0 && matchesStack(token.stack ?? "", stack))
      .map(({ stack, missing }) =>
        createProblem(
          subjectOf("token", { ...token, stack }),
          {
            kind: "token_lacks_grants",
            severity: "warning",
            summary: `cannot start or open the containers of ${stack}`,
            reason: `the token is confined, and the stack has settings that are not granted: ${missing.join(", ")}`,
            remedy: `Let an admin run \`davit grant add ${stack} ${renderGrants(missing)}\`, or ${missing.some(countsInOldTasks) ? "remove the services that have these settings, and deploy without them" : `deploy ${stack} without these settings`}.`,
            grants: missing,
          },
          stack,
        ),
      ),
  );
}

/**
 * Returns a free name, such as ci.v2 after ci. Revoking the token first would free its own name, but would lock its users
 * out, and the admin who runs the command may be one of them.
 */
function successorName(token: UserToken, tokens: readonly UserToken[], nowMs: number): string {
  const taken = new Set(tokens.filter((other) => isActiveToken(other, nowMs)).map(({ name }) => name));
  let { name } = token;
  for (let number = 2; taken.has(name); number++) name = `${baseName(token)}.v${number}`;
  return name;
}

function baseName({ name }: UserToken): string {
  return name.replace(/\.v\d+$/, "").slice(0, MAX_BASE_NAME_LENGTH);
}

/** A token with another number counts only if it was created during the warning, and has the same rights. */
function replaces(newer: UserToken, token: UserToken): boolean {
  if (newer.name === token.name) return newer.createdAtMs > token.createdAtMs;
  return (
    baseName(newer) === baseName(token) &&
    rightsFlags(newer) === rightsFlags(token) &&
    newer.revokedAtMs === undefined &&
    isNearExpiry(token, newer.createdAtMs)
  );
}

function lifetimeFlag({ createdAtMs, expiresAtMs }: UserToken): string {
  const lifetimeMs = expiresAtMs - createdAtMs;
  return lifetimeMs === DEFAULT_TOKEN_LIFETIME_S * 1_000 ? "" : ` --expires ${Math.ceil(lifetimeMs / DAY_MS)}d`;
}

function rightsFlags({ role, stack, confined }: UserToken): string {
  return `--role ${role}${stack === undefined ? "" : ` --stack ${quoteWord(stack)}`}${confined ? " --confined" : ""}`;
}

function isNearExpiry({ createdAtMs, expiresAtMs, revokedAtMs }: UserToken, nowMs: number): boolean {
  const lifetimeMs = expiresAtMs - createdAtMs;
  if (revokedAtMs !== undefined || lifetimeMs <= SHORT_LIFETIME_MS) return false;
  return nowMs >= expiresAtMs - Math.min(EXPIRY_WARNING_MS, lifetimeMs / 4) && nowMs < expiresAtMs + EXPIRED_WARNING_MS;
}

function formatDays(remainingMs: number): string {
  const days = Math.floor(remainingMs / DAY_MS);
  if (days === 0) return "less than a day";
  return days === 1 ? "1 more day" : `${days} more days`;
}

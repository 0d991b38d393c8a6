// Finds the tokens with which a CI pipeline will fail: those that expire soon or have just expired, and confined tokens
// whose stack lacks grants. A confined token may use settings that reach outside its stack only if an admin has allowed
// them. Such a permission is a grant. Pure.

import type { StackGrantsView } from "../../contract/grants.ts";
import type { ClusterProblem } from "../../contract/status.ts";
import { isActiveToken } from "../commands/tokens.ts";
import { countsInOldTasks, renderGrants } from "../model/grants.ts";
import type { UserToken } from "../model/records.ts";
import { matchesStack } from "../model/stack-name.ts";
import { createProblem, subjectOf } from "./problem.ts";

const DAY_MS = 86_400_000;
/** A token that was created for a week or less is meant to expire. */
const SHORT_LIFETIME_MS = 7 * DAY_MS;
/** The warning starts this long before the expiry, or in the last quarter of the lifetime if that is shorter. */
const EXPIRY_WARNING_MS = 14 * DAY_MS;
/** How long an expired token is reported. If nobody has replaced it by then, nobody needs it. */
const EXPIRED_WARNING_MS = 7 * DAY_MS;

export function tokenProblems(tokens: readonly UserToken[], nowMs: number): readonly ClusterProblem[] {
  const isReplaced = ({ name, createdAtMs }: UserToken): boolean =>
    tokens.some((other) => other.name === name && other.createdAtMs > createdAtMs);
  return tokens
    .filter((token) => isNearExpiry(token, nowMs) && !isReplaced(token))
    .map((token) => {
      const { name, expiresAtMs } = token;
      const quotedName = name.includes(" ") ? `'${name}'` : name;
      const remainingMs = expiresAtMs - nowMs;
      return createProblem(subjectOf("token", token), {
        kind: "token_expiring",
        severity: "warning",
        summary: remainingMs > 0 ? "expires soon" : "has expired",
        reason: remainingMs > 0 ? `it is valid for ${formatDays(remainingMs)}` : "requests with it are refused",
        remedy: `Run davit token revoke ${quotedName}. If it is still needed, then run davit token create ${quotedName} ${creationFlags(token)}, and give the new token to its users.`,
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
            remedy: `${missing.some(countsInOldTasks) ? "Remove the services that have these settings with davit service rm, and deploy without them" : `Deploy ${stack} without these settings`}, or let an admin run davit grant add ${stack} ${renderGrants(missing)}`,
            grants: missing,
          },
          stack,
        ),
      ),
  );
}

function creationFlags({ role, stack, confined }: UserToken): string {
  const quotedStack = stack?.endsWith("*") === true ? `'${stack}'` : stack;
  return `--role ${role}${quotedStack === undefined ? "" : ` --stack ${quotedStack}`}${confined ? " --confined" : ""}`;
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

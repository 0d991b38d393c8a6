// Finds the tokens that expire soon or have just expired, so that their owners can replace them before a CI pipeline
// fails. Pure.

import type { ClusterProblem } from "../../contract/status.ts";
import type { UserToken } from "../model/records.ts";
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
      const { name, role, stack, expiresAtMs } = token;
      const quotedName = name.includes(" ") ? `'${name}'` : name;
      const flags = `--role ${role}${stack === undefined ? "" : ` --stack ${stack}`}`;
      const remainingMs = expiresAtMs - nowMs;
      return createProblem(subjectOf("token", token), {
        kind: "token_expiring",
        severity: "warning",
        summary: remainingMs > 0 ? "expires soon" : "has expired",
        reason: remainingMs > 0 ? `it is valid for ${formatDays(remainingMs)}` : "requests with it are refused",
        remedy: `Run davit token revoke ${quotedName}. If it is still needed, then run davit token create ${quotedName} ${flags}, and give the new token to its users.`,
      });
    });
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

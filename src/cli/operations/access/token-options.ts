// Reads and describes the lifetime and role of a token or of an invitation to the dashboard.

import type { TokenView } from "#contract/access/access.ts";
import { parseDurationMs } from "#core/base/duration.ts";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

/**
 * Warns that a deployer token without `--confined` can become root on the nodes. Users expect an admin to have root
 * access, but not a deployer that is limited to one stack.
 */
export function warnOfUnconfinedDeployer(context: CliContext, { role, confined }: TokenView): void {
  if (role === "deployer" && confined !== true)
    printInfo(
      context,
      "warning: this token can become root on the nodes, and read the secrets and data of all stacks. To prevent that, create one with --stack NAME --confined",
    );
}

export function describeRole({ role, stack, confined }: TokenView): string {
  return `${confined === true ? "confined " : ""}${role}${stack === undefined ? "" : ` of ${stack}`}`;
}

/** Parses a time such as "12h" or "90d" to seconds. Throws `invalid_input`. */
export function parseLifetimeSeconds(text: string): number {
  const ms = parseDurationMs(text);
  if (ms === undefined || ms < 1_000)
    throw new DavitError("invalid_input", `'${text}' is not a duration such as 12h or 90d`);
  return Math.floor(ms / 1_000);
}

// Defines the deploy flag `--expires`. The flag creates a preview: a stack that davit removes after the given time.

import { parseDurationMs } from "#core/base/duration.ts";
import { DavitError } from "#core/base/errors.ts";
import { parsedFlag } from "../../base/flags.ts";

const MAX_LIFETIME_MS = 365 * 86_400_000;

export const EXPIRES_FLAG = parsedFlag(
  "TIME",
  parseLifetime,
  "make a new stack a preview, which is removed with its own volumes after this time; the value 'never' keeps the stack",
);

/** Returns the value for the API: a number of seconds, or "never". Throws `invalid_input`. */
function parseLifetime(text: string): string {
  if (text === "never") return text;
  const ms = parseDurationMs(text);
  if (ms === undefined || ms < 1_000 || ms > MAX_LIFETIME_MS)
    throw new DavitError("invalid_input", `'${text}' is not a time between 1s and 365d: write 12h, 3d or 'never'`);
  return String(Math.floor(ms / 1_000));
}

export function describeExpiry(stack: string, expiresAt: string): string {
  return `${stack} is a preview: it is removed at ${expiresAt}, and its own volumes are deleted`;
}

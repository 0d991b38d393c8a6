// Parses durations such as "90s", "5m", "1h" and "7d". Pure.

import { parseDurationMs } from "#core/base/duration.ts";
import { DavitError } from "#core/base/errors.ts";

/** The longest delay that setTimeout supports: 24.8 days. */
const MAX_MS = 0x7fff_ffff;

/** Parses a timeout, such as "1.5m", to milliseconds. Throws `invalid_input`. */
export function parseDuration(text: string): number {
  const ms = parseDurationMs(text);
  if (ms === undefined || ms === 0 || ms > MAX_MS)
    throw new DavitError("invalid_input", `'${text}' is not a duration: write 90s, 5m or 1h`);
  return ms;
}

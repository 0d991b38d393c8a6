// Parses durations such as "90s", "5m", "1h" and "7d". Pure.

import { DavitError } from "../core/model/errors.ts";

const UNIT_MS: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
/** The longest delay that setTimeout supports: 24.8 days. */
const MAX_MS = 0x7fff_ffff;

/** Parses a timeout, such as "1.5m", to milliseconds. Throws `invalid_input`. */
export function parseDuration(text: string): number {
  const ms = durationMs(text);
  if (ms === undefined || ms === 0 || ms > MAX_MS)
    throw new DavitError("invalid_input", `'${text}' is not a duration: write 90s, 5m or 1h`);
  return ms;
}

/** Converts a number with a unit to milliseconds. Returns undefined if the text is not a duration. */
export function durationMs(text: string): number | undefined {
  const match = /^(\d{1,9}(?:\.\d{1,3})?)(s|m|h|d)$/.exec(text);
  return match === null ? undefined : Number(match[1]) * (UNIT_MS[match[2] ?? ""] ?? 0);
}

// Defines the time format of log lines and the pattern of `--grep`, so that nodes and the coordinator filter alike.
// Pure.

import { DavitError, reasonOf } from "../base/errors.ts";
import type { LineFilter } from "../protocol/log-calls.ts";

/** The length of a time such as 2026-01-31T12:00:00.000000000Z. */
export const LOG_TIME_LENGTH = 30;

/**
 * Converts an ISO 8601 time, or milliseconds since 1970, to Docker's format: UTC with nine decimals. Times in this
 * format can be compared as strings.
 */
export function toLogTime(time: string | number): string {
  // This is a fast path, because it runs for each line. A time from Docker only needs zeros added to its decimals.
  if (typeof time === "string" && time[19] === "." && time.endsWith("Z") && time.length <= LOG_TIME_LENGTH)
    return time.length === LOG_TIME_LENGTH ? time : `${time.slice(0, -1).padEnd(LOG_TIME_LENGTH - 1, "0")}Z`;
  // oxlint-disable-next-line no-restricted-globals -- This converts a given time and does not read the clock.
  const inUtc = new Date(time).toISOString();
  const decimals = /\.(\d+)/.exec(typeof time === "string" ? time : inUtc)?.[1] ?? "";
  return `${inUtc.slice(0, 19)}.${decimals.padEnd(9, "0").slice(0, 9)}Z`;
}

export function isInTimeRange(at: string, { since, until }: LineFilter): boolean {
  return (since === undefined || at > since) && (until === undefined || at < until);
}

export type LinePattern = { readonly test: (text: string) => boolean };

const ESCAPE = "\u001b";
/** A terminal's control sequence, such as one that sets a colour. */
const CONTROL_SEQUENCE = new RegExp(String.raw`${ESCAPE}\[[0-9;:?]*[A-Za-z]`, "g");

/**
 * Returns a pattern that matches lines as users see them, without colour codes. Throws `invalid_input` if `grep` is not
 * a regular expression. Matching can take very long, so use the result only in a process that can be killed.
 */
export function compilePattern(grep: string, ignoreCase = false): LinePattern {
  try {
    const expression = new RegExp(grep, ignoreCase ? "i" : "");
    return { test: (text) => expression.test(text.includes(ESCAPE) ? text.replace(CONTROL_SEQUENCE, "") : text) };
  } catch (cause) {
    const reason = reasonOf(cause).replace(/^Invalid regular expression: /, "");
    throw new DavitError("invalid_input", `cannot search the logs: '${grep}' is not a regular expression: ${reason}`, {
      hint: String.raw`to search for one of the characters ( ) [ ] { } * + ? . | ^ $ \ itself, write a backslash before it`,
    });
  }
}

/** A search is stopped if one batch of lines takes this long. An ordinary pattern needs milliseconds. */
export const MATCH_TIMEOUT_MS = 20_000;
export const SLOW_PATTERN_REASON = `the pattern needs more than ${MATCH_TIMEOUT_MS / 1_000} s for a few lines; use a simpler one, with fewer * and +`;

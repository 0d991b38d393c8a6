// Formats the timestamps of API views. Pure.

const LATEST_TIME_MS = Date.UTC(9999, 11, 31);

/**
 * Formats a time as ISO 8601 in UTC, with milliseconds. A huge duration in one stack can give a time that this format
 * cannot express. It shows as the year 9999, so that the lists of all stacks still work.
 */
export function toIsoTime(atMs: number): string {
  return new Date(Math.min(atMs, LATEST_TIME_MS)).toISOString();
}

// Parses times of day such as "03:00", "yesterday" and "yesterday 22:30", in this machine's time zone.

const LOCAL_TIME = /^(?:(today|yesterday)(?: |$))?(?:([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?)?$/;

/**
 * Returns milliseconds since 1970, or undefined if the text has another form. A day without a time means 00:00.
 * A time without a day means the most recent occurrence of that time. If `afterMs` is given, such a time means the
 * first occurrence after `afterMs` instead.
 */
export function parseLocalTimeMs(text: string, nowMs: number, afterMs?: number): number | undefined {
  const match = LOCAL_TIME.exec(text);
  if (match === null || text === "") return undefined;
  const [, day, hours = 0, minutes = 0, seconds = 0] = match;
  const timeOnDayMs = (baseMs: number, dayOffset: number): number => {
    const date = new Date(baseMs);
    date.setDate(date.getDate() + dayOffset);
    return date.setHours(Number(hours), Number(minutes), Number(seconds), 0);
  };
  if (day !== undefined) return timeOnDayMs(nowMs, day === "today" ? 0 : -1);
  if (afterMs !== undefined) return timeOnDayMs(afterMs, timeOnDayMs(afterMs, 0) > afterMs ? 0 : 1);
  return timeOnDayMs(nowMs, timeOnDayMs(nowMs, 0) <= nowMs ? 0 : -1);
}

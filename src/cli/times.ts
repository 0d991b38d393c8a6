// Parses times of day such as "03:00", "yesterday" and "yesterday 22:30", in this machine's time zone.

const LOCAL_TIME = /^(?:(today|yesterday)(?: |$))?(?:([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?)?$/;

/**
 * Returns milliseconds since 1970, or undefined if the text has another form. A day without a time means 00:00.
 * A time without a day means its last occurrence, or with `afterMs` its first occurrence after that.
 */
export function localTimeMs(text: string, nowMs: number, afterMs?: number): number | undefined {
  const match = LOCAL_TIME.exec(text);
  if (match === null || text === "") return undefined;
  const [, day, hours = 0, minutes = 0, seconds = 0] = match;
  const onDay = (fromMs: number, days: number): number => {
    const date = new Date(fromMs);
    date.setDate(date.getDate() + days);
    return date.setHours(Number(hours), Number(minutes), Number(seconds), 0);
  };
  if (day !== undefined) return onDay(nowMs, day === "today" ? 0 : -1);
  if (afterMs !== undefined) return onDay(afterMs, onDay(afterMs, 0) > afterMs ? 0 : 1);
  return onDay(nowMs, onDay(nowMs, 0) <= nowMs ? 0 : -1);
}

// Computes the next run time of a cron schedule with the `croner` library and this machine's ICU time zones. Adds two
// daylight saving rules that `croner` lacks. When clocks are put forward, a job scheduled in the skipped hour runs at
// the end of that hour. When clocks are put back, a job scheduled in the repeated hour runs only once. A schedule
// without fixed hours ("every ten minutes") keeps its interval through both changes.

import { Cron } from "croner";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { JobSchedule, NextRunTime } from "#core/model/services/job.ts";

/** Size limit of the cache of parsed schedules. The planner evaluates the same few schedules repeatedly. */
const MAX_CACHED_SCHEDULES = 1_000;
const DAY_MS = 86_400_000;

type ParsedSchedule = {
  /** The schedule in its own time zone. */
  readonly zonedCron: Cron;
  /** The schedule in UTC. It computes wall-clock times as if there were no daylight saving time. */
  readonly wallClockCron: Cron;
  readonly offsetFormat: Intl.DateTimeFormat;
  /** Whether the schedule is restricted to certain hours of the day. */
  readonly hasFixedHours: boolean;
};

/**
 * Creates the function that computes next run times. That function throws `invalid_input` for an invalid cron
 * expression or time zone.
 */
export function createNextRunCalculator(): NextRunTime {
  const cache = new Map<string, ParsedSchedule>();
  return (schedule, afterMs) => {
    const key = `${schedule.cron} ${schedule.timezone}`;
    let parsedSchedule = cache.get(key);
    if (parsedSchedule === undefined) {
      parsedSchedule = parse(schedule);
      if (cache.size >= MAX_CACHED_SCHEDULES) cache.clear();
      cache.set(key, parsedSchedule);
    }
    return findNextRun(parsedSchedule, afterMs);
  };
}

function parse({ cron, timezone }: JobSchedule): ParsedSchedule {
  const offsetFormat = createOffsetFormat(timezone);
  try {
    const options = { paused: true, mode: "5-or-6-parts" } as const;
    return {
      zonedCron: new Cron(cron, { ...options, timezone }),
      wallClockCron: new Cron(cron, { ...options, timezone: "UTC" }),
      offsetFormat,
      hasFixedHours: restrictsHours(cron),
    };
  } catch (cause) {
    // For a wrong number of fields, croner's message lists formats that davit does not accept.
    const hasValidFieldCount = /^(\S+\s+){4,5}\S+$/.test(cron.trim());
    const reason = hasValidFieldCount
      ? reasonOf(cause).replace(/^Cron\w+: |\.$/g, "")
      : "it needs five fields, or six with seconds first";
    throw new DavitError("invalid_input", `'${cron}' is not a schedule: ${reason}`, {
      cause,
      hint: 'write "0 3 * * *" for every day at three, or {cron: "0 3 * * *", timezone: Europe/Berlin} for a time zone other than UTC',
    });
  }
}

function createOffsetFormat(timezone: string): Intl.DateTimeFormat {
  try {
    return new Intl.DateTimeFormat("en-US", { timeZone: timezone, timeZoneName: "longOffset" });
  } catch (cause) {
    throw new DavitError("invalid_input", `'${timezone}' is not a time zone`, {
      cause,
      hint: "use a name such as Europe/Berlin or UTC",
    });
  }
}

function restrictsHours(cron: string): boolean {
  const fields = cron.trim().split(/\s+/);
  if (fields.length === 1) return fields[0] !== "@hourly";
  return !["*", "?", "*/1", "0-23"].includes(fields.at(-4) ?? "");
}

function findNextRun(parsedSchedule: ParsedSchedule, afterMs: number): number | undefined {
  const nextMs = nextRunSkippingRepeats(parsedSchedule, afterMs);
  const gapEndMs = findGapEnd(parsedSchedule, afterMs);
  if (gapEndMs === undefined) return nextMs;
  return nextMs === undefined ? gapEndMs : Math.min(nextMs, gapEndMs);
}

/**
 * Returns the next matching time. Skips the second occurrence of a wall-clock time that repeats when clocks are put
 * back.
 */
function nextRunSkippingRepeats(
  { zonedCron, offsetFormat, hasFixedHours }: ParsedSchedule,
  afterMs: number,
): number | undefined {
  const nextMs = zonedCron.nextRun(new Date(afterMs))?.getTime();
  if (nextMs === undefined || !hasFixedHours) return nextMs;
  const offsetAfter = offsetAt(offsetFormat, nextMs);
  const offsetBefore = offsetAt(offsetFormat, nextMs - DAY_MS);
  const repeatedMs = offsetBefore - offsetAfter;
  // The time is a repeat if the same wall-clock time already occurred under the previous day's UTC offset.
  if (repeatedMs <= 0 || offsetAt(offsetFormat, nextMs - repeatedMs) !== offsetBefore) return nextMs;
  const transitionMs = findTransition(offsetFormat, nextMs - repeatedMs, nextMs, offsetBefore);
  return zonedCron.nextRun(new Date(transitionMs + repeatedMs - 1))?.getTime();
}

/**
 * If the schedule's next wall-clock time is skipped because clocks are put forward, returns the end of that gap.
 * Otherwise returns undefined.
 */
function findGapEnd({ wallClockCron, offsetFormat }: ParsedSchedule, afterMs: number): number | undefined {
  const wallClockMs = wallClockCron.nextRun(new Date(afterMs + offsetAt(offsetFormat, afterMs)))?.getTime();
  if (wallClockMs === undefined) return undefined;
  const offsetBefore = offsetAt(offsetFormat, wallClockMs - DAY_MS);
  const offsetAfter = offsetAt(offsetFormat, wallClockMs + DAY_MS);
  // There is no gap unless clocks are put forward.
  if (offsetAfter <= offsetBefore) return undefined;
  const exists = [offsetBefore, offsetAfter].some((offset) => offsetAt(offsetFormat, wallClockMs - offset) === offset);
  if (exists) return undefined;
  const gapEndMs = findTransition(offsetFormat, wallClockMs - offsetAfter, wallClockMs - offsetBefore, offsetBefore);
  return gapEndMs > afterMs ? gapEndMs : undefined;
}

/** Finds the time at which the UTC offset changed from `offsetBefore`, to the second, by binary search. */
function findTransition(offsetFormat: Intl.DateTimeFormat, fromMs: number, toMs: number, offsetBefore: number): number {
  let [earlier, later] = [fromMs, toMs];
  while (later - earlier > 1_000) {
    const middle = Math.floor((earlier + later) / 2_000) * 1_000;
    if (offsetAt(offsetFormat, middle) === offsetBefore) earlier = middle;
    else later = middle;
  }
  return later;
}

/** Returns the time zone's UTC offset at a given time, in milliseconds. */
function offsetAt(offsetFormat: Intl.DateTimeFormat, atMs: number): number {
  const name = offsetFormat.formatToParts(atMs).find((part) => part.type === "timeZoneName")?.value ?? "GMT";
  const match = /^GMT(?:([+-])(\d{2}):(\d{2})(?::(\d{2}))?)?$/.exec(name);
  const [, sign, hours = "0", minutes = "0", seconds = "0"] = match ?? [];
  const magnitudeMs = (Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds)) * 1_000;
  return sign === "-" ? -magnitudeMs : magnitudeMs;
}

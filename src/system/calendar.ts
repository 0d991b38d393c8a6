// Computes the next run time of a cron schedule with croner and this machine's ICU time zones. Adds two daylight saving
// rules that croner lacks: a skipped time runs at the end of the gap, and a repeated time runs only once. A schedule
// without fixed hours ("every ten minutes") keeps its interval through both changes.

import { Cron } from "croner";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { JobSchedule, NextTick } from "../core/model/job.ts";

/** Size limit of the cache of parsed schedules. The planner evaluates the same few schedules repeatedly. */
const MAX_PARSED = 1_000;
const DAY_MS = 86_400_000;

type Parsed = {
  readonly zoned: Cron;
  readonly wall: Cron;
  readonly offsets: Intl.DateTimeFormat;
  /** Whether the schedule is restricted to certain hours of the day. */
  readonly namesHours: boolean;
};

/**
 * Creates the function that computes next run times. It throws `invalid_input` for an invalid cron expression or time
 * zone.
 */
export function createCalendar(): NextTick {
  const parsed = new Map<string, Parsed>();
  return (schedule, afterMs) => {
    const key = `${schedule.cron} ${schedule.timezone}`;
    let rule = parsed.get(key);
    if (rule === undefined) {
      rule = parse(schedule);
      if (parsed.size >= MAX_PARSED) parsed.clear();
      parsed.set(key, rule);
    }
    return next(rule, afterMs);
  };
}

function parse({ cron, timezone }: JobSchedule): Parsed {
  const offsets = offsetsOf(timezone);
  try {
    const options = { paused: true, mode: "5-or-6-parts" } as const;
    return {
      zoned: new Cron(cron, { ...options, timezone }),
      wall: new Cron(cron, { ...options, timezone: "UTC" }),
      offsets,
      namesHours: hasHours(cron),
    };
  } catch (cause) {
    // For a wrong number of fields, croner's message lists formats that davit does not accept.
    const hasFields = /^(\S+\s+){4,5}\S+$/.test(cron.trim());
    const reason = hasFields
      ? reasonOf(cause).replace(/^Cron\w+: |\.$/g, "")
      : "it needs five fields, or six with seconds first";
    throw new DavitError("invalid_input", `'${cron}' is not a schedule: ${reason}`, {
      cause,
      wayOut:
        'write "0 3 * * *" for every day at three, or {cron: "0 3 * * *", timezone: Europe/Berlin} for another time zone than UTC',
    });
  }
}

function offsetsOf(timezone: string): Intl.DateTimeFormat {
  try {
    return new Intl.DateTimeFormat("en-US", { timeZone: timezone, timeZoneName: "longOffset" });
  } catch (cause) {
    throw new DavitError("invalid_input", `'${timezone}' is not a time zone`, {
      cause,
      wayOut: "write one such as Europe/Berlin or UTC",
    });
  }
}

function hasHours(cron: string): boolean {
  const fields = cron.trim().split(/\s+/);
  if (fields.length === 1) return fields[0] !== "@hourly";
  return !["*", "?", "*/1", "0-23"].includes(fields.at(-4) ?? "");
}

function next(rule: Parsed, afterMs: number): number | undefined {
  const found = nextOnce(rule, afterMs);
  const gapEndMs = afterGap(rule, afterMs);
  if (gapEndMs === undefined) return found;
  return found === undefined ? gapEndMs : Math.min(found, gapEndMs);
}

/**
 * Returns the next matching time. Skips the second occurrence of a wall-clock time that repeats when clocks are put
 * back.
 */
function nextOnce({ zoned, offsets, namesHours }: Parsed, afterMs: number): number | undefined {
  const found = zoned.nextRun(new Date(afterMs))?.getTime();
  if (found === undefined || !namesHours) return found;
  const after = offsetAt(offsets, found);
  const before = offsetAt(offsets, found - DAY_MS);
  const repeatedMs = before - after;
  // The time is a repeat if the same wall-clock time already occurred under the previous day's UTC offset.
  if (repeatedMs <= 0 || offsetAt(offsets, found - repeatedMs) !== before) return found;
  const putBackMs = changeBetween(offsets, found - repeatedMs, found, before);
  return zoned.nextRun(new Date(putBackMs + repeatedMs - 1))?.getTime();
}

/**
 * If the schedule's next wall-clock time is skipped because clocks are put forward, returns the end of that gap.
 * Otherwise returns undefined.
 */
function afterGap({ wall, offsets }: Parsed, afterMs: number): number | undefined {
  const faceMs = wall.nextRun(new Date(afterMs + offsetAt(offsets, afterMs)))?.getTime();
  if (faceMs === undefined) return undefined;
  const before = offsetAt(offsets, faceMs - DAY_MS);
  const after = offsetAt(offsets, faceMs + DAY_MS);
  // There is no gap unless clocks are put forward.
  if (after <= before) return undefined;
  const exists = [before, after].some((offset) => offsetAt(offsets, faceMs - offset) === offset);
  if (exists) return undefined;
  const gapEndMs = changeBetween(offsets, faceMs - after, faceMs - before, before);
  return gapEndMs > afterMs ? gapEndMs : undefined;
}

/** Finds the time at which the UTC offset changed from `offsetBefore`, to the second, by binary search. */
function changeBetween(offsets: Intl.DateTimeFormat, fromMs: number, toMs: number, before: number): number {
  let [earlier, later] = [fromMs, toMs];
  while (later - earlier > 1_000) {
    const middle = Math.floor((earlier + later) / 2_000) * 1_000;
    if (offsetAt(offsets, middle) === before) earlier = middle;
    else later = middle;
  }
  return later;
}

/** Returns the time zone's UTC offset at a given time, in milliseconds. */
function offsetAt(offsets: Intl.DateTimeFormat, atMs: number): number {
  const name = offsets.formatToParts(atMs).find((part) => part.type === "timeZoneName")?.value ?? "GMT";
  const match = /^GMT(?:([+-])(\d{2}):(\d{2})(?::(\d{2}))?)?$/.exec(name);
  const [, sign, hours = "0", minutes = "0", seconds = "0"] = match ?? [];
  const size = (Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds)) * 1_000;
  return sign === "-" ? -size : size;
}

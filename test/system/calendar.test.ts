// Tests when cron schedules fire, especially around daylight saving time changes, and the errors for invalid schedules.

import { describe, expect, test } from "vitest";
import { createNextRunCalculator } from "#system/calendar.ts";

const nextRunTime = createNextRunCalculator();

function runTimes(cron: string, timezone: string, from: string, count: number): readonly string[] {
  const found: string[] = [];
  let atMs = Date.parse(from);
  for (let at = 0; at < count; at++) {
    const next = nextRunTime({ cron, timezone }, atMs);
    if (next === undefined) break;
    atMs = next;
    found.push(new Date(next).toISOString().replace(":00.000Z", "Z"));
  }
  return found;
}

describe("the start of daylight saving time", () => {
  // In Berlin, 02:00 becomes 03:00 at 01:00 UTC on 2027-03-28.
  test.each([
    ["30 2 * * *", ["2027-03-28T01:00Z", "2027-03-29T00:30Z"]],
    ["15,45 2 * * *", ["2027-03-28T01:00Z", "2027-03-29T00:15Z"]],
    ["0 3 * * *", ["2027-03-28T01:00Z", "2027-03-29T01:00Z"]],
    ["*/30 * * * *", ["2027-03-27T20:30Z", "2027-03-27T21:00Z"]],
  ])("when clocks go forward, the schedule %s fires once, at the next time that exists", (cron, expected) => {
    expect(runTimes(cron, "Europe/Berlin", "2027-03-27T20:00:00Z", 2)).toEqual(expected);
  });

  test("when clocks go forward, a half-hourly schedule neither skips nor adds a run", () => {
    const found = runTimes("*/30 * * * *", "Europe/Berlin", "2027-03-28T00:00:00Z", 4);
    expect(found).toEqual(["2027-03-28T00:30Z", "2027-03-28T01:00Z", "2027-03-28T01:30Z", "2027-03-28T02:00Z"]);
  });

  test("a run scheduled in the half hour that daylight saving skips on Lord Howe Island fires at the end of that gap", () => {
    // Lord Howe Island: 02:00 becomes 02:30
    expect(runTimes("15 2 * * *", "Australia/Lord_Howe", "2026-10-03T00:00:00Z", 2)).toEqual([
      "2026-10-03T15:30Z",
      "2026-10-04T15:15Z",
    ]);
  });
});

describe("the end of daylight saving time", () => {
  test.each([
    ["30 2 * * *", ["2027-10-31T00:30Z", "2027-11-01T01:30Z"]],
    ["0 2 * * *", ["2027-10-31T00:00Z", "2027-11-01T01:00Z"]],
    ["0,40 2 * * *", ["2027-10-31T00:00Z", "2027-10-31T00:40Z", "2027-11-01T01:00Z"]],
    ["0 2-4 * * *", ["2027-10-31T00:00Z", "2027-10-31T02:00Z", "2027-10-31T03:00Z"]],
    ["0,30 59 2 * * *", ["2027-10-31T00:59Z", "2027-10-31T00:59:30.000Z", "2027-11-01T01:59Z"]],
  ])("when clocks go back and an hour repeats, the schedule %s fires only the first time", (cron, expected) => {
    expect(runTimes(cron, "Europe/Berlin", "2027-10-30T22:00:00Z", expected.length)).toEqual(expected);
  });

  test.each(["0 * * * *", "0 0 * * * *", "@hourly"])(
    "when clocks go back and an hour repeats, the hourly schedule %s fires both times",
    (cron) => {
      const found = runTimes(cron, "Europe/Berlin", "2027-10-30T23:30:00Z", 3);
      expect(found).toEqual(["2027-10-31T00:00Z", "2027-10-31T01:00Z", "2027-10-31T02:00Z"]);
    },
  );

  test("a run scheduled in the half hour that repeats when daylight saving ends on Lord Howe Island fires only once", () => {
    // Lord Howe Island: 02:00 becomes 01:30
    const found = runTimes("15,45 1 * * *", "Australia/Lord_Howe", "2027-04-03T12:00:00Z", 3);
    expect(found).toEqual(["2027-04-03T14:15Z", "2027-04-03T14:45Z", "2027-04-04T14:45Z"]);
  });
});

test.each([
  ["0 0 29 2 *", "UTC", "2028-02-29T00:00Z"],
  ["*/10 * * * * *", "UTC", "2026-11-24T00:00:10.000Z"],
  ["0 9 * * MON", "America/New_York", "2026-11-30T14:00Z"],
])("the cron schedule %s in the time zone %s fires next at %s", (cron, timezone, at) => {
  expect(runTimes(cron, timezone, "2026-11-24T00:00:00Z", 1)).toEqual([at]);
});

test("a schedule for a date that never occurs has no next run time", () => {
  expect(nextRunTime({ cron: "0 0 30 2 *", timezone: "UTC" }, 0)).toBeUndefined();
});

test.each([
  ["61 * * * *", "UTC", "Invalid value for minute: 61"],
  ["* * * *", "UTC", "five"],
  ["0 0 * * *", "Mars/Olympus", "Mars/Olympus"],
  ["", "UTC", "'' is not a schedule"],
  ["0 0 0 0 0 0 0 0", "UTC", "schedule"],
])("the invalid cron schedule '%s' in the time zone %s is rejected with a clear message", (cron, timezone, words) => {
  expect(() => nextRunTime({ cron, timezone }, 0)).toThrow(words);
});

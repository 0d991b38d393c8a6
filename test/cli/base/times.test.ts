// Tests times of day in --since and --until. The expected times are local, so the tests pass in every time zone.

import { expect, test } from "vitest";
import { toLogQuery } from "#cli/operations/logs/flags.ts";

const FLAGS = { follow: false, timestamps: false, json: false, noColor: false, noLogPrefix: false };
const local = (day: number, hours: number, minutes = 0): Date => new Date(2026, 0, day, hours, minutes);
const queryAtEight = (times: { since?: string; until?: string }) =>
  toLogQuery({ ...FLAGS, ...times }, local(15, 8).getTime());

test.each([
  ["03:00", local(15, 3)],
  ["22:30", local(14, 22, 30)],
  ["today", local(15, 0)],
  ["yesterday", local(14, 0)],
  ["yesterday 7:05", local(14, 7, 5)],
])("at 08:00, `--since %s` means the most recent occurrence of that time", (since, expected) => {
  expect(queryAtEight({ since }).since).toBe(expected.toISOString());
});

test("a time of day in --until means the first occurrence of that time after --since", () => {
  expect(queryAtEight({ since: "07:00", until: "09:00" }).until).toBe(local(15, 9).toISOString());
  expect(queryAtEight({ since: "yesterday 02:00", until: "03:00" }).until).toBe(local(14, 3).toISOString());
});

test.each(["25:00", "tomorrow", ""])("--since '%s' is refused", (since) => {
  expect(() => queryAtEight({ since })).toThrow("is not a time");
});

// Tests the core's own calendar against that of the runtime.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatUtcMinute } from "#core/base/format-time.ts";

test("a time is formatted as the minute that Date gives for it", async () => {
  await fc.assert(
    fc.property(fc.date({ min: new Date(0), max: new Date("2500-01-01"), noInvalidDate: true }), (date) => {
      expect(formatUtcMinute(date.getTime())).toBe(`${date.toISOString().slice(0, 16).replace("T", " ")} UTC`);
    }),
    { numRuns: 1_000 },
  );
});

test.each(["1970-01-01 00:00", "2000-02-29 12:00", "2027-12-31 23:59", "2028-02-29 23:59", "2100-03-01 00:00"])(
  "the minute %s keeps its date from its first to its last millisecond",
  (minute) => {
    const atMs = Date.parse(`${minute}Z`);
    expect([atMs, atMs + 59_999].map(formatUtcMinute)).toEqual([`${minute} UTC`, `${minute} UTC`]);
  },
);

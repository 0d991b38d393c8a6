// Tests the backoff between retries.

import { expect, test } from "vitest";
import { BACKOFF_MAX_MS, backoffMs } from "#core/base/backoff.ts";

test("a task's first attempt has no backoff, and later restart delays double up to one minute", () => {
  expect([0, 1, 2, 3, 4, 5, 6, 7, 8].map((failures) => backoffMs(1_000, failures))).toEqual([
    0, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000,
  ]);
});

test("an initial restart delay that is longer than the maximum backoff is not shortened", () => {
  expect(backoffMs(90_000, 1)).toBe(90_000);
  expect(backoffMs(90_000, 9)).toBe(90_000);
});

test("the backoff does not overflow after a very large number of failures", () => {
  expect(backoffMs(1, 1_000_000)).toBe(BACKOFF_MAX_MS);
});

test("the backoff stops doubling at the caller's maximum", () => {
  expect([1, 2, 3, 4].map((failures) => backoffMs(200, failures, 500))).toEqual([200, 400, 500, 500]);
});

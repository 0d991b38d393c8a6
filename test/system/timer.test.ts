// Tests timers that are longer than `setTimeout` allows. The fake timers overflow in the same way as the real ones.

import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { MAX_TIMEOUT_MS } from "#ports/clock.ts";
import { createSystemClock } from "#system/clock.ts";

const SIXTY_DAYS_MS = 60 * 86_400_000;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("a timer of sixty days runs once, and not before its time", () => {
  let runs = 0;
  createSystemClock().after(SIXTY_DAYS_MS, () => void (runs += 1));
  vi.advanceTimersByTime(SIXTY_DAYS_MS - 1);
  expect(runs).toBe(0);
  vi.advanceTimersByTime(1);
  expect([runs, vi.getTimerCount()]).toEqual([1, 0]);
});

test("a timer of sixty days can still be cancelled after a month", () => {
  const timer = createSystemClock().after(SIXTY_DAYS_MS, () => expect.fail("the timer ran"));
  vi.advanceTimersByTime(MAX_TIMEOUT_MS + 1);
  timer.cancel();
  expect(vi.getTimerCount()).toBe(0);
});

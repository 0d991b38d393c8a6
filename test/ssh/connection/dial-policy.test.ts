// Tests the limits on concurrent SSH handshakes, and the reconnect backoff.

import { expect, test } from "vitest";
import { Semaphore } from "#core/base/semaphore.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { reconnectDelayMs } from "#ssh/links/reconnect.ts";

/** Creates jobs that finish when the test says so, and counts how many run at once. */
function makeWork(): { start: () => Promise<void>; finishOne: () => void; peak: () => number; running: () => number } {
  const ends: (() => void)[] = [];
  let running = 0;
  let peak = 0;
  return {
    start: async () => {
      running += 1;
      peak = Math.max(peak, running);
      await new Promise<void>((resolve) => ends.push(resolve));
      running -= 1;
    },
    finishOne: () => ends.shift()?.(),
    peak: () => peak,
    running: () => running,
  };
}

async function settle(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
}

test("at most four SSH handshakes run against one sshd at once, and all of them run eventually", async () => {
  const dialPolicy = new DialPolicy();
  const work = makeWork();
  const all = Promise.all(Array.from({ length: 10 }, () => dialPolicy.handshake("10.0.0.11:22", work.start)));
  for (let turn = 0; turn < 10; turn++) {
    await settle();
    expect(work.running()).toBeLessThanOrEqual(4);
    work.finishOne();
  }
  await all;
  expect(work.peak()).toBe(4);
});

test("at most sixteen SSH handshakes run at once across all hosts", async () => {
  const dialPolicy = new DialPolicy();
  const work = makeWork();
  const all = Promise.all(Array.from({ length: 30 }, (_, host) => dialPolicy.handshake(`host-${host}`, work.start)));
  for (let turn = 0; turn < 30; turn++) {
    await settle();
    work.finishOne();
  }
  await all;
  expect(work.peak()).toBe(16);
});

test("a job that fails releases its semaphore permit", async () => {
  const gate = new Semaphore(1);
  await expect(gate.run(() => Promise.reject(new Error("no")))).rejects.toThrow("no");
  expect(gate.tryAcquire()).toBe(true);
  expect(gate.tryAcquire()).toBe(false);
});

test("the first SSH reconnect is immediate, the next eight wait at most one second, and later ones at most fifteen seconds", () => {
  expect(reconnectDelayMs(0, 0.99)).toBe(0);
  for (let attempt = 1; attempt <= 8; attempt++) expect(reconnectDelayMs(attempt, 0.999)).toBeLessThanOrEqual(1_000);
  expect(reconnectDelayMs(40, 0.999)).toBeLessThanOrEqual(15_000);
  expect(reconnectDelayMs(40, 0)).toBe(7_500);
});

test("with jitter, each SSH reconnect waits between half and all of its backoff delay", () => {
  expect(reconnectDelayMs(5, 0)).toBe(500);
  expect(reconnectDelayMs(5, 0.5)).toBe(750);
});

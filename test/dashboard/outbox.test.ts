// Tests the outbox, which streams items to a dashboard page at the pace at which the page requests them.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Outbox } from "#dashboard/outbox.ts";
import { settle } from "#test/fakes/fake-clock.ts";

test("the dashboard's send queue delivers each item in order or counts it as skipped, and sends at most one size-limited batch per request", async () => {
  const large = "x".repeat(1_500_000);
  const property = fc.property(fc.array(fc.constantFrom("more", "small", large), { minLength: 15 }), (steps) => {
    let [pushed, next, allowed] = [0, 0, 1];
    const outbox = new Outbox((items, skipped) => {
      expect(allowed--).toBe(1);
      expect(JSON.stringify(items).length).toBeLessThan(4_200_000);
      next += skipped;
      for (const [number] of items as readonly [number][]) expect(number).toBe(next++);
    });
    for (const step of [...steps, "more"]) {
      if (step === "more") {
        allowed = 1;
        outbox.flush();
      } else outbox.push([pushed++, step]);
    }
    expect(next).toBe(pushed);
  });
  await fc.assert(property, { numRuns: 20 });
});

test("a sender that waits for space in the dashboard's outbox loses no item, and stops waiting when the page cancels", async () => {
  let [receivedCount, pushedCount] = [0, 0];
  const outbox = new Outbox((items, skipped) => {
    expect(skipped).toBe(0);
    receivedCount += items.length;
  });
  const sending = (async () => {
    while (pushedCount < 20) {
      outbox.push("x".repeat(1_500_000));
      pushedCount += 1;
      await outbox.waitForBufferSpace();
    }
  })();
  await settle();
  expect([pushedCount, receivedCount]).toEqual([3, 1]);
  outbox.flush();
  await settle();
  expect([pushedCount, receivedCount]).toEqual([5, 3]);
  outbox.stopWaiting();
  await sending;
});

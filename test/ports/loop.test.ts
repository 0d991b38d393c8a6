// Tests the background loop: when it runs, how it retries after failures, and how it stops.

import { expect, test } from "vitest";
import { Loop } from "#ports/loop.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";

/** Creates a loop that records the time of each run. `run` decides the result of each run. */
function loopOf(run: (count: number) => Promise<number | undefined>) {
  const clock = new FakeClock(0, 0);
  const ranAtMs: number[] = [];
  const errors: unknown[] = [];
  const loop = new Loop({
    clock,
    run: () => run(ranAtMs.push(clock.bootMs())),
    onError: (error) => errors.push(error),
    retryMs: 100,
  });
  return { clock, ranAtMs, errors, loop };
}

test("a background loop runs immediately when it is triggered, and again after the delay that its last run returned", async () => {
  const { clock, ranAtMs, loop } = loopOf(async (count) => (count < 3 ? 50 : undefined));
  loop.wake();
  loop.wake();
  await clock.advance(1_000);
  expect(ranAtMs).toEqual([0, 50, 100]);
  loop.wakeIn(70);
  await clock.advance(1_000);
  expect(ranAtMs.at(-1)).toBe(1_070);
});

test("when a background loop is triggered several times during a run, it runs exactly once more, without delay", async () => {
  const first = Promise.withResolvers<number>();
  const { clock, ranAtMs, loop } = loopOf((count) => (count === 1 ? first.promise : Promise.resolve(undefined)));
  loop.wake();
  await settle();
  for (let call = 0; call < 5; call++) loop.wake();
  await settle();
  expect(ranAtMs).toHaveLength(1);
  first.resolve(10);
  await clock.advance(1_000);
  expect(ranAtMs).toEqual([0, 0]);
});

test("a loop reports the error of a failed run and retries until a run succeeds", async () => {
  const { clock, ranAtMs, errors, loop } = loopOf(async (count) => {
    if (count < 3) throw new Error(`run ${count}`);
    return undefined;
  });
  loop.wake();
  await clock.advance(5_000);
  expect(ranAtMs).toEqual([0, 100, 200]);
  expect(errors.map(String)).toEqual(["Error: run 1", "Error: run 2"]);
});

test("a stopped loop never runs again, even if it was stopped during a run", async () => {
  const { clock, ranAtMs, loop } = loopOf(async (count) => {
    if (count === 2) {
      loop.wake();
      loop.stop();
    }
    return 10;
  });
  loop.wake();
  await clock.advance(1_000);
  loop.wake();
  loop.wakeIn(5);
  await clock.advance(1_000);
  expect(ranAtMs).toEqual([0, 10]);
});

// Tests what a job's options do: attempts, cancellation, slots and progress.

import { expect, test } from "vitest";
import { type Job, type JobOptions, WorkQueue } from "#coordinator/controllers/work-queue.ts";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { DavitError } from "#core/base/errors.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

function setUp() {
  const clock = new FakeClock();
  const jobs = new WorkQueue({ clock, slots: new NodeSlots(), onReady: () => {}, onError: () => {} });
  const failures: string[] = [];
  const onFailure: JobOptions["onFailure"] = async ({ reason, isLast }) =>
    failures.push(isLast ? `last: ${reason}` : reason);
  return { clock, jobs, failures, onFailure };
}

const untilCancelled: Job = ({ signal, onProgress }) => {
  onProgress({ doneBytes: 3, totalBytes: 10 });
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(new Error("the stream closed"))));
};

test.each([
  [new Error("no answer"), ["no answer", "no answer", "last: no answer"]],
  [new DavitError("conflict", "taken"), ["last: taken"]],
  [new DavitError("unavailable", "full", { kind: "no_space" }), ["last: full"]],
])("a job is given up after its attempts, or at once for a permanent code or kind (%s)", async (error, expected) => {
  const { clock, jobs, failures, onFailure } = setUp();
  const policy = { permanentErrors: ["conflict", "no_space"], maxAttempts: 3 } as const;
  while (failures.length < expected.length) {
    jobs.run("job", () => Promise.reject(error), { policy, onFailure });
    await clock.advance(500);
  }
  expect(failures).toEqual(expected);
  expect(jobs.failures).toEqual([]);
});

test("a job that is no longer wanted is cancelled, and leaves no failure, backoff or progress", async () => {
  const { clock, jobs, failures, onFailure } = setUp();
  let isWanted = true;
  jobs.run("job", untilCancelled, { isWanted: () => isWanted, onFailure });
  jobs.cancelUnwanted();
  await clock.advance(1);
  expect([jobs.progressOf("job"), jobs.doneBytes]).toEqual([{ doneBytes: 3, totalBytes: 10 }, 3]);
  isWanted = false;
  jobs.cancelUnwanted();
  await clock.advance(1);
  expect([jobs.isBusy, jobs.progressOf("job"), failures, jobs.failures]).toEqual([false, undefined, [], []]);
});

test("a policy can make a cancellation a failure with its reason, but the end of the coordinator never is one", async () => {
  const { clock, jobs, failures, onFailure } = setUp();
  for (const key of ["a", "b"]) jobs.run(key, untilCancelled, { policy: { failsIfCancelled: true }, onFailure });
  jobs.cancel("a", "n1 does not answer");
  await clock.advance(1);
  jobs.stop();
  await clock.advance(1);
  expect([failures, jobs.isBusy]).toEqual([["n1 does not answer"], false]);
});

test("a job waits while one of its slots is full, unless it is urgent", async () => {
  const { clock, jobs } = setUp();
  const slots = [{ key: "n1", max: 1, noun: "moves", nodeName: "n1" }];
  expect(jobs.run("a", untilCancelled, { slots })).toBeUndefined();
  expect(jobs.run("b", untilCancelled, { slots })).toBe(slots[0]);
  jobs.run("c", untilCancelled, { slots, isUrgent: true });
  expect(["a", "b", "c"].filter((key) => jobs.isRunning(key))).toEqual(["a", "c"]);
  for (const key of ["a", "c"]) jobs.cancel(key);
  await clock.advance(1);
  jobs.run("b", untilCancelled, { slots });
  expect(jobs.isRunning("b")).toBe(true);
});

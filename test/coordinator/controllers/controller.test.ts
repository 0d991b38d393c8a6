// Tests the life cycle, the error handling and the retries that all controllers share.

import { expect, test } from "vitest";
import { Controller, type ControllerOptions, type NextRunMs } from "#coordinator/controllers/controller.ts";
import { ControllerRunner } from "#coordinator/controllers/runner.ts";
import type { WorkQueue } from "#coordinator/controllers/work-queue.ts";
import { controllerContext, type TestContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";

class Example extends Controller {
  readonly #run: (jobs: WorkQueue) => NextRunMs;

  constructor(context: TestContext, run: (jobs: WorkQueue) => NextRunMs, options: Partial<ControllerOptions> = {}) {
    super(context, { name: "example", retryMs: 1_000, ...options });
    this.#run = run;
  }

  protected override reconcile(): NextRunMs {
    return this.#run(this.jobs);
  }
}

function setUp() {
  const clock = new FakeClock();
  const errors: unknown[] = [];
  const log = { ...silentLog, error: (_: string, fields: unknown) => void errors.push(fields), with: () => log };
  return { clock, errors, context: { ...controllerContext(clock), log } };
}

test("a controller runs only after it is started and until it is stopped", async () => {
  const { clock, context } = setUp();
  let runs = 0;
  const controller = new Example(
    context,
    () => {
      runs++;
    },
    { wakeOn: "any change" },
  );
  const change = async (): Promise<unknown> => {
    context.notify();
    controller.wake();
    await clock.advance(1);
    return [runs, controller.status().state];
  };
  expect(await change()).toEqual([0, "stopped"]);
  controller.start();
  expect(await change()).toEqual([1, "idle"]);
  expect(await change()).toEqual([2, "idle"]);
  controller.stop();
  expect(await change()).toEqual([2, "stopped"]);
});

test("when a controller throws, it is retried, and the error is logged once and shown in the status until a run succeeds", async () => {
  const { clock, context, errors } = setUp();
  let isBroken = true;
  const controller = new Example(context, () => {
    if (isBroken) throw new Error("the disk is full");
    return undefined;
  });
  controller.start();
  await clock.advance(2_500);
  expect(controller.status()).toMatchObject({ failures: 3, lastRun: { ok: false, error: "the disk is full" } });
  expect(errors).toEqual([{ reason: "the disk is full" }]);
  isBroken = false;
  await clock.advance(1_000);
  expect(controller.status()).toMatchObject({ failures: 0, lastRun: { ok: true } });
});

test("when a controller's job throws, it is retried after a delay that doubles up to a minute, and other jobs are not delayed", async () => {
  const { clock, context } = setUp();
  const startMs = clock.bootMs();
  const triesAtS: number[] = [];
  let otherRuns = 0;
  const controller = new Example(context, (jobs) => {
    jobs.run("broken", () => {
      triesAtS.push((clock.bootMs() - startMs) / 1_000);
      throw new Error("no answer");
    });
    jobs.run("other", async () => {
      await clock.sleep(10_000).then(() => otherRuns++);
    });
    return undefined;
  });
  controller.start();
  await clock.advance(195_000);
  expect(triesAtS).toEqual([0, 1, 3, 7, 15, 31, 63, 123, 183]);
  expect(otherRuns).toBe(19);
  expect(controller.status()).toMatchObject({ failures: 9, lastRun: { ok: false, error: "no answer" } });
});

test("when a later step of a controller's job keeps failing, the success of an earlier step does not reset the backoff", async () => {
  const { clock, context } = setUp();
  let step = "copy";
  let failures = 0;
  const controller = new Example(context, (jobs) => {
    const job = async () => {
      step = step === "copy" ? "place" : "copy";
      if (step === "place") return undefined;
      failures += 1;
      return { reason: "the name is taken" };
    };
    jobs.run("move", job, { step });
    return undefined;
  });
  controller.start();
  await clock.advance(40_000);
  expect(failures).toBe(6);
  // The job has reported the failure itself.
  expect(controller.status()).toMatchObject({ failures: 0, lastRun: { ok: false, error: "the name is taken" } });
});

test("a job's failure is cleared from the controller's status when the job is no longer needed", async () => {
  const { clock, context } = setUp();
  let isNeeded = true;
  const controller = new Example(context, (jobs) => {
    if (isNeeded) jobs.run("broken", () => Promise.reject(new Error("no answer")));
    return undefined;
  });
  controller.start();
  await clock.advance(2_000);
  isNeeded = false;
  await clock.advance(2_000);
  expect(controller.status()).toMatchObject({ failures: 0, lastRun: { ok: true } });
});

test("controllers are started in order, and are flushed and stopped in reverse order, even if a flush fails", async () => {
  const { context } = setUp();
  const calls: string[] = [];
  class Recording extends Example {
    override start(): void {
      calls.push(`start ${this.name}`);
    }
    override async flush(): Promise<void> {
      calls.push(`flush ${this.name}`);
      throw new Error("the disk is full");
    }
    override stop(reason?: string): void {
      calls.push(`stop ${this.name}: ${reason}`);
    }
  }
  const controllers = ["a", "b"].map((name) => new Recording(context, () => undefined, { name }));
  const runner = new ControllerRunner(controllers, silentLog);
  runner.start();
  await runner.flush();
  runner.stop("bye");
  expect(calls).toEqual(["start a", "start b", "flush b", "flush a", "stop b: bye", "stop a: bye"]);
  expect(runner.statuses().map(({ name }) => name)).toEqual(["a", "b"]);
});

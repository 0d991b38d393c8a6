// Tests the planning of scheduled jobs. Each scheduled time is handled exactly once, even if the coordinator was down.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { idSourceFrom } from "#core/base/ids.ts";
import { plan } from "#core/plan/plan.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { EACH_MINUTE, Jobs, MINUTE_MS } from "./jobs-model.ts";

const calendar = createNextRunCalculator();

describe("job schedules", () => {
  test("a scheduled job runs at each scheduled time but not when it is deployed, and the planner reports the next run time", () => {
    const jobs = new Jobs();
    jobs.job("tick", EACH_MINUTE);
    expect(jobs.runs("tick")).toEqual([]);
    expect(jobs.wakeAtMs).toBe(Date.UTC(2026, 0, 5, 10, 1));
    jobs.advance(30_000);
    expect(jobs.runs("tick")).toMatchObject([
      { number: 1, cause: "scheduled", scheduledAtMs: Date.UTC(2026, 0, 5, 10, 1) },
    ]);
    jobs.endAll("tick");
    jobs.advance(MINUTE_MS);
    expect(jobs.states("tick")).toEqual(["1 succeeded", "2 running"]);
  });

  test("after coordinator downtime, a scheduled job runs once and records how many runs it missed", () => {
    const jobs = new Jobs();
    jobs.job("tick", EACH_MINUTE);
    jobs.advance(30 * MINUTE_MS);
    expect(jobs.runs("tick")).toMatchObject([
      { state: "running", missedRunCount: 29, scheduledAtMs: Date.UTC(2026, 0, 5, 10, 30) },
    ]);
  });

  test("after a day of downtime, a job scheduled every second runs once for the most recent scheduled time, without enumerating all missed times", () => {
    const jobs = new Jobs();
    jobs.job("tick", { schedule: { cron: "* * * * * *", timezone: "UTC" } });
    jobs.nowMs = Date.UTC(2026, 0, 6, 10, 0, 30, 500);
    let asked = 0;
    const { steps } = plan(jobs.world(), jobs.nowMs, idSourceFrom("run"), (schedule, afterMs) => {
      asked += 1;
      return calendar(schedule, afterMs);
    });
    expect(steps.flatMap((step) => (step.kind === "run" ? [step.run] : []))).toMatchObject([
      { state: "running", missedRunCount: 1_000, scheduledAtMs: Date.UTC(2026, 0, 6, 10, 0, 30) },
    ]);
    // Only 1,000 of the 86,400 missed times are counted.
    expect(asked).toBeLessThan(1_050);
  });

  test("a scheduled job that allows overlap has at most 50 active runs", () => {
    const jobs = new Jobs();
    jobs.job("tick", { ...EACH_MINUTE, overlap: "allow" });
    for (let minute = 0; minute < 51; minute++) jobs.advance(MINUTE_MS);
    const states = jobs.runs("tick").map(({ state }) => state);
    expect(states.filter((state) => state === "running")).toHaveLength(50);
    expect(jobs.runs("tick").at(-1)).toMatchObject({
      state: "skipped",
      message: "50 runs are active, which is the limit",
    });
  });

  test("a scheduled run that misses its starting deadline is recorded as skipped", () => {
    const jobs = new Jobs();
    jobs.job("daily", { schedule: { cron: "0 12 * * *", timezone: "UTC" }, startingDeadlineMs: 10 * MINUTE_MS });
    jobs.nowMs = Date.UTC(2026, 0, 5, 12, 11);
    jobs.planUntilIdle();
    expect(jobs.runs("daily")).toMatchObject([
      { state: "skipped", message: "it was 660 s late, and the limit is 600 s" },
    ]);
    jobs.nowMs = Date.UTC(2026, 0, 6, 12, 9);
    jobs.planUntilIdle();
    expect(jobs.states("daily")).toEqual(["1 skipped", "2 running"]);
  });

  test.each([
    ["forbid", ["1 running", "2 skipped"]],
    ["allow", ["1 running", "2 running"]],
    ["replace", ["1 cancelled", "2 running"]],
  ] as const)(
    "a scheduled job follows the overlap policy %s when it is due while a run is active",
    (overlap, states) => {
      const jobs = new Jobs();
      jobs.job("tick", { ...EACH_MINUTE, overlap });
      jobs.advance(30_000);
      jobs.advance(MINUTE_MS);
      expect(jobs.states("tick")).toEqual(states);
    },
  );

  test("a suspended job runs only on request, and does not catch up on missed times when it is resumed", () => {
    const jobs = new Jobs();
    jobs.job("tick", EACH_MINUTE);
    jobs.suspend("tick", true);
    jobs.advance(10 * MINUTE_MS);
    expect(jobs.runs("tick")).toEqual([]);
    jobs.requestRun("tick");
    expect(jobs.runs("tick")).toMatchObject([{ cause: "requested", state: "running" }]);
    jobs.endAll("tick");
    jobs.suspend("tick", false);
    expect(jobs.states("tick"), "what passed meanwhile is not run").toEqual(["1 succeeded"]);
    jobs.advance(MINUTE_MS);
    expect(jobs.states("tick")).toEqual(["1 succeeded", "2 running"]);
  });

  test("a changed job schedule applies from the time of the change", () => {
    const jobs = new Jobs();
    jobs.job("tick", EACH_MINUTE);
    jobs.job("tick", { schedule: { cron: "0 * * * *", timezone: "UTC" } });
    jobs.advance(5 * MINUTE_MS);
    expect(jobs.runs("tick")).toEqual([]);
    jobs.advance(55 * MINUTE_MS);
    expect(jobs.states("tick")).toEqual(["1 running"]);
  });

  test("a job does not run twice for the same scheduled time when the clock is set back", () => {
    const jobs = new Jobs();
    jobs.job("tick", EACH_MINUTE);
    jobs.advance(30_000);
    jobs.endAll("tick");
    jobs.advance(-10 * MINUTE_MS);
    expect(jobs.states("tick")).toEqual(["1 succeeded"]);
    jobs.advance(10 * MINUTE_MS);
    expect(jobs.states("tick")).toEqual(["1 succeeded"]);
  });

  test("setting the clock back while a job is suspended repeats no run, and setting it back by days does not block the schedule", () => {
    const jobs = new Jobs();
    jobs.job("tick", EACH_MINUTE);
    jobs.advance(30_000);
    jobs.endAll("tick");
    jobs.suspend("tick", true);
    jobs.advance(-10 * MINUTE_MS);
    jobs.suspend("tick", false);
    jobs.advance(10 * MINUTE_MS);
    expect(jobs.states("tick")).toEqual(["1 succeeded"]);
    jobs.suspend("tick", true);
    jobs.advance(-2 * 1_440 * MINUTE_MS);
    jobs.suspend("tick", false);
    jobs.advance(MINUTE_MS);
    expect(jobs.states("tick")).toEqual(["1 succeeded", "2 running"]);
  });

  test("each scheduled run of a job is either started or counted as missed, exactly once, even when planning is interrupted", async () => {
    const pauses = fc.array(fc.integer({ min: 1, max: 400_000 }), { minLength: 1, maxLength: 30 });
    await fc.assert(
      fc.property(pauses, fc.constantFrom("allow", "replace"), (waits, overlap) => {
        const jobs = new Jobs();
        jobs.job("tick", { ...EACH_MINUTE, overlap, keptRuns: 100 });
        const startMs = jobs.nowMs;
        for (const wait of waits) {
          jobs.nowMs += wait;
          // Each plan is one commit. A coordinator that is killed after any commit continues from the stored state.
          for (let passes = wait % 3; passes > 0; passes--) jobs.plan();
        }
        jobs.planUntilIdle();
        const covered = jobs.runs("tick").map((run) => [run.scheduledAtMs ?? 0, run.missedRunCount ?? 0] as const);
        const ticks = covered.map(([tick]) => tick);
        expect(new Set(ticks).size, "a tick twice").toBe(ticks.length);
        const due = Math.floor(jobs.nowMs / MINUTE_MS) - Math.floor(startMs / MINUTE_MS);
        expect(
          covered.reduce((sum, [, missed]) => sum + missed + 1, 0),
          "a tick left out",
        ).toBe(due);
      }),
      { numRuns: 100 },
    );
  });
});

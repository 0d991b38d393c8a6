// Tests the restart policy: whether and when an attempt that ended is followed by another one.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { RestartPolicy } from "#core/model/services/service-spec.ts";
import { decideRetry, type EndedAttempt, STABLE_RUN_MS, RETRY_DELAY_MIN_MS } from "#workers/agent/plan/base/restart.ts";
import { firstRun } from "#workers/agent/plan/base/transitions.ts";
import type { TaskRun } from "#workers/agent/plan/base/types.ts";
import { taskId } from "../agent-world.ts";

const NOW_MS = 1_800_000_000_000;
const RUN = firstRun(taskId(1), "boot-1", NOW_MS - 1_000);
const POLICY: RestartPolicy = { condition: "any", delayMs: 1_000, maxAttempts: 0, windowMs: 0 };
const FAILED: EndedAttempt = { policy: POLICY, runsOnce: false, succeeded: false, interrupted: false, nowMs: NOW_MS };

describe("the restart policy", () => {
  type Row = readonly [string, Partial<EndedAttempt>, Partial<RestartPolicy>, "again" | "no more"];
  const rows: readonly Row[] = [
    ["failed", {}, { condition: "any" }, "again"],
    ["failed", {}, { condition: "on-failure" }, "again"],
    ["failed", {}, { condition: "none" }, "no more"],
    ["succeeded", { succeeded: true }, { condition: "any" }, "again"],
    ["succeeded", { succeeded: true }, { condition: "on-failure" }, "no more"],
    ["succeeded", { succeeded: true }, { condition: "none" }, "no more"],
    ["succeeded as a job", { succeeded: true, runsOnce: true }, { condition: "any" }, "no more"],
    ["failed as a job", { runsOnce: true }, { condition: "on-failure" }, "again"],
    ["was interrupted", { interrupted: true }, { condition: "none" }, "again"],
    ["was interrupted as a job", { interrupted: true, runsOnce: true }, { condition: "none" }, "no more"],
  ];
  test.each(rows)(
    "when a task's attempt %s (%j) under the restart policy %j, the task runs %s",
    (_, ended, policy, verdict) => {
      const decision = decideRetry(RUN, { ...FAILED, ...ended, policy: { ...POLICY, ...policy } });
      expect("isLastAttempt" in decision ? "no more" : "again").toBe(verdict);
    },
  );

  test("a task that is interrupted by its host is restarted immediately, and the restart does not count towards the maximum number of attempts", () => {
    const tried: TaskRun = { ...RUN, quickExits: 5, retriedAtMs: [NOW_MS - 2, NOW_MS - 1] };
    const policy = { ...POLICY, maxAttempts: 1 };
    expect(decideRetry(tried, { ...FAILED, policy, interrupted: true })).toEqual({
      retryAtMs: NOW_MS,
      quickExitsInARow: 0,
    });
  });

  test("the restart delay doubles up to a minute and resets after an attempt that ran long enough", () => {
    let run = RUN;
    const waits: number[] = [];
    for (let failure = 0; failure < 9; failure++) {
      const decision = decideRetry(run, FAILED);
      if (!("retryAtMs" in decision)) throw new Error("it was to be tried again");
      waits.push(decision.retryAtMs - NOW_MS);
      run = { ...run, quickExits: decision.quickExitsInARow };
    }
    expect(waits).toEqual([1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000, 60_000]);
    const lasting = { ...run, status: { ...run.status, startedAtMs: NOW_MS - STABLE_RUN_MS } };
    expect(decideRetry(lasting, FAILED)).toEqual({ retryAtMs: NOW_MS + 1_000, quickExitsInARow: 1 });
  });

  test("only attempts within the restart policy's window count towards the maximum number of attempts", () => {
    const policy = { ...POLICY, maxAttempts: 2, windowMs: 60_000 };
    const spread: TaskRun = { ...RUN, retriedAtMs: [NOW_MS - 90_000, NOW_MS - 30_000] };
    const close: TaskRun = { ...RUN, retriedAtMs: [NOW_MS - 40_000, NOW_MS - 30_000] };
    expect(decideRetry(spread, { ...FAILED, policy })).toHaveProperty("retryAtMs");
    expect(decideRetry(close, { ...FAILED, policy })).toMatchObject({ isLastAttempt: true });
    expect(decideRetry(spread, { ...FAILED, policy: { ...policy, windowMs: 0 } })).toMatchObject({
      isLastAttempt: true,
    });
  });

  test("from its second consecutive failure on, a task is restarted with a delay, whatever its restart policy", async () => {
    await fc.assert(
      fc.property(fc.nat(5_000), fc.integer({ min: 1, max: 1_000 }), (delayMs, quickExits) => {
        const decision = decideRetry({ ...RUN, quickExits }, { ...FAILED, policy: { ...POLICY, delayMs } });
        if (!("retryAtMs" in decision)) throw new Error("it was to be tried again");
        expect(decision.retryAtMs - NOW_MS).toBeGreaterThanOrEqual(RETRY_DELAY_MIN_MS);
        expect(decision.retryAtMs - NOW_MS).toBeLessThanOrEqual(60_000);
      }),
    );
  });
});

// Tests how a large plan is split, so that requests and heartbeats get their turn in between.

import { expect, test } from "vitest";
import { isRunFull } from "#coordinator/scheduler/scheduler-controller.ts";
import { idSourceFrom } from "#core/base/ids.ts";
import { plan } from "#core/plan/plan.ts";
import { nodes, replicated } from "#test/core/place/placing.ts";
import { template } from "#test/fakes/world-model.ts";

test("a plan ends after the service whose steps have filled it", () => {
  const world = nodes(2);
  for (const name of ["a", "b", "c"]) world.deploy(name, replicated(1), template());
  const stepCount = (isFull: (count: number) => boolean) =>
    plan(world.world(), world.nowMs, idSourceFrom("a".repeat(25)), () => undefined, { isFull }).steps.length;
  const stepsOfOne = stepCount((count) => count > 0);
  expect(stepsOfOne).toBeGreaterThan(0);
  expect(stepCount(() => false)).toBeGreaterThanOrEqual(3 * stepsOfOne);
});

test.each([
  [199, 49, false],
  [200, 0, true],
  [100, 50, true],
  [99, 60_000, false],
])("a run of %i steps that has taken %i ms is full: %s", (stepCount, durationMs, isFull) => {
  expect(isRunFull(stepCount, durationMs)).toBe(isFull);
});

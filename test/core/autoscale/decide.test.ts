// Tests the decision about the number of replicas, with one sample of the load every five seconds.

import { expect, test } from "vitest";
import { decideReplicas, EMPTY_HISTORY, type ScalingFacts } from "#core/autoscale/decide.ts";
import type { LoadSample } from "#core/autoscale/load.ts";

class Scaler {
  facts: ScalingFacts;
  #history = EMPTY_HISTORY;
  #seconds = 0;

  constructor(count: number) {
    const autoscale = { min: 1, max: 40, requestsPerSecond: 50, cpuCores: 0.5 };
    this.facts = { autoscale, count, cpuLimit: 0, rollout: "none", startingSlots: [], roomFor: (tasks) => ({ tasks }) };
    this.run(30, { requestsPerSecond: 50 * count });
  }

  /** Returns the steps as "seconds since the call: new count". */
  run(seconds: number, load: Partial<LoadSample>, facts: Partial<ScalingFacts> = {}): readonly string[] {
    const steps: string[] = [];
    for (let passed = 5; passed <= seconds; passed += 5) {
      this.#seconds += 5;
      const sample = { atMs: this.#seconds * 1_000, cpuCores: 0, requestsPerSecond: 0, measuredTaskCount: 0, ...load };
      const { history, step } = decideReplicas({ ...this.facts, ...facts }, this.#history, sample);
      this.#history = history;
      if (step === undefined) continue;
      this.facts = { ...this.facts, count: step.to };
      steps.push(`${passed}: ${step.to}`);
    }
    return steps;
  }
}

test("a load within ten percent of the target changes nothing, and a higher one adds a task within 30 s", () => {
  expect(new Scaler(4).run(600, { requestsPerSecond: 219 })).toEqual([]);
  expect(new Scaler(4).run(600, { requestsPerSecond: 221 })).toEqual(["30: 5"]);
});

test("with two targets, the one that needs more tasks counts", () => {
  expect(new Scaler(4).run(60, { requestsPerSecond: 200, cpuCores: 2.4 })).toEqual(["30: 5"]);
});

test("one step adds four tasks or doubles the count, and never passes the maximum", () => {
  expect(new Scaler(1).run(60, { requestsPerSecond: 9_000 })).toEqual(["5: 5", "10: 10", "15: 20", "20: 40"]);
});

test("a service does not grow while the tasks of its last step are starting", () => {
  const scaler = new Scaler(1);
  expect(scaler.run(60, { requestsPerSecond: 500 }, { startingSlots: [5] })).toEqual(["5: 5"]);
  expect(scaler.run(5, { requestsPerSecond: 500 })).toEqual(["5: 10"]);
});

test("a service shrinks after five minutes, by at most half, with 30 s between the steps", () => {
  expect(new Scaler(8).run(600, {})).toEqual(["300: 7", "330: 4", "360: 2", "390: 1"]);
});

test("a service does not shrink during an update", () => {
  const scaler = new Scaler(2);
  expect(scaler.run(600, {}, { rollout: "updating" })).toEqual([]);
  expect(scaler.run(5, {})).toEqual(["5: 1"]);
});

test("with a figure missing, a service grows on what was measured", () => {
  expect(new Scaler(1).run(10, { requestsPerSecond: 150, missing: "n2 sends no figures" })).toEqual(["5: 2", "10: 3"]);
});

test("a count that a user has set stays for five minutes", () => {
  const scaler = new Scaler(1);
  scaler.run(600, {});
  scaler.facts = { ...scaler.facts, count: 2 };
  expect(scaler.run(600, {})).toEqual(["305: 1"]);
});

test("a count outside the bounds, as after a rollback or a restore, is corrected at once", () => {
  expect(new Scaler(8).run(5, {}, { autoscale: { min: 1, max: 3, cpuCores: 1 } })).toEqual(["5: 3"]);
});

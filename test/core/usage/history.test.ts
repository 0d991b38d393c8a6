// Tests the usage history. Recorded values are returned at the right time despite gaps and clock changes, and the
// history's size is bounded.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { UsageView } from "#contract/monitoring/usage.ts";
import { emptyHistory, historyView, MAX_SERIES, recordUsage, CLUSTER_SERIES_KEY } from "#core/usage/history.ts";

const START = 30_000_000;
const always = (): boolean => true;

function usageOf(cpuCores: number, services: readonly string[] = ["web"]): UsageView {
  const nodes = ["n1", "n2"].map((id) => ({ id, name: id, cpuCores: 1, cpus: 2, memoryTotalBytes: 0 }));
  const used = services.map((id) => ({ id, name: id, cpuCores, requestsPerSecond: 7 }));
  return { at: "", nodes, services: used, tasks: [], missing: [] };
}

test("each data point of the usage history is the mean of the minutes recorded in its interval, or null if there are none", async () => {
  const gap = fc.oneof(fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: 1_600 }));
  const entries = fc.array(fc.tuple(gap, fc.nat(64)), { maxLength: 30 });
  await fc.assert(
    fc.property(entries, fc.nat(200), fc.constantFrom(1, 3_600, 7_200, 7_201, 86_400), (given, later, seconds) => {
      const history = emptyHistory();
      let now = START;
      const recorded = given.map(([minutes, value]) => {
        // Multiples of 60 have integer means.
        recordUsage(history, (now += minutes), usageOf(value * 60), always);
        return { minute: now, value: value * 60 };
      });
      const { startMs, stepSeconds, cpuCores } = historyView(history, "web", now + later, seconds);
      const stepOf = (minute: number): number => Math.floor((minute * 60 - startMs / 1_000) / stepSeconds);
      const means = Array.from({ length: Math.ceil(seconds / stepSeconds) }, (_, step) => {
        const own = recorded.filter(({ minute }) => stepOf(minute) === step);
        return own.length === 0 ? null : own.reduce((sum, { value }) => sum + value, 0) / own.length;
      });
      expect(cpuCores).toEqual(means);
      expect([stepSeconds, stepOf(now + later)]).toEqual([seconds > 7_200 ? 300 : 60, means.length - 1]);
    }),
  );
});

test("after the clock is set back, the usage history keeps recording and earlier minutes keep their time", () => {
  const history = emptyHistory();
  for (const minute of [1, 2, 3, 4, 5]) recordUsage(history, START + minute, usageOf(minute), always);
  recordUsage(history, START + 3, usageOf(9), always);
  expect(historyView(history, "web", START + 5, 360).cpuCores).toEqual([null, 1, 2, 9, null, null]);
});

test("the usage history of the whole cluster sums the resources of its nodes and the requests of its services", () => {
  const history = emptyHistory();
  recordUsage(history, START, usageOf(0.25, ["web", "api"]), always);
  expect(historyView(history, CLUSTER_SERIES_KEY, START, 60)).toMatchObject({ cpuCores: [2], requestsPerSecond: [14] });
});

test("the usage history stays under 12 MB with any number of services, and drops removed services", () => {
  const history = emptyHistory();
  const names = Array.from({ length: MAX_SERIES + 100 }, (_, number) => `s${number}`);
  recordUsage(history, START, usageOf(1, names), always);
  expect([...history.series.values()].reduce((sum, { byteLength }) => sum + byteLength, 0)).toBeLessThan(12e6);
  recordUsage(history, START + 1, usageOf(1), (id) => !id.startsWith("s"));
  expect([...history.series.keys()]).toEqual([CLUSTER_SERIES_KEY, "n1", "n2", "web"]);
});

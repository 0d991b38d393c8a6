// Tests that merging logs gives the same lines as sorting all of them, for any division into logs and batches.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { toLogTime } from "#core/logs/line-filter.ts";
import { mergeLogs } from "#core/logs/merge-lines.ts";

const limit = fc.option(fc.nat(12), { nil: undefined });

test("merged logs are sorted by time, and limited to the newest lines of each task and of all", async () => {
  const lines = fc.uniqueArray(fc.record({ second: fc.nat(900), log: fc.nat(5) }), {
    selector: ({ second }) => second,
    size: "medium",
  });
  await fc.assert(
    fc.property(lines, fc.integer({ min: 1, max: 4 }), limit, limit, async (unsorted, batchSize, tail, last) => {
      const all = unsorted
        .toSorted((a, b) => a.second - b.second)
        .map(({ second, log }) => ({ at: toLogTime(second * 1_000), attempt: log, taskId: `t${log % 2}` }));
      const logs = [...Map.groupBy(all, ({ attempt }) => attempt)].map(([attempt, ofLog]) => ({
        service: "web",
        serviceId: "s",
        slot: 1,
        version: 1,
        taskId: `t${attempt % 2}`,
        attempt,
        startedAtMs: Date.parse(ofLog[0]?.at ?? ""),
        ...(attempt < 4 && { lastLineAtMs: Date.parse(ofLog.at(-1)?.at ?? "") }),
      }));
      async function* read({ attempt }: { attempt: number }) {
        const ofLog = all.filter((line) => line.attempt === attempt);
        yield [];
        while (ofLog.length > 0) yield ofLog.splice(0, batchSize);
      }
      const limits = { ...(tail !== undefined && { tail }), ...(last !== undefined && { last }) };
      const expected = all
        .filter(
          (line, index) => all.slice(index).filter(({ taskId }) => taskId === line.taskId).length <= (tail ?? Infinity),
        )
        .filter((_, index, kept) => kept.length - index <= (last ?? Infinity));
      expect((await Array.fromAsync(mergeLogs(logs, read, limits))).flat()).toEqual(expected);
    }),
  );
});

test("a log timestamp in any time zone and precision is converted to UTC with nanoseconds", () => {
  expect(toLogTime("2026-01-01T02:00:00.123456789+02:00")).toBe("2026-01-01T00:00:00.123456789Z");
  expect(toLogTime("2026-01-01T00:00:00Z")).toBe("2026-01-01T00:00:00.000000000Z");
  expect(toLogTime(5)).toBe("1970-01-01T00:00:00.005000000Z");
});

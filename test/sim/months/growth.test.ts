// Tests what the simulation of 90 days concludes from its daily sizes.

import { expect, test } from "vitest";
import { DAYS, judgeGrowth, missingActivities, renderSummary, REQUIRED_ACTIVITIES, type Sample } from "./growth.ts";

function samplesOf(name: string, sizeOn: (day: number) => number): readonly Sample[] {
  return Array.from({ length: DAYS }, (_, at) => ({ day: at + 1, sizes: new Map([[name, sizeOn(at + 1)]]) }));
}

test("something that gains one entry in two weeks is a fault", () => {
  expect(judgeGrowth(samplesOf("images", (day) => Math.floor(day / 14)))).toEqual({
    faults: ["images: 4 by day 60, 6 by day 90, without a bound"],
    notes: [],
  });
});

test("something that first appears late, and stays, is a fault", () => {
  const samples = samplesOf("files in the agents' new", () => 1).map((one) =>
    one.day > 70 ? one : { ...one, sizes: new Map() },
  );
  expect(judgeGrowth(samples).faults).toHaveLength(1);
});

test.each<[string, string, (day: number) => number]>([
  ["grows until its retention has passed", "rows in table user_token", (day) => Math.min(day, 40)],
  ["rises and falls", "containers", (day) => 10 + (day % 7)],
  ["gains a digit", "bytes in table meta", (day) => `${day * 150}`.length],
])("something that %s is no fault", (_title, name, sizeOn) => {
  expect(judgeGrowth(samplesOf(name, sizeOn))).toEqual({ faults: [], notes: [] });
});

test("growth below a known bound is reported with that bound, and growth above it is a fault", () => {
  const [below, above] = [100, 300].map((perDay) =>
    judgeGrowth(samplesOf("rows in table event", (day) => day * perDay)),
  );
  expect(below).toEqual({
    faults: [],
    notes: [expect.stringContaining("9000 by day 90; the history keeps at most 20500")],
  });
  expect(above?.faults).toEqual([expect.stringContaining("27000 by day 90, above the bound of 20500")]);
});

test("the write-ahead log may pass its checkpoint size by one commit, but may not keep growing", () => {
  const faultsOf = (sizeOn: (day: number) => number) =>
    judgeGrowth(samplesOf("bytes in the coordinator's davit.db-wal", sizeOn)).faults;
  expect(faultsOf((day) => (day < 70 ? 4_247_752 : 4_272_472))).toEqual([]);
  expect(faultsOf((day) => day * 100_000)).toEqual([expect.stringContaining("above the bound")]);
});

test("a run that ended early cannot be judged", () => {
  expect(() => judgeGrowth(samplesOf("images", () => 1).slice(0, 70))).toThrow("too few samples");
});

test("a run in which no key was rotated proves nothing", () => {
  const counts = new Map(Object.entries(REQUIRED_ACTIVITIES));
  expect(missingActivities(counts)).toEqual([]);
  counts.delete("signing key rotated");
  expect(missingActivities(counts)).toEqual(['"signing key rotated" happened 0 times, not the 2 that the run needs']);
});

test("the summary adds up the tables on days 30, 60 and 90", () => {
  const samples = ["task", "run", "event"].flatMap((table) => samplesOf(`rows in table ${table}`, (day) => day));
  expect(renderSummary(samples)).toMatch(/^other rows +60 +120 +180$/m);
});

// Tests the rule that keeps a backup for each day of the last week.

import { expect, test } from "vitest";
import { recentBackups } from "#core/backups/recent-backups.ts";
import type { Snapshot } from "#core/model/volumes/volume-backup.ts";

const HOUR_MS = 3_600_000;

/** Makes a backup at each of the hours, with `keep: { last: 1 }`, and returns the hours of those that are left. */
function leftAfter(hours: readonly number[], incompleteHour?: number): readonly number[] {
  let snapshots: readonly Snapshot[] = [];
  for (const hour of hours) {
    const created = {
      id: `${hour}.`,
      atMs: hour * HOUR_MS,
      ...(hour === incompleteHour && { isIncomplete: true as const }),
    };
    snapshots = recentBackups([...snapshots, created], created.id);
  }
  return snapshots.map(({ atMs }) => atMs / HOUR_MS);
}

test("of hourly backups, only the last of each day stays, for a week", () => {
  const days = leftAfter(Array.from({ length: 30 * 24 }, (_, hour) => hour)).map((hour) => (hour + 1) / 24);
  expect(days).toEqual([23, 24, 25, 26, 27, 28, 29, 30]);
});

test("the backups after a loss push out the one before it only after a week, however old it is", () => {
  expect(leftAfter([1, 1_000, 1_001, 1_002, 1_167])).toContain(1);
  expect(leftAfter([1, 1_000, 1_168])).not.toContain(1);
});

test("a volume that is emptied on its first day keeps its first backup", () => {
  expect(leftAfter([1, 2, 3, 4])).toEqual([1, 4]);
});

test("an incomplete backup does not stand for its day", () => {
  expect(leftAfter([1, 30, 31, 50], 31)).toContain(30);
});

test("the last backup of one moment stays, however many live ones follow", () => {
  const snapshots = (["moment", "moment", "live", "live", "live"] as const).map((consistency, month) => ({
    id: `${month}.`,
    atMs: month * 720 * HOUR_MS,
    consistency,
  }));
  expect(
    recentBackups(snapshots, "4.")
      .map(({ id }) => id)
      .toSorted(),
  ).toEqual(["1.", "3.", "4."]);
});

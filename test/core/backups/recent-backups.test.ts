// Tests the limit of the rule that keeps the backups of the last week.

import { expect, test } from "vitest";
import { withRecentBackups } from "../../../src/core/backups/recent-backups.ts";

test.each([
  [5, 2_017],
  [1, 2_500],
])("with a backup every %i minutes, `last: 1` keeps %i backups", (minutes, last) => {
  const snapshots = Array.from({ length: 20_000 }, (_, index) => ({ id: `${index}.`, atMs: index * minutes * 60_000 }));
  expect(withRecentBackups({ last: 1 }, snapshots, "19999.")).toEqual({ last });
});

// Tests which backup a restore takes, and that a row of live backups remembers the last crash-consistent one.

import { expect, test } from "vitest";
import { liveDatabaseFields, preferCrashConsistent } from "#core/backups/consistency.ts";
import { parseSnapshots } from "#core/protocol/restic-output.ts";

const KINDS = {
  moment: { consistency: "moment" },
  broken: { consistency: "moment", isIncomplete: true },
  files: { consistency: "live" },
  database: { consistency: "live", liveDatabase: "PostgreSQL" },
  unknown: { consistency: undefined },
} as const;

test.each([
  [[], undefined, undefined],
  [["moment", "moment"], 1, undefined],
  [["moment", "moment", "database", "database"], 1, 3],
  [["moment", "files", "unknown", "broken", "database", "broken"], 0, 4],
  [["database", "moment"], 1, undefined],
  [["moment", "files"], 1, undefined],
  [["moment", "unknown"], 1, undefined],
  [["files", "database"], 1, undefined],
] as const)("of the backups %j, a restore takes number %s, and names %s as newer", (kinds, taken, named) => {
  const { chosen, newerLive } = preferCrashConsistent(kinds.map((kind, id) => ({ id, ...KINDS[kind] })));
  expect([chosen?.id, newerLive?.id]).toEqual([taken, named]);
});

test("each live backup of a database passes on the last crash-consistent one, and no other backup does", () => {
  const good = { snapshot: "good", atMs: 1, bytes: 5 };
  const first = liveDatabaseFields("MySQL", { ...good, consistency: "moment" });
  const previous = { snapshot: "live", atMs: 2, bytes: 6, consistency: "live", ...first } as const;
  expect(liveDatabaseFields("MySQL", previous)).toEqual({ liveDatabase: "MySQL", lastConsistent: good });
  expect(liveDatabaseFields(undefined, previous)).toEqual({});
});

test("a listing names the database of a live snapshot, unless the repository has another text there", () => {
  const listed = ["live/PostgreSQL", "live", "live/\u001B[2J"].map((mark) => ({
    short_id: "1a2b3c4d",
    time: "2027-01-01T00:00:00Z",
    excludes: [`/davit-consistency/${mark}`],
  }));
  expect(parseSnapshots(JSON.stringify(listed), Date.parse).map((one) => [one.consistency, one.liveDatabase])).toEqual([
    ["live", "PostgreSQL"],
    ["live", undefined],
    ["live", undefined],
  ]);
});

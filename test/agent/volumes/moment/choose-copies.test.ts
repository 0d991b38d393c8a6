// Tests the guess of which resting files and folders a backup copies ahead of its pause.

import { expect, test } from "vitest";
import {
  allowanceAfter,
  chooseFiles,
  chooseFolders,
  logSegmentTest,
  type MeasuredFile,
} from "#workers/agent/volumes/moment/choose-copies.ts";
import { parseFileState } from "#workers/agent/volumes/moment/file-states.ts";

const NOW_MS = 100_000_000;
const SIZE = 50_000_000;

function file(path: string, fields: Partial<MeasuredFile> = {}): MeasuredFile {
  return {
    ...parseFileState(`1.0 1:1 f 1 ${SIZE} 1.0 ./${path}`),
    diskBytes: SIZE,
    createdAtMs: 1,
    modifiedAtMs: 1,
    ...fields,
  };
}

const RESTING = [
  file("new-film", { createdAtMs: NOW_MS - 500, modifiedAtMs: NOW_MS - 400 }),
  file("settings", { diskBytes: 4_096 }),
  file("linked", { diskBytes: 4_096, links: 2 }),
  file("table", { modifiedAtMs: NOW_MS - 60_000 }),
  file("old-table", { modifiedAtMs: 60_000 }),
  file("wal/next"),
  file("changed-in-first-attempt", { changedAtMs: NOW_MS + 1 }),
];

function chosen(failedPauses: number, maxBytes = Infinity): readonly string[] {
  const guess = { sinceMs: NOW_MS, isLogSegment: logSegmentTest([file("wal/current")]), maxBytes };
  return chooseFiles(RESTING, { ...guess, allowance: allowanceAfter(failedPauses) }).map(({ path }) => path.slice(2));
}

test("the files of a database are copied, but not large ones that were written once", () => {
  expect(chosen(0)).toEqual(["changed-in-first-attempt", "table", "wal/next", "settings"]);
});

test("after a failed pause, more files are copied", () => {
  expect(chosen(1)).toEqual(expect.arrayContaining(["new-film", "old-table"]));
});

test("if space is short, the files that have changed come first", () => {
  expect(chosen(1, SIZE)).toEqual(["changed-in-first-attempt"]);
  expect(chosen(1, -1)).toEqual([]);
});

test("a folder with too many names does not keep older folders from being copied", () => {
  const counts = new Map(Object.entries({ newest: 5, huge: 100, older: 3, oldest: 3 }));
  expect([...chooseFolders(counts, 10)]).toEqual(["newest", "older"]);
});

// Tests the note about the backups that the retention policy leaves alone.

import { expect, test } from "vitest";
import { backupsToKeep, keptBackupsNote } from "#core/backups/kept-backups.ts";
import { asId } from "#core/base/ids.ts";
import type { Snapshot } from "#core/model/volumes/volume-backup.ts";

/** Returns the note after a restore, if the repository has these snapshots after the last recorded one. */
function noteWith(...newer: readonly Snapshot[]): string {
  const record = { id: asId<"volume">("v1"), lastBackup: { snapshot: "a0", atMs: 0, bytes: 5 } };
  const kept = backupsToKeep(record, { isSameData: false, seemsSameData: false }, [{ id: "a0", atMs: 0 }, ...newer]);
  return keptBackupsNote("data", kept ?? expect.fail("nothing is kept"));
}

const FAILED: Snapshot = { id: "a2", atMs: 2, volumeId: "v1", isIncomplete: true };

test("the note about kept backups does not name an incomplete snapshot, whose ID changes when it is tagged", () => {
  expect(noteWith(FAILED)).not.toContain("a2");
  expect(noteWith(FAILED)).toContain("davit volume snapshots data");
});

test("the note about kept backups mentions another cluster only if the volume has not made all of them", () => {
  expect(noteWith(FAILED)).not.toContain("cluster");
  expect(noteWith({ id: "f1", atMs: 1, volumeId: "v2" }, FAILED)).toContain("cluster");
});

// Tests what a backup of the whole cluster makes of data that is large, has shrunk, or is gone.

import { expect, test } from "vitest";
import { heldAfter, knownDataOf, missingDataError, snapshotsOf } from "#core/backups/cluster/entries.ts";
import { allProtectionsOf } from "#core/backups/protection/protection.ts";
import { endBackups } from "#core/commands/backups/cluster-settings.ts";
import { MAX_FOLDER_BYTES, type SavedData } from "#core/model/cluster/cluster-backup.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";

const FULL: SavedData = { kind: "volume", name: "db", node: "n1", snapshot: "full", bytes: 100, diskBytes: 100 };
const HELD = { snapshot: "full", bytes: 100 };

function shop(): BackedUpCluster {
  return new BackedUpCluster().compose("shop", { app: on("n1", "db:/db", "/srv/films:/films") });
}

function savedNames({ backup }: BackedUpCluster): readonly string[] {
  return backup.stacks.flatMap(({ entry }) => entry?.data.map(({ name }) => name) ?? []);
}

test("a large host folder is left out until it is included, but a large volume is saved", () => {
  const cluster = shop();
  cluster.repository.bytes.set("/srv/films", MAX_FOLDER_BYTES + 1).set("shop_db", MAX_FOLDER_BYTES + 1);
  expect(savedNames(cluster.backUp())).toEqual(["shop_db"]);
  expect(knownDataOf(cluster.state, cluster.backup).map(({ leftOut }) => leftOut)).toEqual([undefined, "large"]);
  expect(savedNames(cluster.backUp({ include: ["/srv/films"] }))).toEqual(["shop_db", "/srv/films"]);
});

test("a host folder stays in the backups when it grows beyond the limit", () => {
  const cluster = shop();
  cluster.repository.bytes.set("/srv/films", MAX_FOLDER_BYTES);
  cluster.backUp().repository.bytes.set("/srv/films", 2 * MAX_FOLDER_BYTES);
  expect(savedNames(cluster.backUp())).toContain("/srv/films");
});

test("the last backup before data has lost more than half of its size is held until the data has grown again", () => {
  expect([heldAfter(undefined, 0, false), heldAfter(FULL, 50, false)]).toEqual([undefined, undefined]);
  expect(heldAfter(FULL, 49, false)).toEqual(HELD);
  const emptied = { ...FULL, snapshot: "empty", bytes: 0, held: HELD };
  expect([heldAfter(emptied, 10, false), heldAfter(emptied, 50, false)]).toEqual([HELD, undefined]);
  expect(snapshotsOf({ atMs: 0, versions: [], data: [emptied] })).toEqual(["empty", "full"]);
});

test("a forced run ends a hold, but still holds the backup of data that has shrunk since the last run", () => {
  expect(heldAfter({ ...FULL, snapshot: "empty", bytes: 0, held: HELD }, 0, true)).toBeUndefined();
  expect(heldAfter(FULL, 0, true)).toEqual(HELD);
});

test("a missing volume fails the backup, and so does a missing folder that had files", () => {
  const [volume = expect.fail("no volume"), folder = expect.fail("no folder")] = shop().data();
  expect(missingDataError(volume, undefined)).toContain("shop_db is gone from n1");
  expect(missingDataError(folder, FULL)).toContain("davit backup --exclude /srv/films");
  expect(missingDataError(folder, undefined)).toBeUndefined();
});

test("host folders and an image's volumes count as protected from their first backup until the backups end", () => {
  const cluster = new BackedUpCluster().compose("shop", {
    app: { ...on("n1", "/srv/a:/a", "/srv/a/inner:/b"), image: "stateful:1" },
  });
  const unprotected = (): number => allProtectionsOf(cluster.state).filter(({ last }) => last === undefined).length;
  cluster.setBackup();
  expect(unprotected()).toBe(3);
  cluster.backUp();
  expect(unprotected()).toBe(0);
  cluster.apply(endBackups());
  expect(unprotected()).toBe(3);
});

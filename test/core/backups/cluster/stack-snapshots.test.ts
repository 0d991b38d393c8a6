// Tests how the listing of the cluster's repository is grouped into the backups of one stack.

import { expect, test } from "vitest";
import { expiredSnapshots, INDEX_LABEL, indexTags, UPDATE_LABEL } from "#core/backups/cluster/repository.ts";
import { stackSnapshotsOf } from "#core/backups/cluster/stack-snapshots.ts";
import { inheritedSnapshots, updateMarkTags } from "#core/backups/cluster/update-marks.ts";
import type { ClusterBackup, ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import { backedUpShop, on } from "#test/fakes/backed-up-cluster.ts";

const DAY_MS = 86_400_000;
const model = backedUpShop(on("n2", "/srv/shop:/files"));

const part = (id: string, label: string, atMs: number): ListedSnapshot => ({ id, label, atMs, tags: [] });
const db = (atMs: number) => part(`db${atMs}`, "shop_db", atMs);
const mark = (writerId: string, atMs: number, ids: readonly string[]): ListedSnapshot => ({
  ...part(`mark${atMs}`, UPDATE_LABEL, atMs),
  tags: updateMarkTags(writerId, ids),
});

/** Each run has an index that names its parts. */
function listingOf(...runs: readonly (readonly ListedSnapshot[])[]): ListedSnapshot[] {
  return runs.reduce<ListedSnapshot[]>((listing, parts, at) => {
    const tags = indexTags(listing, { writerId: "own", runId: `${at}`, snapshots: parts.map(({ id }) => id) });
    return [...new Set([...listing, ...parts]), { ...part(`index${at}`, INDEX_LABEL, parts[0]?.atMs ?? 0), tags }];
  }, []);
}

function idsIn(listing: readonly ListedSnapshot[], setting: Partial<ClusterBackup> = {}) {
  return stackSnapshotsOf(model.state, { ...model.backup, ...setting }, listing, "shop").map(({ parts }) =>
    parts.map(({ id }) => id).join(),
  );
}

test("a snapshot of another stack, of another node or of a run that did not end is no part", () => {
  const run = [db(1), part("f", "n2:/srv/shop", 1), part("x", "n1:/srv/shop", 1), part("y", "blog_db", 1)];
  expect(idsIn([...listingOf(run), db(2)])).toEqual(["f,db1"]);
});

test("an earlier snapshot that an index holds is no part of that index's backup, whatever its time says", () => {
  const [ahead, later] = [db(9), db(2)];
  expect(idsIn(listingOf([ahead], [ahead, later]))).toEqual(["db9", "db2"]);
  expect(idsIn(listingOf([later, ahead]))).toEqual(["db2"]);
});

test("the last run is the newest backup, even if a node's clock was ahead before", () => {
  expect(idsIn(listingOf([db(1)], [db(9 * DAY_MS)], [db(3)])).at(-1)).toBe("db3");
});

test("a removed stack does not get the volumes of a living one whose name begins alike", () => {
  const other = backedUpShop().compose("old_shop", { db: on("n1", "db:/db") });
  const listing = listingOf([part("a", "old_db", 1), part("b", "old_shop_db", 1)]);
  expect(stackSnapshotsOf(other.state, other.backup, listing, "old")).toMatchObject([{ parts: [{ id: "a" }] }]);
});

test("a folder's snapshots from before a rebuild have the old name of its node, and later ones the new name", () => {
  const renamedNodes = [
    {
      atMs: 5,
      names: [
        ["n1", "n2"],
        ["n2", "n1"],
      ],
    },
  ] as const;
  const run = (atMs: number) => ["n1", "n2"].map((node) => part(`${node}-${atMs}`, `${node}:/srv/shop`, atMs));
  expect(idsIn(listingOf(run(1), run(9)), { renamedNodes })).toEqual(["n1-1", "n2-9"]);
});

test("a mark makes a backup of its snapshots, unless one of them is gone", () => {
  const listing = [...listingOf([db(1)]), db(2), mark("old", 2, ["db2"]), db(3), mark("old", 3, ["db3", "gone"])];
  expect(idsIn(listing)).toEqual(["db1", "db2"]);
});

test.each([
  ["old", 6, []],
  ["old", 8, ["db2", "mark2"]],
  ["own", 1, ["db2", "mark2"]],
])("a run removes of the %s cluster's marked backup, after %i days: %j", (writerId, days, removed) => {
  const listing = [...listingOf([db(days * DAY_MS)]), db(2), mark(writerId, 2, ["db2"])];
  expect(expiredSnapshots(listing, inheritedSnapshots(listing, "own"))).toEqual(removed);
});

// Tests which snapshots of the cluster's repository expire, and how a cluster notices that another one writes there.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  expiredSnapshots,
  hasOtherWriter,
  INDEX_LABEL,
  indexTags,
  neededSnapshots,
  newestIndex,
} from "#core/backups/cluster/repository.ts";
import { asId } from "#core/base/ids.ts";
import type { ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const ORIGINAL = { id: asId<"cluster">("original") };

class Repository {
  listing: readonly ListedSnapshot[] = [];
  #count = 0;

  addData(atMs: number): string {
    const id = `data${++this.#count}`;
    this.listing = [...this.listing, { id, atMs, label: "db", tags: [] }];
    return id;
  }

  /** The index has the ID of its run. */
  addIndex(atMs: number, snapshots = [this.addData(atMs)], writerId = "original"): string {
    const id = `run${++this.#count}`;
    const tags = indexTags(this.listing, { writerId, runId: id, snapshots });
    this.listing = [...this.listing, { id, atMs, label: INDEX_LABEL, tags }];
    return id;
  }

  expire(): void {
    const expired = expiredSnapshots(this.listing);
    this.listing = this.listing.filter(({ id }) => !expired.includes(id));
  }

  get indexes(): readonly ListedSnapshot[] {
    return this.listing.filter(({ label }) => label === INDEX_LABEL);
  }
}

test("retention always keeps the newest index and all that a kept index names, whatever the clocks and failures", async () => {
  const run = fc.record({
    stepHours: fc.oneof(fc.constant(24), fc.integer({ min: -2_000, max: 2_000 })),
    outcome: fc.constantFrom("saved", "stack failed", "no index"),
  });
  await fc.assert(
    fc.property(fc.array(run, { maxLength: 40, size: "max" }), (runs) => {
      const repository = new Repository();
      let atMs = 20_000 * DAY_MS;
      let entry = repository.addData(atMs);
      for (const { stepHours, outcome } of runs) {
        atMs += stepHours * HOUR_MS;
        const snapshot = repository.addData(atMs);
        if (outcome === "no index") continue;
        if (outcome === "saved") entry = snapshot;
        const index = repository.addIndex(atMs, [entry]);
        repository.expire();
        const { listing } = repository;
        expect(newestIndex(listing.toReversed())?.id).toBe(index);
        expect(new Set(listing.flatMap(({ id, label }) => (label === "db" ? id : [])))).toEqual(
          neededSnapshots(listing),
        );
      }
    }),
    { numRuns: 40 },
  );
});

test("a year of nightly runs leaves the daily backups of a full week, 4 weekly and 6 monthly backups", () => {
  const repository = new Repository();
  for (let day = 0; day <= 365; day++) {
    repository.addIndex(day * DAY_MS);
    repository.expire();
  }
  expect(repository.indexes.map(({ atMs }) => atMs / DAY_MS)).toEqual([
    239, 269, 299, 329, 349, 356, 358, 359, 360, 361, 362, 363, 364, 365,
  ]);
});

test("further runs on one day displace no backup, and neither does a break of a year", () => {
  const repository = new Repository();
  for (const hour of [1, 2, 3]) repository.addIndex(hour * HOUR_MS);
  expect(expiredSnapshots(repository.listing)).toEqual([]);
  const nightly = new Repository();
  for (const day of [1, 2, 3, 4, 5, 6, 400]) nightly.addIndex(day * DAY_MS);
  expect(expiredSnapshots(nightly.listing)).toEqual([]);
});

test("the first backup of a new cluster stays for a week, although a later one of that day follows it", () => {
  const repository = new Repository();
  const first = repository.addIndex(HOUR_MS);
  repository.addIndex(2 * HOUR_MS);
  for (const day of [1, 2, 3, 4, 5, 6]) repository.addIndex(day * DAY_MS);
  expect(expiredSnapshots(repository.listing)).not.toContain(first);
  repository.addIndex(8 * DAY_MS);
  expect(expiredSnapshots(repository.listing)).toContain(first);
});

test("nothing expires in a repository without an index", () => {
  const repository = new Repository();
  repository.addData(0);
  expect([expiredSnapshots(repository.listing), hasOtherWriter(repository.listing, ORIGINAL)]).toEqual([[], false]);
});

test("once a rebuilt cluster has written an index, the original sees another writer", () => {
  const repository = new Repository();
  const rebuilt = { ...ORIGINAL, origin: { id: "rebuilt", runId: repository.addIndex(1) } };
  const verdicts = (): boolean[] => [ORIGINAL, rebuilt].map((cluster) => hasOtherWriter(repository.listing, cluster));
  expect(verdicts()).toEqual([false, false]);
  repository.addIndex(0, [], "rebuilt");
  expect(verdicts()).toEqual([true, false]);
});

test("a rebuilt cluster sees another writer if the original has gone on with its backups", () => {
  const repository = new Repository();
  const rebuilt = { ...ORIGINAL, origin: { id: "rebuilt", runId: repository.addIndex(1) } };
  repository.addIndex(2);
  expect(hasOtherWriter(repository.listing, rebuilt)).toBe(true);
});

// Tests which old backups restic may remove after a new one. The last backups from before a loss of data must stay.

import { expect, test } from "vitest";
import { suggestsDataLoss } from "#core/backups/data-loss.ts";
import { recentBackups } from "#core/backups/recent-backups.ts";
import type { PreviousBackup } from "#core/backups/volume-backups.ts";
import { DATA, OPTIONS, useFakeRestic } from "./fake-restic.ts";

const { host, restic, place, backUp, after, hasForgotten, targetWithForeignSnapshot } = useFakeRestic();

/** Returns options that hold all backups if the new one suggests a loss of data since this one. */
function comparedWith(fields: Partial<PreviousBackup>): Parameters<typeof restic.backUp>[1] {
  const previous = { snapshot: "aa", atMs: 0, bytes: 0, ...fields };
  return { ...OPTIONS, heldUntilMs: (found) => (suggestsDataLoss(previous, found, true) ? Infinity : -Infinity) };
}

test("a backup removes no old backup while all are held, as for a restore that waits", async () => {
  await restic.backUp(place, { ...OPTIONS, heldUntilMs: () => Infinity });
  expect(hasForgotten()).toBe(false);
});

test("a backup that is much smaller than the last one removes no old backup", async () => {
  await restic.backUp(place, comparedWith({ bytes: 200 }));
  expect(hasForgotten()).toBe(false);
});

test("the last backup before a small volume was emptied and filled again stays for a week", async () => {
  const good = await backUp();
  // This is the time of 0b, which the policy calls expired.
  host.sh(`echo 1970-01-01T00:00:02Z >repo/${good.snapshot}/time`);
  host.sh(`rm ${DATA}/a/file; head -c 1000 /dev/zero > ${DATA}/a/file`);
  const refilled = await restic.backUp(after(good, place), comparedWith({ bytes: good.bytes, files: 3 }));
  expect(host.sh("cat forgot").trim()).toBe("forget 0a");
  host.sh(`date -u -d '8 days ago' +%FT%T.%NZ >repo/${refilled.snapshot}/time`);
  await backUp([], after(refilled, place));
  expect(host.sh("cat forgot").trim()).toBe("forget 0a 0b");
});

test("a policy without a count above 0 removes no backup", async () => {
  await restic.backUp(place, { ...OPTIONS, retentionPolicy: { last: 0 } });
  expect(hasForgotten()).toBe(false);
});

test("the retention policy does not remove backups of a volume's earlier data", async () => {
  await restic.backUp(place, { ...OPTIONS, heldUntilMs: () => 2_000 });
  expect(hasForgotten()).toBe(false);
  await restic.backUp(place, { ...OPTIONS, heldUntilMs: () => 1_000 });
  expect(host.sh("cat forgot").trim()).toBe("forget 0b --prune");
});

test("a volume backup deletes no older backups if the volume's disk was reverted to a state from before the last backup", async () => {
  const options = { ...OPTIONS, retentionPolicy: {} };
  await restic.backUp(place, options);
  host.sh("cp -a volumes earlier");
  const last = await restic.backUp(place, options);
  host.sh("rm -r volumes; mv earlier volumes");
  const next = await restic.backUp(after(last), comparedWith({ snapshot: last.snapshot, isNotedOnNode: true }));
  expect(next.foreignSnapshot).toBeUndefined();
  expect(hasForgotten()).toBe(false);
  await restic.backUp(after(next), comparedWith({ snapshot: next.snapshot, isNotedOnNode: true }));
  expect(hasForgotten()).toBe(true);
});

test("a backup removes no old backups if too few of the volume's files are unchanged since the previous backup", async () => {
  host.sh(`touch -d @1000 ${DATA}/top`);
  const outcome = await restic.backUp(place, { ...comparedWith({ files: 20 }), previousAtMs: 2_000_000 });
  expect([outcome.files, outcome.unchangedFiles, hasForgotten()]).toEqual([3, 1, false]);
  host.sh(`touch -d @1000 ${DATA}/b/file`);
  await restic.backUp(place, { ...comparedWith({ files: 20 }), previousAtMs: 2_000_000 });
  expect(hasForgotten()).toBe(true);
});

test("backups of a volume that has become empty do not displace the volume's earlier backups", async () => {
  const full = await backUp();
  host.sh(`rm -r forgot ${DATA}/*; touch ${DATA}/lock`);
  await expect(backUp()).rejects.toThrow(/the volume is empty.*--force/);
  expect([(await restic.restore(place, "data", "latest")).id, hasForgotten()]).toEqual(["00000000", false]);
  await restic.backUp(after(full), { ...OPTIONS, refuseIfEmpty: false });
  expect(hasForgotten()).toBe(true);
});

test("when removing old backups, davit clears a stale repository lock, and warns if a lock remains", async () => {
  host.sh("touch stale-lock");
  expect([(await backUp()).warnings, hasForgotten()]).toEqual([[], true]);
  host.sh("touch locked");
  expect((await backUp()).warnings.join()).toContain(
    "old backups were not removed: repository is already locked by PID 7",
  );
});

test("a backup removes nothing if another cluster has written to the repository since the last one", async () => {
  const target = await targetWithForeignSnapshot("now");
  const outcome = await backUp([], target);
  expect([outcome.foreignSnapshot?.id, hasForgotten()]).toEqual(["f0", false]);
  expect(outcome.warnings.join()).toContain("another cluster");
  const next = await backUp([], after(outcome));
  expect(next.warnings).toEqual([]);
});

test("a backup of which the coordinator has never heard does not count as that of another cluster", async () => {
  const { snapshot } = await backUp();
  const target = { ...place, lastBackup: { snapshot, atMs: 0 } };
  await backUp([], target);
  expect((await backUp([], target)).warnings).toEqual([]);
});

/** Uses the listing that a removal uses, for which no sizes are measured. */
async function expectLargestSnapshotStays(): Promise<void> {
  const snapshots = await restic.listSnapshots(place);
  const largest = snapshots.reduce((a, b) => ((b.bytes ?? 0) > (a.bytes ?? 0) ? b : a));
  expect(largest.bytes).toBeGreaterThan(0);
  expect(recentBackups(snapshots, snapshots.at(-1)?.id ?? "")).toContain(largest);
}

test.each([
  ["has failed", [{ error: { Err: 5 }, item: "_data/top" }]],
  ["was never recorded", []],
])("an emptied volume does not push out the full snapshot of a backup that %s", async (_, errors) => {
  const target = after(await backUp());
  host.sh(`head -c 20000 /dev/zero | tee ${DATA}/orders{1..20} >/dev/null`);
  await backUp(errors, target).catch(() => undefined);
  host.sh(`rm -f forgot ${DATA}/orders*`);
  await backUp([], target);
  await expectLargestSnapshotStays();
});

test.each([
  ["an earlier", true],
  ["no earlier", false],
])(
  "with %s backup, a full snapshot stays although the repository could not be listed for a while",
  async (_, hasBackup) => {
    let target = hasBackup ? after(await backUp()) : place;
    host.sh(`head -c 20000 /dev/zero | tee ${DATA}/orders{1..20} >/dev/null`);
    await backUp([], target);
    host.sh(`rm -f forgot ${DATA}/orders*; touch unlistable`);
    for (let count = 0; count < 2; count++) target = after(await backUp([], target));
    expect(hasForgotten()).toBe(false);
    host.sh("rm unlistable");
    const outcome = await backUp([], target);
    expect(outcome.warnings).toEqual([]);
    await expectLargestSnapshotStays();
  },
);

test("a new volume does not push out the failed backup of an earlier volume with its name", async () => {
  const earlier = { ...place, volumeId: "v0" };
  await expect(backUp([{ error: { Err: 5 }, item: "_data/top" }], earlier)).rejects.toThrow("top");
  await backUp();
  await expectLargestSnapshotStays();
});

// Tests the attempts of backups to show one moment, alone and in groups, on a node and repositories in memory.

import { expect, test } from "vitest";
import { createSnapshotOfMoment, type MomentRepository } from "#coordinator/volumes/clients/moment-snapshot.ts";
import { type HoldMoment, SharedMoments } from "#coordinator/volumes/clients/shared-moments.ts";
import { newestForeignSnapshot } from "#core/backups/foreign-snapshots.ts";
import { settleMoment } from "#core/backups/moments.ts";
import type { Snapshot, SnapshotResult } from "#core/model/volumes/volume-backup.ts";
import type { SnapshotRequest } from "#core/protocol/backup-calls.ts";
import type { MomentRequest } from "#core/protocol/moment-calls.ts";

/** `attempts` says what goes wrong with each snapshot. */
type Faults = {
  readonly attempts?: (Partial<SnapshotResult> | Error)[];
  readonly isLocked?: true;
  readonly isCutOff?: true;
};

class FakeNode {
  readonly requests: MomentRequest[] = [];
  readonly moments = new SharedMoments();
  isBusy = true;
  /** The snapshots and the runs of `after`, in order. */
  readonly steps: string[] = [];

  readonly #hold: HoldMoment = (request, use) => {
    const startedAtMs = this.requests.push(request);
    if (request.volumes.includes("huge")) return use({ kind: "impossible", reason: "too large", startedAtMs });
    const effort = (this.isBusy || request.earlier) && ({ hasCopies: true, pauseMs: 100 } as const);
    return use({ kind: "held", id: `m${startedAtMs}`, startedAtMs, ...effort });
  };

  /** A snapshot is named after its moment, and gets a "+" when it is confirmed. */
  async backUp(volume: string, { attempts = [], isLocked, isCutOff }: Faults = {}, group = "shop") {
    const stored = new Map<string, Snapshot>();
    const operations = {
      createSnapshot: ({ momentId: id = "live", hooks }: SnapshotRequest) => {
        const fault = attempts.shift();
        this.steps.push(id);
        if (hooks.after && (id === "live" || fault instanceof Error)) this.steps.push("after");
        if (fault instanceof Error) throw fault;
        stored.set(id, { id, atMs: 1, ...(id !== "live" && { isIncomplete: true }) });
        return { snapshot: id, bytes: 9, addedBytes: 1, warnings: [], notes: [], ...fault };
      },
      confirmSnapshot: ({ snapshot }: SnapshotResult) => {
        if (isLocked) throw new Error("locked");
        stored.set(snapshot, { id: `${snapshot}+`, originalId: snapshot, atMs: 1, consistency: "moment" });
      },
      recordConfirmedSnapshot: () => (isCutOff ? Promise.reject(new Error("cut off")) : [...stored.values()]),
      removeSnapshots: ({ snapshots }: { snapshots: string[] }) => snapshots.map((id) => stored.delete(id)),
    };
    const run = async (name: keyof typeof operations, input: never) => operations[name](input);
    const runAfterHook: MomentRepository["runAfterHook"] = async () => {
      this.steps.push("after");
      return { warnings: [], notes: [] };
    };
    const repository = { run, runAfterHook, hold: this.#hold } as MomentRepository;
    const request = { volume, hooks: { services: [], after: ["true"] }, refuseIfEmpty: true };
    const result = await this.moments.during(group, async (read) => {
      await Promise.resolve();
      return await createSnapshotOfMoment(repository, request, read);
    });
    return { ...result, stored: [...stored.values()].map(({ id }) => id) };
  }
}

const CHANGED = { change: "a file changed" };

test("if a resting volume changes, the next attempt pauses, and only its snapshot stays", async () => {
  const node = new FakeNode();
  node.isBusy = false;
  const result = await node.backUp("db", { attempts: [CHANGED] });
  expect(result).toMatchObject({ snapshot: "m2+", stored: ["m2+"], addedBytes: 2, moment: { pausesMs: [100] } });
  expect(node.requests.map(({ earlier }) => earlier)).toEqual([undefined, { sinceMs: 1, pauses: 0 }]);
});

test("after three pauses, the backup is a live one", async () => {
  const result = await new FakeNode().backUp("db", { attempts: [CHANGED, CHANGED, CHANGED] });
  expect(result).toMatchObject({
    stored: ["live"],
    moment: { liveReason: "a file changed", pausesMs: [100, 100, 100] },
  });
});

test.each([{ readFailure: "unreadable" }, { bytes: 0 }])(
  "a snapshot with %o is not confirmed, and replaces no attempt",
  async (fault) => {
    expect((await new FakeNode().backUp("db", { attempts: [CHANGED, fault] })).stored).toEqual(["m1", "m2"]);
  },
);

test("a locked repository still gets a backup, and keeps the snapshot of one moment", async () => {
  const { snapshot, stored, moment } = await new FakeNode().backUp("db", { isLocked: true });
  expect([snapshot, stored]).toEqual(["live", ["m1", "live"]]);
  expect(moment?.liveReason).toMatch(/backup m1 .*locked/);
});

test.each<[Faults, string]>([
  [{}, "m1 after"],
  [{ attempts: [CHANGED] }, "m1 m2 after"],
  [{ attempts: [CHANGED, new Error("disk full")] }, "m1 m2 after"],
  [{ isLocked: true }, "m1 live after"],
  [{ isCutOff: true }, "m1 after"],
])("with %j, the `after` command runs once, when nothing more is read", async (faults, steps) => {
  const node = new FakeNode();
  await Promise.allSettled([node.backUp("db", faults)]);
  expect(node.steps.join(" ")).toBe(steps);
});

test("a confirmed snapshot is not foreign if only its first ID was recorded", async () => {
  const { listed = [] } = await new FakeNode().backUp("db");
  const known = { ids: ["m1"], lastAtMs: 0, keepsAllUntilMs: undefined };
  const renamed = listed.map((snapshot) => ({ ...snapshot, id: "ff" }));
  expect(newestForeignSnapshot(renamed, known)).toBeUndefined();
  expect(newestForeignSnapshot(renamed, { ...known, ids: [] })).toBeDefined();
});

test("a change in one volume repeats the backups of its group, and of no other", async () => {
  const node = new FakeNode();
  const [db, wal, other] = await Promise.all([
    node.backUp("db"),
    node.backUp("wal", { attempts: [CHANGED] }),
    node.backUp("other", {}, "blog"),
  ]);
  expect([db.stored, wal.stored, other.stored]).toEqual([["m3+"], ["m3+"], ["m2+"]]);
  expect(db.moment?.volumes).toEqual(["db", "wal"]);
});

test("a volume that is too large for a pause does not take the moment from its group", async () => {
  const node = new FakeNode();
  const [huge, db] = await Promise.all([node.backUp("huge"), node.backUp("db")]);
  expect(huge).toMatchObject({ stored: ["live"], moment: { liveReason: "too large" } });
  expect(db.moment).toEqual({ pausesMs: [100], volumes: ["db"], apartFrom: ["huge"] });
  expect(settleMoment({ kind: "moment", group: "shop" }, db.moment, undefined, 0).warnings.join()).toContain(
    "another moment than that of huge",
  );
});

test("backups that fail before or during the moment do not hold up their group", async () => {
  const node = new FakeNode();
  const results = await Promise.allSettled([
    node.moments.during("shop", () => Promise.reject(new Error("no repository"))),
    node.backUp("files", { attempts: [new Error("disk full")] }),
    node.backUp("db"),
  ]);
  expect(results).toMatchObject([
    { reason: { message: "no repository" } },
    { reason: { message: "disk full" } },
    { value: { stored: ["m1+"], moment: { volumes: ["db"] } } },
  ]);
});

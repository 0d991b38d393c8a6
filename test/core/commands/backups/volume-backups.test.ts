// Tests volume backups: when they are due, which kind of run takes precedence, and how runs succeed or fail.

import { expect, test } from "vitest";
import type { NodeId } from "#core/base/ids.ts";
import {
  recordRestoreStaged,
  claimRepository,
  recordBackup,
  recordRunFailure,
} from "#core/commands/backups/backup-results.ts";
import { nextDueMs, backupReadiness, startDueBackups } from "#core/commands/backups/due-backups.ts";
import { backUpVolume, restoreVolume, verifyBackup } from "#core/commands/backups/volume-backups.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { backupHooksOf } from "#core/commands/volumes/volume-settings.ts";
import type { BackupSpec } from "#core/model/services/service-spec.ts";
import type { VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import type { State, World } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

const HOUR_MS = 3_600_000;
const HOURLY = { cron: "0 * * * *", timezone: "UTC" };

/** A shop whose data is backed up to its other node. */
class ShopWithBackups extends Shop {
  readonly events: string[] = [];

  constructor(backup: Partial<BackupSpec> = {}) {
    super();
    const [volume] = this.world.state.volume.values();
    if (volume === undefined) expect.fail("there is no volume");
    const other = this.world.state.node.get(this.other)?.name ?? "";
    const repository = `${other}:/srv/backups`;
    this.world.state.volume.set(volume.id, { ...volume, backup: { repository, ...backup } });
    this.startDue();
  }

  worldOf = (state: State): World => ({ ...this.world.world(), state });
  isInContact = (id: NodeId): boolean => this.world.presence.get(id) === "ready";

  get record(): VolumeBackup {
    const [record] = this.world.state.volumeBackup.values();
    return record ?? expect.fail("there is no record of backups");
  }

  get stage(): string {
    const { run } = this.record;
    if (run === undefined) return "none";
    const stage = backupReadiness(this.world.world(), this.record, run);
    return stage.kind === "proceed" ? run.kind : `${stage.kind}: ${stage.reason}`;
  }

  /** Advances the clock and starts the backups that are due, as the coordinator does periodically. */
  startDue(laterMs = 0): void {
    this.world.nowMs += laterMs;
    const input = { worldOf: this.worldOf, ...commandContext(this.world.nowMs) };
    this.run((state) => {
      const outcome = startDueBackups(input)(state);
      this.events.push(...outcome.events.map(({ type }) => type));
      return outcome;
    });
  }

  backUp(): void {
    this.run(backUpVolume({ ref: "data", worldOf: this.worldOf }));
  }

  /** Marks the current run as successful. */
  completeBackup(snapshot: string): void {
    this.run(() =>
      recordBackup({
        ...this.currentRun,
        usedSettings: { repository: "x", password: "x" },
        snapshot,
        bytes: 5,
        description: "",
      })(this.world.state),
    );
  }

  get currentRun(): Parameters<typeof recordRunFailure>[0] {
    const { id, run } = this.record;
    return { id, runId: run?.id ?? expect.fail("nothing is under way"), nowMs: this.world.nowMs };
  }
}

test("a backup schedule starts when it is deployed, and a single backup catches up on several missed ones", () => {
  const shop = new ShopWithBackups({ schedule: HOURLY });
  expect(shop.record.run).toBeUndefined();
  expect(nextDueMs(shop.world.state, shop.world.nowMs)).toBe(shop.record.nextRuns?.backup?.atMs);
  shop.startDue(HOUR_MS);
  expect(shop.stage).toBe("backup");
  const first = shop.record.run;
  shop.startDue(5 * HOUR_MS);
  expect(shop.record.run?.id).toBe(first?.id);
  shop.completeBackup("aa");
  shop.startDue();
  expect(shop.record.run?.id).not.toBe(first?.id);
  shop.completeBackup("bb");
  shop.startDue();
  expect([shop.stage, shop.record.lastBackup?.snapshot]).toEqual(["none", "bb"]);
  expect(shop.record.nextRuns?.backup?.atMs).toBeGreaterThan(shop.world.nowMs);
});

test("when a wrong clock has scheduled the next backup far in the future, the time is corrected", () => {
  const shop = new ShopWithBackups({ schedule: HOURLY });
  shop.startDue(1_000 * HOUR_MS);
  shop.completeBackup("aa");
  shop.startDue(-999 * HOUR_MS);
  expect(shop.record.nextRuns?.backup?.atMs).toBeLessThanOrEqual(shop.world.nowMs + HOUR_MS);
});

test("a volume backup waits while its node is lost, and a single event reports it as overdue after more than an hour", () => {
  const shop = new ShopWithBackups({ schedule: HOURLY });
  shop.world.lose(shop.other);
  shop.startDue(HOUR_MS);
  expect(shop.stage).toMatch(/^wait: .*, which has its backups, does not answer$/);
  shop.startDue(HOUR_MS);
  shop.startDue(HOUR_MS);
  expect([shop.record.run?.wasReportedOverdue, shop.events]).toEqual([true, ["volume.backup_overdue"]]);
});

test("a failing volume backup is attempted three times in total, but a permanent failure is not retried", () => {
  const shop = new ShopWithBackups();
  shop.backUp();
  const { currentRun } = shop;
  for (const left of ["backup", "backup", "none"]) {
    shop.run(() => recordRunFailure(currentRun, "no room", false)(shop.world.state));
    expect(shop.stage).toBe(left);
  }
  expect(shop.record.lastFailures?.backup?.message).toBe("no room");
  shop.backUp();
  shop.run(() => recordRunFailure(shop.currentRun, "no password", true)(shop.world.state));
  expect([shop.stage, shop.record.lastFailures?.backup?.message]).toEqual(["none", "no password"]);
  shop.backUp();
  shop.completeBackup("aa");
  expect(shop.record.lastFailures).toBeUndefined();
});

test("a volume restore supersedes a running backup, but a backup cannot supersede a running restore", () => {
  const shop = new ShopWithBackups();
  shop.backUp();
  const { currentRun } = shop;
  const { worldOf, isInContact } = shop;
  const restore = restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected: isInContact });
  shop.run(restore);
  shop.run(restore);
  expect(shop.stage).toBe("restore");
  expect(() => shop.backUp()).toThrow("a restore of it is under way");
  // The backup had already started, and it completes.
  shop.run(() =>
    recordBackup({
      ...currentRun,
      usedSettings: { repository: "x", password: "x" },
      snapshot: "aa",
      bytes: 5,
      description: "",
    })(shop.world.state),
  );
  expect([shop.stage, shop.record.lastBackup?.snapshot]).toEqual(["restore", "aa"]);
  shop.run((_state, context) =>
    recordRestoreStaged(shop.currentRun, { worldOf, isConnected: isInContact }, context)(shop.world.state),
  );
  expect([shop.stage, shop.world.state.volumeTransfer.size]).toEqual(["none", 1]);
});

test("a volume whose node is lost can be restored to another node, and its tasks then run only on that node", () => {
  const shop = new ShopWithBackups({ repository: "s3:https://s3.example/bucket" });
  const { worldOf, isInContact } = shop;
  const restore = restoreVolume({
    ref: "data",
    snapshot: "latest",
    node: shop.other,
    worldOf,
    isConnected: isInContact,
  });
  expect(() => shop.run(restore)).toThrow("cannot restore data: shop_db.1 uses it on");
  shop.world.lose(shop.dataNode);
  shop.run(restore);
  expect([shop.stage, shop.pin?.nodeIds]).toEqual(["restore", [shop.dataNode]]);
  shop.run((_state, context) =>
    recordRestoreStaged(shop.currentRun, { worldOf, isConnected: isInContact }, context)(shop.world.state),
  );
  expect(shop.pin).toMatchObject({ nodeIds: [shop.other], staleNodeIds: [shop.dataNode] });
  // Meanwhile no task starts on an empty volume.
  shop.settle();
  expect(shop.place).toBe("volume data gets new data");
});

test("backup commands are rejected with a clear message if the repository is missing, invalid or conflicting, or there is no backup to verify", () => {
  const shop = new Shop();
  const worldOf = (state: State): World => ({ ...shop.world.world(), state });
  expect(() => shop.run(backUpVolume({ ref: "data", worldOf }))).toThrow("it has no backup repository");
  expect(() => shop.run(backUpVolume({ ref: "data", repository: "nowhere", worldOf }))).toThrow(
    "is not a valid backup repository",
  );
  expect(() => shop.run(verifyBackup({ ref: "data", worldOf }))).toThrow("it has no backup yet");
  const safe = new ShopWithBackups();
  expect(() => safe.run(backUpVolume({ ref: "data", repository: "/mnt", worldOf: safe.worldOf }))).toThrow(
    "its Compose file says that backups go to",
  );
});

test("a volume records when a backup attempt failed, even while retries remain, and keeps that time until a backup succeeds", () => {
  const shop = new ShopWithBackups();
  shop.backUp();
  shop.run(
    claimRepository(shop.record.id, shop.world.state.volume.get(shop.record.id)?.backup?.repository ?? "", undefined),
  );
  const fromMs = shop.world.nowMs;
  shop.run(recordRunFailure({ ...shop.currentRun, nowMs: fromMs + 5 }, "unreadable", false));
  expect(shop.record.failurePeriod).toEqual({ fromMs, untilMs: fromMs + 5 });
  shop.completeBackup("aa");
  expect(shop.record.failurePeriod).toBeUndefined();
});

test("a backup to a repository that is known to be damaged gives a warning, and a backup to another repository clears the warning", () => {
  const shop = new ShopWithBackups();
  shop.backUp();
  shop.completeBackup("aa");
  shop.run(verifyBackup({ ref: "data", worldOf: shop.worldOf }));
  shop.run(recordRunFailure(shop.currentRun, "ciphertext verification failed", true));
  const backUpTo = (repository: string): string | undefined => {
    shop.backUp();
    const made = { usedSettings: { repository, password: "x" }, snapshot: "bb", bytes: 5, description: "done" };
    const record = recordBackup({ ...shop.currentRun, ...made });
    const [event] = record(shop.world.state).events;
    shop.run(record);
    return event?.message;
  };
  expect(backUpTo("x")).toMatch(/done; warning: the repository is damaged.*restic check --read-data/);
  expect([backUpTo("y"), shop.record.lastFailures]).toEqual(["volume data is backed up: done", undefined]);
});

test.each([
  ["no room", false],
  ["ciphertext verification failed", true],
])(
  "a failed volume restore is still reported after a day only for certain causes (cause: '%s', reported: %s)",
  (message, isKept) => {
    const shop = new ShopWithBackups();
    shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf: shop.worldOf, isConnected: shop.isInContact }));
    shop.run(recordRunFailure(shop.currentRun, message, true));
    shop.startDue(23 * HOUR_MS);
    expect(shop.record.lastFailures?.restore).toBeDefined();
    shop.startDue(HOUR_MS);
    expect(shop.record.lastFailures !== undefined).toBe(isKept);
  },
);

test("backup hooks that name no service run only in the stack that configured them", () => {
  const shop = new ShopWithBackups({ before: ["true"] });
  const other = stackOf("audit", [serviceOf("audit", "reader", { replicas: 1, volume: "data" })]);
  shop.run(deployStack({ ...other, volumes: other.volumes.map((volume) => ({ ...volume, external: true })) }));
  const [volume = expect.fail("no volume")] = shop.world.state.volume.values();
  expect(backupHooksOf(shop.world.state, volume).services).toEqual(["shop_db"]);
});

test("on a node with an outdated agent, a volume backup and a restore ask the user to upgrade", () => {
  const shop = new ShopWithBackups({ schedule: HOURLY });
  const { nodeStatus } = shop.world.state;
  for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, protocol: 10 });
  shop.startDue(HOUR_MS);
  const { run = expect.fail("no backup is due") } = shop.record;
  for (const kind of ["backup", "restore"] as const)
    expect(backupReadiness(shop.world.world(), shop.record, { ...run, kind })).toMatchObject({
      reason: expect.stringContaining("davit upgrade"),
    });
});

/** Gives the other node a copy of the data. With `isCurrent`, that copy supersedes the data on the first node. */
function copyToOtherNode(shop: ShopWithBackups, isCurrent = false): void {
  const { id } = shop.pin ?? expect.fail("there is no pin");
  const [current, stale] = isCurrent ? [shop.other, shop.dataNode] : [shop.dataNode, shop.other];
  shop.world.state.volumePin.set(
    id,
    pinFrom({ id, nodeIds: [current], createdOnNodeIds: [current], staleNodeIds: [stale] }),
  );
}

function requestRestore(
  shop: ShopWithBackups,
  options: { readonly node?: string; readonly deletePrevious?: true } = {},
): void {
  const { worldOf, isInContact: isConnected } = shop;
  shop.run(restoreVolume({ ref: "data", snapshot: "latest", worldOf, isConnected, ...options }));
}

test("a volume backup that waited for a volume move or a replica's promotion reads the data on the new node", () => {
  const shop = new ShopWithBackups();
  shop.backUp();
  copyToOtherNode(shop, true);
  const run = shop.record.run ?? expect.fail("there is no run");
  expect(backupReadiness(shop.world.world(), shop.record, run)).toMatchObject({ node: { id: shop.other } });
});

test("a backup of a volume's outdated data is refused, even if the user names the node with that data", () => {
  const shop = new ShopWithBackups();
  copyToOtherNode(shop);
  expect(() => shop.run(backUpVolume({ ref: "data", node: shop.other, worldOf: shop.worldOf }))).toThrow(
    "has only old data or the second copy",
  );
});

test("a volume backup fails when the volume's data is marked as missing, so leftover files are not backed up", () => {
  const shop = new ShopWithBackups();
  const pin = shop.pin ?? expect.fail("there is no pin");
  shop.world.state.volumePin.set(pin.id, pinFrom({ ...pin, isMissing: true }));
  shop.backUp();
  expect(shop.stage).toContain("fail: its data is gone");
});

test("a restore that has waited for a lost node fails if the volume has changed to another node meanwhile", () => {
  const shop = new ShopWithBackups();
  requestRestore(shop);
  expect(shop.stage).toBe("restore");
  copyToOtherNode(shop, true);
  expect(shop.stage).toContain("fail: the volume has changed to another node");
});

test("a volume restore that waits for a lost node is superseded by a restore to another node", () => {
  const shop = new ShopWithBackups();
  requestRestore(shop);
  shop.world.lose(shop.dataNode);
  requestRestore(shop, { node: shop.other });
  expect([shop.record.run?.nodeId, shop.stage]).toEqual([shop.other, "restore"]);
});

test("a volume restore with --delete-previous is refused on a node that has only outdated data of the volume", () => {
  const shop = new ShopWithBackups();
  copyToOtherNode(shop);
  shop.world.lose(shop.dataNode);
  expect(() => requestRestore(shop, { node: shop.other, deletePrevious: true })).toThrow("would delete old data");
});

test("after a node is removed with a volume's data, the volume owns no backup repository and is marked as reset to empty", () => {
  const shop = new ShopWithBackups();
  shop.backUp();
  shop.run(() => claimRepository(shop.record.id, "/mnt", undefined)(shop.world.state));
  copyToOtherNode(shop);
  shop.remove(shop.dataNode, ["data"]);
  expect([shop.record.ownedRepositories, shop.pin?.wasResetToEmpty]).toEqual([[], true]);
});

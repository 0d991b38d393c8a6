// Tests what a trial restore reports, and when a program that does not start makes it fail.

import { expect, test } from "vitest";
import { backupRecordOf } from "#core/backups/volume-backups.ts";
import { asId } from "#core/base/ids.ts";
import { recordVerification, verifyOptionsOf } from "#core/commands/backups/verification.ts";
import type { BackupRun, VolumeBackup } from "#core/model/volumes/volume-backup.ts";
import type { TrialStart } from "#core/protocol/verify-calls.ts";
import { Shop } from "../shop-with-data.ts";

const DB = { service: "shop_db", templateHash: "h1" };
const STARTED: TrialStart = { ...DB, kind: "started" };
const SKIPPED: TrialStart = { ...DB, kind: "skipped", reason: "it is a job" };
const FAILED: TrialStart = { ...DB, kind: "failed", reason: "it ended", lastOutput: `${"noise\n".repeat(30)}PANIC` };

class VerifiedShop extends Shop {
  get record(): VolumeBackup {
    const [volume] = this.world.state.volume.values();
    return backupRecordOf(this.world.state, volume?.id ?? expect.fail("there is no volume"));
  }

  /** Returns the event. */
  verify(starts: readonly TrialStart[] | undefined, files = 3): string {
    const { state, nowMs } = this.world;
    const { id } = this.record;
    const run: BackupRun = { id: asId("run"), kind: "verify", requestedAtMs: nowMs };
    state.volumeBackup.set(id, { ...this.record, run });
    const outcome = recordVerification({ id, runId: run.id, nowMs, files, bytes: 9, ...(starts && { starts }) })(state);
    this.run(() => outcome);
    expect(this.record.run).toBeUndefined();
    return outcome.events.map(({ type, message }) => `${type}: ${message}`).join();
  }
}

test.each([
  ["the node's agent is too old", undefined, 3],
  ["no running service writes to the volume", [], 3],
  ["the backup is empty", [], 0],
  ["it is a job", [SKIPPED], 3],
  ["it ended", [FAILED], 3],
])("a first trial shows only the files, and says why, if %s", (reason, starts, files) => {
  const shop = new VerifiedShop();
  expect(shop.verify(starts, files)).toMatch(new RegExp(`^volume.backup_verified: .* files restored; .*${reason}`));
  expect(shop.record.lastVerification?.startedServices).toBeUndefined();
});

test("a service that has started once fails each later trial in which it does not, with its last lines", () => {
  const shop = new VerifiedShop();
  expect(shop.verify([STARTED])).toContain("shop_db started on them");
  expect(shop.record.lastVerification?.startedServices).toEqual(["shop_db"]);
  expect(shop.verify([FAILED])).toMatch(/^volume.verify_failed: .*last output:(\n {2}noise){9}\n {2}PANIC$/);
  expect(shop.verify([FAILED])).toContain("verify_failed");
  shop.verify([STARTED]);
  expect(shop.record.lastFailures).toBeUndefined();
  expect(verifyOptionsOf(shop.world.state, shop.record.id)).toEqual({ startedBefore: ["shop_db"] });
});

test("a trial that starts nothing claims no start, and does not forget an earlier one", () => {
  const shop = new VerifiedShop();
  for (const starts of [[STARTED], [SKIPPED], [], undefined]) expect(shop.verify(starts)).toContain("backup_verified");
  expect(shop.record.lastVerification?.startedServices).toBeUndefined();
  expect(shop.verify([FAILED])).toContain("verify_failed");
});

test("a new version that does not start fails one trial, and the next one accepts the files alone", () => {
  const shop = new VerifiedShop();
  shop.verify([STARTED]);
  const changed = { ...FAILED, templateHash: "h2" };
  expect(shop.verify([changed])).toMatch(/verify_failed.*verify again/);
  expect(shop.verify([changed])).toMatch(/backup_verified.*shop_db did not start/);
});

test("the start of one service is not expected of another, or of one that was removed", () => {
  const shop = new VerifiedShop();
  shop.verify([STARTED, { ...STARTED, service: "shop_gone" }]);
  expect(shop.verify([STARTED, { ...FAILED, service: "shop_web" }])).toContain("backup_verified");
  expect(shop.record.lastVerification?.expectedStarts).toEqual([DB]);
});

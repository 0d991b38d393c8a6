// Tests which backups try to show one moment, and which of them share it.

import { expect, test } from "vitest";
import { planMoment, settleMoment } from "#core/backups/moments.ts";
import { asId } from "#core/base/ids.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { BackupSpec } from "#core/model/services/service-spec.ts";
import type { BackupRun, FutilePauses } from "#core/model/volumes/volume-backup.ts";
import { volumeByName } from "#core/model/world.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../commands/shop-with-data.ts";

const DAY_MS = 86_400_000;

function plan(shop: Shop, settings: Partial<BackupSpec> = {}, run: Partial<BackupRun> = {}, name = "data") {
  const { state } = shop.world;
  const volume = { ...(volumeByName(state, name) ?? expect.fail(name)), backup: { repository: "/mnt", ...settings } };
  const node = state.node.get(shop.dataNode) ?? expect.fail("no node");
  return planMoment(state, volume, node, { id: asId("r"), kind: "backup", requestedAtMs: 0, ...run });
}

test("a backup tries one moment, except with `before` or with `pause: false`", () => {
  const shop = new Shop();
  const kinds = [{}, { before: ["dump"] }, { pause: false }].map((settings) => plan(shop, settings).kind);
  expect(kinds).toEqual(["moment", "before", "live"]);
});

test("the volumes of one service share a moment, unless one has `after`", () => {
  const shop = new Shop();
  const [db, wal] = ["data", "wal"].map((volume) => serviceOf("shop", "db", { replicas: 1, volume }));
  if (db === undefined || wal === undefined) return expect.fail("no service");
  const { container } = db.template;
  const mounts = [...container.mounts, ...wal.template.container.mounts.map((mount) => ({ ...mount, target: "/wal" }))];
  shop.run(
    deployStack(stackOf("shop", [{ ...db, template: { ...db.template, container: { ...container, mounts } } }])),
  );
  for (let round = 0; round < 5; round++) shop.settle();
  const [unrelated] = shop.addVolumes(1);
  expect(plan(shop, {}, {}, "wal")).toEqual(plan(shop));
  expect(plan(shop, { after: ["true"] }, {}, "wal")).not.toEqual(plan(shop));
  expect(plan(shop, {}, {}, unrelated)).not.toEqual(plan(shop));
});

test("after two futile pauses a schedule pauses only once a week, but a backup by hand always does", () => {
  const shop = new Shop();
  const id = volumeByName(shop.world.state, "data")?.id ?? expect.fail("no volume");
  const pausedDays: number[] = [];
  let futilePauses: FutilePauses | undefined;
  for (let day = 0; day < 17; day++) {
    const planned = plan(shop, {}, { isScheduled: true, requestedAtMs: day * DAY_MS });
    if (planned.kind === "moment") pausedDays.push(day);
    const summary = settleMoment(
      planned,
      { liveReason: "too slow", pausesMs: [10_000], volumes: [] },
      futilePauses,
      day * DAY_MS,
    );
    expect(summary.warnings.join()).toMatch(/too slow.*'before'/);
    ({ futilePauses } = summary);
    const lastBackup = { atMs: 0, snapshot: "aa", bytes: 1, ...(futilePauses && { futilePauses }) };
    shop.world.state.volumeBackup.set(id, { id, lastBackup });
  }
  expect(pausedDays).toEqual([0, 1, 8, 15]);
  const byHand = plan(shop, {}, { requestedAtMs: 17 * DAY_MS });
  expect(settleMoment(byHand, { pausesMs: [250], volumes: ["data"] }, futilePauses, 0)).toEqual({
    pauseMs: 250,
    notes: ["it is crash-consistent, with a pause of 0.3 s"],
    warnings: [],
  });
});

test("a backup names the volumes that were copied in one pause", () => {
  const result = { pausesMs: [250], volumes: ["uploads", "data"] };
  expect(settleMoment(plan(new Shop()), result, undefined, 0).notes).toEqual([
    "it is crash-consistent across data and uploads, with a pause of 0.3 s",
  ]);
});

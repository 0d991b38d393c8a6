// Tests which backup a rollback of data uses after a sequence of updates, and how long such backups are kept.

import { describe, expect, test } from "vitest";
import { expireUpdateBackups, updateSnapshotsOf } from "#core/commands/backups/update-backups.ts";
import type { Command } from "#core/commands/base/command.ts";
import { createOneOffFromTemplate } from "#core/commands/stacks/one-off.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { deploymentsOf } from "#core/facts/cluster/deployments.ts";
import { backupToReturnTo, updateBackupsOf } from "#core/facts/cluster/update-backups.ts";
import { type BackedUpCluster, backedUpShop, composeStack, deployShop } from "#test/fakes/backed-up-cluster.ts";

const DAY_MS = 86_400_000;
const PAUSES = { deploy: { update_config: { failure_action: "pause" } } };

/** Returns the number of the deployment that has written the backup of the next rollback. */
function target({ state }: BackedUpCluster): number | undefined {
  return backupToReturnTo(deploymentsOf(state, "shop"))?.deployment.number;
}

function kept({ state }: BackedUpCluster): readonly number[] {
  return updateBackupsOf(deploymentsOf(state, "shop")).map(({ deployment }) => deployment.number);
}

function afterDays(model: BackedUpCluster, days: number): BackedUpCluster {
  model.nowMs += days * DAY_MS;
  model.apply(expireUpdateBackups(model.nowMs));
  return model;
}

function withBroken(...versions: string[]): BackedUpCluster {
  const model = backedUpShop();
  for (const version of versions) model.broken.add(`web:${version}`);
  return model;
}

describe("the backup that a rollback uses", () => {
  test("after updates that have succeeded, it is the one before the last", () => {
    expect(target(backedUpShop().update(deployShop("v2")).update(deployShop("v3")))).toBe(2);
  });

  test.each([
    ["is rolled back by davit", ["v2"], false],
    ["fails and is rolled back by its owner", ["v2"], true],
    ["seems healthy and is rolled back by its owner", [], true],
  ])("if a version %s three times, it is the one before the first attempt", (_, broken, rollsBack) => {
    const model = withBroken(...broken);
    for (let attempt = 0; attempt < 3; attempt++) {
      model.update(deployShop("v2", rollsBack ? PAUSES : {}));
      if (rollsBack) model.update(rollbackStack("shop"));
    }
    expect([model.repository.updates.length, target(model)]).toEqual([3, 1]);
  });

  test("if other versions follow a failed one, it is the one before the first of them", () => {
    const model = withBroken("v2", "v3");
    for (const version of ["v2", "v3", "v4"]) model.update(deployShop(version, PAUSES));
    expect([model.repository.updates.length, target(model)]).toEqual([3, 1]);
  });

  test("another version after the owner's rollback gets a backup of its own", () => {
    const model = backedUpShop().update(deployShop("v2")).update(rollbackStack("shop"));
    expect(target(model.update(deployShop("v3")))).toBe(3);
  });

  test("another version after an automatic rollback gets a backup of its own only after a day", () => {
    const targetAfter = (days: number) =>
      target(afterDays(withBroken("v2").update(deployShop("v2")), days).update(deployShop("v3")));
    expect([0.9, 1].map(targetAfter)).toEqual([1, 2]);
  });

  test("failed settings do not tie the next version to an update that has succeeded", () => {
    const model = backedUpShop()
      .update(deployShop("v2"))
      .update(deployShop("v2", { environment: { A: "b" }, ...PAUSES }), { forMs: 0 });
    model.broken.add("web:v2");
    model.run(30_000);
    expect(deploymentsOf(model.state, "shop").map(({ outcome }) => outcome)).toEqual([
      "succeeded",
      "succeeded",
      "failed",
    ]);
    expect(target(model.update(deployShop("v3")))).toBe(3);
  });

  test("a deployment belongs to the one-off container that had its tag, but a later image of that tag does not", () => {
    const model = backedUpShop();
    const stack = composeStack("shop", { web: { image: "web:v2" } });
    const pull = (digit: string): Command<unknown> => {
      const digestOf = ({ image }: { image: string }) =>
        image === "web:v2" ? `sha256:${digit.repeat(64)}` : undefined;
      return (state, context) => deployShop("v2")(state, { ...context, digests: { pull: true, digestOf } });
    };
    const targetId = () => backupToReturnTo(deploymentsOf(model.state, "shop"))?.id;
    model.update(createOneOffFromTemplate({ stack, secrets: [] }, { env: {}, tty: false }));
    const first = targetId();
    model.update(pull("1"));
    expect([model.repository.updates.length, targetId()]).toEqual([2, first]);
    expect(target(model.update(pull("2")))).toBe(2);
  });

  test("it outlasts more than ten deployments, and its versions with it", () => {
    const model = backedUpShop().update(deployShop("v2"));
    for (let count = 0; count < 15; count++) model.update(deployShop("v2", { environment: { COUNT: `${count}` } }));
    const { rollback, steps } = model.requestDataRollback();
    expect([rollback.returnsTo, steps[0]?.description]).toEqual([1, expect.stringContaining("web:v2 → web:v1")]);
  });

  test("an update without a backup does not fall back to that of an earlier update", () => {
    const model = backedUpShop().update(deployShop("v2")).update(deployShop("v3"), { isSkipped: true });
    expect(() => model.requestDataRollback()).toThrow("it was not backed up before its update of 1970-01-01");
    expect(model.events.map(({ type }) => type).filter((type) => type.endsWith("backed_up"))).toEqual([
      "stack.backed_up",
      "stack.not_backed_up",
    ]);
  });

  test("an update without a backup falls back to the nightly one, if the same versions have written that", () => {
    const model = backedUpShop().backUp();
    const { atMs } = model.backup.stacks[0]?.entry ?? {};
    model.update(deployShop("v2"), { isSkipped: true });
    expect(model.requestDataRollback().rollback.backupAtMs).toBe(atMs);
  });

  test("a nightly backup of earlier versions is never used", () => {
    const model = backedUpShop().backUp().update(deployShop("v2")).update(deployShop("v3"), { isSkipped: true });
    expect(() => model.requestDataRollback()).toThrow("it was not backed up");
  });
});

describe("how long they are kept", () => {
  test("of the updates that have succeeded, the last three keep theirs", () => {
    const model = backedUpShop();
    for (const version of ["v2", "v3", "v4", "v5", "v6"]) model.update(deployShop(version));
    expect(kept(afterDays(model, 1))).toEqual([3, 4, 5]);
  });

  test("all of them end after a week", () => {
    const model = backedUpShop().update(deployShop("v2")).update(deployShop("v3"));
    expect(kept(afterDays(model, 6))).toEqual([1, 2]);
    expect([kept(afterDays(model, 1)), updateSnapshotsOf(model.state)]).toEqual([[], []]);
  });

  test("the one before a failed deployment stays, however old it is and however often that is retried", () => {
    const model = withBroken("v2");
    for (let attempt = 0; attempt < 6; attempt++) model.update(deployShop("v2"));
    expect(kept(model)).toEqual([1, 4, 5, 6]);
    expect([target(afterDays(model, 100)), kept(model)]).toEqual([1, [1, 6]]);
  });

  test("none expires while a rollback fetches it, and its snapshots stay until that has ended", () => {
    const model = backedUpShop().update(deployShop("v2"));
    const snapshots = model.requestDataRollback().rollback.items.map(({ snapshot }) => snapshot);
    expect(kept(afterDays(model, 8))).toEqual([1]);
    model.repository.workOnRollbacks();
    expect([kept(afterDays(model, 8)), updateSnapshotsOf(model.state)]).toEqual([[], snapshots]);
  });

  test("they do not change the record of the nightly backups", () => {
    const model = backedUpShop().backUp();
    const before = model.backup;
    expect(model.update(deployShop("v2")).backup).toEqual(before);
  });
});

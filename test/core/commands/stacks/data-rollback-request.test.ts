// Tests when a rollback of data is refused, which data it leaves alone, and what it keeps others from doing.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { endBackups } from "#core/commands/backups/cluster-settings.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { rollbackService } from "#core/commands/services/services.ts";
import { requestDataRollback } from "#core/commands/stacks/data-rollback-request.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { useVolumeData } from "#core/commands/volumes/use-volume-data.ts";
import { moveVolume, resolveImportTarget } from "#core/commands/volumes/volume-transfers.ts";
import { dataRollbackOf } from "#core/facts/cluster/data-rollbacks.ts";
import { dataRollbackProblems } from "#core/problems/data-rollbacks.ts";
import {
  type BackedUpCluster,
  backedUpShop,
  composeStack,
  deployShop,
  on,
  shopServices,
} from "#test/fakes/backed-up-cluster.ts";
import { commandContext } from "#test/fakes/command-context.ts";

const [N1, N2] = [asId<"node">("n1"), asId<"node">("n2")];
const UPLOADS = on("n2", "uploads:/uploads");
const FOLDER = on("n2", "/srv/files:/files");

function updatedShop(web: Parameters<typeof backedUpShop>[0] = {}): BackedUpCluster {
  return backedUpShop(web).update(deployShop("v2", web));
}

function finish(model: BackedUpCluster): BackedUpCluster {
  model.run(30_000, model.repository.workOnRollbacks);
  expect(dataRollbackOf(model.state, "shop")?.stage).toBe("done");
  return model;
}

describe("refusals", () => {
  test.each<[string, (model: BackedUpCluster) => unknown, string]>([
    ["the backups have ended", (model) => model.apply(endBackups()), "only a cluster with `davit backup --to`"],
    ["the cluster has another repository", (model) => model.setBackup({ repository: "/mnt/new" }), "is in /mnt/nas"],
    ["the node of the data is lost", (model) => model.lose(N1), "n1 is lost"],
    ["the node of a task is lost", (model) => model.presence.set(N2, "lost"), "n2 does not answer"],
    ["the node of the data takes no tasks", (model) => model.availability(N1, "pause"), "davit node activate n1"],
    ["the node of the data has an old agent", (model) => model.useOldAgent(N1), "the agent of n1 is too old"],
  ])("a rollback is refused if %s", (_, change, reason) => {
    const model = updatedShop(on("n2"));
    change(model);
    expect(() => model.requestDataRollback()).toThrow(reason);
  });

  test("a rollback is refused for a stack that is unknown, or has had no update", () => {
    const model = backedUpShop().backUp();
    expect(() => model.requestDataRollback({ stack: "wiki" })).toThrow("there is no stack 'wiki'");
    expect(() => model.requestDataRollback()).toThrow("it has no backup from before an update");
  });

  test("a rollback is refused if its plan had another backup", () => {
    expect(() => updatedShop().requestDataRollback({ backupId: "other" })).toThrow("updated since the plan was made");
  });

  test("a live backup is never used, not even with consent", () => {
    const model = backedUpShop();
    model.repository.live.add("shop_db");
    expect(() => model.update(deployShop("v2")).requestDataRollback({ allowsStaying: true })).toThrow(
      "none of it would go back; shop_db: its backup is a live one",
    );
  });

  test("a repeated request changes nothing, and one after a later deployment is refused", () => {
    const model = updatedShop();
    const { id } = model.requestDataRollback().rollback;
    expect(model.requestDataRollback()).toMatchObject({ isRepeated: true, rollback: { id } });
    expect(finish(model).requestDataRollback()).toMatchObject({ isRepeated: true, rollback: { id } });
    model.update(deployShop("v1", { environment: { A: "b" } }));
    expect(() => model.requestDataRollback()).toThrow("its data has gone back since its last update");
  });
});

describe("data that stays", () => {
  function dangerOf({ state, worldOf, nowMs }: BackedUpCluster, include: readonly string[] = []) {
    const command = requestDataRollback({ stack: "shop", include, allowsStaying: false, worldOf });
    return command(state, commandContext(nowMs)).dangers?.[0]?.message;
  }

  function expectStays(model: BackedUpCluster, text: string): void {
    expect(dangerOf(model)).toContain(`would keep its newer writes: ${text}`);
    const { rollback, staying } = model.requestDataRollback({ allowsStaying: true });
    expect([rollback.items.map(({ name }) => name), staying]).toEqual([["shop_db"], [expect.stringContaining(text)]]);
  }

  test("a volume that another stack mounts stays", () => {
    const declared = { uploads: { external: true, name: "shop_uploads" } };
    expectStays(updatedShop(UPLOADS).compose("blog", { web: UPLOADS }, declared), "shop_uploads: blog uses it too");
  });

  test("a host's folder stays if another stack mounts a part of it, even with --include", () => {
    const model = updatedShop(FOLDER).compose("blog", { web: on("n2", "/srv/files/blog:/files") });
    expect(dangerOf(model, ["/srv/files"])).toContain("blog uses it too");
  });

  test("a volume that is excluded from the backups stays, with a warning", () => {
    const model = backedUpShop(UPLOADS);
    model.setBackup({ exclude: ["shop_uploads"] });
    const { rollback, warnings } = model.update(deployShop("v2", UPLOADS)).requestDataRollback();
    expect([rollback.items.length, warnings]).toEqual([1, [expect.stringContaining("shop_uploads")]]);
  });

  test("a host's folder stays unless it is named", () => {
    expectStays(updatedShop(FOLDER), "/srv/files of n2: it is a folder of the host");
    const model = updatedShop(FOLDER);
    expect(() => model.requestDataRollback({ include: ["/srv"] })).toThrow("has no such folder of a host");
    const { rollback, staying } = model.requestDataRollback({ include: ["/srv/files/"] });
    expect([rollback.items.map(({ name }) => name).sort(), staying]).toEqual([["/srv/files", "shop_db"], []]);
  });

  test("a volume that only the newer version mounts does not count", () => {
    const { rollback, staying } = backedUpShop().update(deployShop("v2", UPLOADS)).requestDataRollback();
    expect([rollback.items.length, staying]).toEqual([1, []]);
  });
});

test("a service that the update has added is removed, and one that it has removed returns", () => {
  const { web = {}, ...others } = shopServices("v2");
  const model = backedUpShop().update(deployStack(composeStack("shop", { ...others, site: web })));
  model.requestDataRollback();
  const names = [...finish(model).state.service.values()].map(({ name }) => name);
  expect([names.sort(), model.nodesOf("shop_web").length]).toEqual([["shop_db", "shop_web"], 1]);
});

test("a volume that is being rolled back cannot be moved, imported or given its old data", () => {
  const model = updatedShop();
  model.requestDataRollback();
  const replaced = dataRollbackOf(finish(model).state, "shop")?.items[0]?.keptAs ?? expect.fail("nothing is kept");
  model.update(deployShop("v3")).requestDataRollback();
  const { state, worldOf } = model;
  const reason = "shop is being rolled back with its data";
  const use = useVolumeData({ ref: replaced, worldOf, volumeNamesOnNode: new Set([replaced]) });
  expect(() => model.apply(moveVolume({ ref: "shop_db", node: "n2", worldOf }))).toThrow(reason);
  expect(() => resolveImportTarget(state, { ref: "shop_db", worldOf })).toThrow(reason);
  expect(() => model.apply(use)).toThrow(reason);
  expect(finish(model).apply(use).name).toBe("shop_db");
});

test("a rollback that has kept its stack stopped for a minute is a problem, until it goes on", () => {
  const model = updatedShop();
  const problemsAfter = (forMs: number) => (model.run(forMs), dataRollbackProblems(model.world(), model.nowMs));
  model.requestDataRollback();
  expect(problemsAfter(60_000)).toEqual([]);
  model.repository.workOnRollbacks();
  model.run(20_000);
  model.repository.workOnRollbacks();
  model.lose(N1);
  expect(problemsAfter(59_000)).toEqual([]);
  expect(problemsAfter(1_000)).toMatchObject([
    { kind: "data_rollback_waiting", severity: "error", reason: "n1, which has shop_db, does not answer" },
  ]);
  model.reconnect(N1);
  finish(model);
  expect(problemsAfter(60_000)).toEqual([]);
});

test("a node that was lost while its stack stopped gets its old data only after its tasks have ended", () => {
  const model = updatedShop(FOLDER);
  const rollback = () => dataRollbackOf(model.state, "shop");
  const folder = () => rollback()?.items.find(({ kind }) => kind === "host_folder");
  model.requestDataRollback({ include: ["/srv/files"] });
  model.repository.workOnRollbacks();
  model.lose(N2);
  model.run(20_000, model.repository.workOnRollbacks);
  expect(rollback()?.stage).toBe("swapping");
  model.reconnect(N2);
  model.repository.workOnRollbacks();
  expect(folder()?.state).toBe("staged");
  finish(model);
  expect(folder()?.state).toBe("swapped");
});

test("a plain rollback after one with data does not lead forward to a deployment between the attempts", () => {
  const bad = deployStack(composeStack("shop", { ...shopServices("v2"), search: { image: "search:v2" } }));
  const webOnly = recordDeployments(rollbackService({ ref: "shop_web" }));
  const model = backedUpShop().update(bad).update(webOnly).update(bad);
  const { rollback } = model.requestDataRollback();
  expect(rollback.returnsTo).toBe(1);
  expect(() => finish(model).apply(rollbackStack("shop", true))).toThrow("already rolled back");
});

test.each([
  ["has stopped", true],
  ["has had five seconds", false],
])("the database stops only when the application that depends on it %s", (_, stops) => {
  const model = updatedShop({ depends_on: ["db"] });
  const isServing = (name: string) =>
    model
      .tasks(resolveService(model.state, name).id)
      .some((task) => task.desired === "running" && !task.deregistration);
  model.requestDataRollback();
  model.repository.workOnRollbacks();
  model.planUntilIdle();
  expect([isServing("shop_web"), isServing("shop_db")]).toEqual([false, true]);
  if (stops) model.run(4_000);
  else model.nowMs += 5_000;
  model.planUntilIdle();
  expect(isServing("shop_db")).toBe(false);
});

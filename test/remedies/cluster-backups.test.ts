// Causes the problems of the backups of the whole cluster and of a rebuild, and runs their remedies.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { restoreCommand } from "#core/commands/backups/backup-remedies.ts";
import { isSettledOtherwise, recordItem } from "#core/restore/rebuild/steps.ts";
import { serve } from "#test/api/serving.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";
import { expectRemedyEnds, paste, problemOf } from "./owner.ts";

const HOSTS = { n1: "h1", n2: "h1" };

function shop(): BackedUpCluster {
  return new BackedUpCluster().compose("shop", { db: on("n1", "db:/db"), web: on("n2", "/srv/files:/files") });
}

test.each(["failures", "warnings"] as const)("a new backup ends the %s of a stack's last one", async (list) => {
  const model = shop();
  model.repository[list].set("shop", "the cause");
  const serving = await serve({ model: model.backUp() });
  model.repository[list].clear();
  model.nowMs += 1_000;
  const kind = list === "failures" ? "backup_failed" : "backup_degraded";
  await expectRemedyEnds(serving, kind, { work: model.repository.work });
});

test("the remedy for a removed node's volume names a node for its restore from the cluster's backup", async () => {
  const serving = await serve({ model: shop().backUp() });
  const { model } = serving.backend;
  model.lose(model.state.node.values().find(({ name }) => name === "n1")?.id ?? expect.fail("no n1"));
  await paste(serving, "davit node rm --force n1", { answers: ["y"] });
  expect((await problemOf(serving, "volume_node_removed")).remedy).toContain("davit volume restore shop_db --node n2");
});

test("a new backup ends the problem of a run that has not ended for a day", async () => {
  const model = shop();
  model.setBackup();
  const serving = await serve({ model });
  await serving.client("POST /v1/cluster-backup/runs", { body: {} });
  model.nowMs += 86_400_000;
  await expectRemedyEnds(serving, "backup_overdue", { work: model.repository.work });
});

test("the remedy of a rehearsal makes it the real cluster", async () => {
  const serving = await serve({ model: shop().loseAllHosts().moveTo(HOSTS, false).restoreAllBut() });
  await expectRemedyEnds(serving, "rebuild_incomplete", { choice: "--dismiss", answers: ["y"] });
});

test("a rehearsal goes on after the remedy for a missing folder, and while the old hosts are on", async () => {
  const model = shop().loseAllHosts().moveTo(HOSTS, false).restoreAllBut("/srv/files");
  model.apply(recordItem(model.item("/srv/files"), { state: "occupied", reason: "it has files" }));
  const serving = await serve({ model });
  await serving.client("DELETE /v1/restore-warnings");
  expect((await problemOf(serving, "rebuild_incomplete")).summary).toBe("runs a rehearsal");
  const declined = expectRemedyEnds(serving, "rebuild_incomplete", { choice: "--dismiss", answers: ["n"] });
  await expect(declined).rejects.toThrow("nothing was changed");
  expect(model.rebuild.isRehearsal).toBe(true);
});

test("the remedy for a folder that has other files starts its service with them", async () => {
  const model = shop().loseAllHosts().moveTo(HOSTS).restoreAllBut("/srv/files");
  model.apply(recordItem(model.item("/srv/files"), { state: "occupied", reason: "it has files" }));
  const output = await expectRemedyEnds(await serve({ model }), "rebuild_incomplete", { answers: ["y"] });
  expect([output, model.nodesOf("shop_web")]).toEqual([expect.stringContaining("/srv/files of n2"), ["h1"]]);
});

test("the remedy for a volume that is not in the backup starts its service empty", async () => {
  const model = new BackedUpCluster().compose("shop", { db: on("n1", "db:/db") });
  model.repository.failures.set("shop", "no space");
  model.loseAllHosts().moveTo(HOSTS).restoreAllBut();
  const serving = await serve({ model });
  expect((await problemOf(serving, "rebuild_incomplete")).reason).toContain("it is not in the backup");
  // The rebuild's controller does this.
  const work = (): void => {
    const item = model.item("shop_db");
    if (isSettledOtherwise(model.state, item)) model.apply(recordItem(item, { state: "restored" }));
  };
  await expectRemedyEnds(serving, "rebuild_incomplete", { choice: "forget", answers: ["y"], work });
  expect(model.nodesOf("shop_db")).toEqual(["h1"]);
});

test("while data returns, the status has no other remedy for its services and volumes", async () => {
  const model = shop().loseAllHosts().moveTo(HOSTS);
  model.run(120_000);
  const { problems } = await (await serve({ model })).client("GET /v1/status");
  expect(problems.map(({ kind }) => kind)).toEqual(["rebuild_incomplete", "rebuild_incomplete"]);
});

test("the remedy for a folder that the backup lacks gives up no data that the backup has", async () => {
  const model = shop().compose("films", { app: on("n1", "/srv/films:/films") });
  model.repository.bytes.set("/srv/films", 1e12);
  model.loseAllHosts().moveTo(HOSTS).restoreAllBut("/srv/files");
  model.apply(recordItem(model.item("/srv/files"), { state: "occupied", reason: "it has files" }));
  await (await serve({ model })).client("DELETE /v1/restore-warnings");
  model.run(10_000);
  expect([model.nodesOf("films_app"), model.nodesOf("shop_web")]).toEqual([["h1"], []]);
});

test.each([false, true])(
  "a removed stack's volume is listed and restored from the cluster's backup (--from: %s)",
  async (hasFrom) => {
    const model = shop().backUp();
    const serving = await serve({ model });
    serving.backend.snapshotsOf = () => {
      throw new DavitError("not_found", "the backups need the secret volume_backup_password");
    };
    await paste(serving, "davit stack rm shop --volumes --yes --detach");
    model.state.volumeDeletion.clear();
    expect(model.state.volume.size).toBe(0);
    const from = hasFrom ? ` --from ${model.backup.repository}` : "";
    expect(await paste(serving, `davit volume snapshots shop_db${from}`)).toMatch(/cc000001 .*of the whole cluster/);
    await expect(paste(serving, `davit volume restore shop_typo --node n2 --yes${from}`)).rejects.toThrow("shop_typo");
    await paste(serving, `davit volume restore shop_db --node n2 --yes --detach${from}`);
    const [{ run = expect.fail("no run"), id } = expect.fail("no record")] = model.state.volumeBackup.values();
    expect(run).toMatchObject({ kind: "restore", snapshot: "cc000001", source: { isOfCluster: true } });

    // If this restore fails, davit status prints this command.
    model.state.volumeBackup.delete(id);
    await paste(
      serving,
      `${restoreCommand(model.state, { name: "shop_db" }, { ...run, snapshot: "cc000001" }).slice(1, -1)} --yes --detach`,
    );
    expect(model.state.volumeBackup.get(id)?.run?.source).toEqual(run.source);
  },
);

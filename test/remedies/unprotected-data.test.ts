// Causes the problems of data that no other host has, and of live backups of a database, and runs their remedies.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { backupStatus } from "#dashboard/model/backups.ts";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { serve, type Serving } from "#test/api/serving.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";
import { expectRemedyEnds, paste, problemOf, problemsOf } from "./owner.ts";

const DAY_MS = 86_400_000;
const KIND = "data_without_backup";
const OUTSIDE = { repository: "n3:/srv/backups" };
const DUMP = { "x-davit": { backup: { ...OUTSIDE, before: "dump" } } };

function shop(...db: string[]): BackedUpCluster {
  return new BackedUpCluster(["n1", "n2", "n3"]).compose("shop", { db: on("n1", ...db) });
}

async function afterDay(model: BackedUpCluster): Promise<Serving> {
  model.nowMs += DAY_MS;
  return await serve({ model });
}

async function reasonsOf(serving: Serving): Promise<readonly string[]> {
  return (await problemsOf(serving)).flatMap(({ kind, reason }) => (kind === KIND ? reason : []));
}

test("all data without a backup becomes one problem after a day, and --to ends it", async () => {
  const model = shop("db:/db", "/srv/files:/files").compose("wiki", { app: { ...on("n2"), image: "stateful:1" } });
  model.nowMs += DAY_MS - 60_000;
  const serving = await serve({ model });
  expect(await reasonsOf(serving)).toEqual([]);
  model.nowMs += 60_000;
  expect(await reasonsOf(serving)).toEqual([
    "shop_db has no backup; /srv/files on n1 has no backup; wiki_app:/data has no backup",
  ]);
  const options = { values: { REPOSITORY: OUTSIDE.repository }, answers: ["y"], work: model.repository.work };
  await expectRemedyEnds(serving, KIND, { choice: "--to", ...options });
});

test("--exclude ends it without a repository, --include takes that back, and a later repository keeps the choice", async () => {
  const model = shop("db:/db");
  const serving = await afterDay(model);
  expect(await expectRemedyEnds(serving, KIND, { choice: "--exclude" })).toContain("needs no backup: shop_db");
  await expect(paste(serving, "davit backup")).rejects.toThrow("has no repository");
  await expect(paste(serving, "davit backup --exclude shop_bd")).rejects.toThrow("did you mean shop_db?");
  await expect(paste(serving, "davit backup --exclude shop --schedule @daily")).rejects.toThrow("has no repository");
  await paste(serving, "davit backup --include shop_db");
  expect(await reasonsOf(serving)).toHaveLength(1);
  await expect(paste(serving, "davit backup --include shop_db")).rejects.toThrow("has no repository");
  await paste(serving, "davit backup --exclude shop_db");
  const said = await paste(serving, "davit backup --to n3:/srv/b --yes", { work: model.repository.work });
  expect(said).toContain("left out: shop_db: it is excluded");
});

test("a large folder and the volumes of replicas are a problem until they are included", async () => {
  const model = shop("/srv/films:/films").compose(
    "queue",
    { node: { volumes: ["data:/data"], deploy: { replicas: 2, placement: { constraints: ["node.hostname != n3"] } } } },
    { data: { "x-davit": { per_replica: true } } },
  );
  model.repository.bytes.set("/srv/films", 1e12);
  const serving = await afterDay(model.backUp(OUTSIDE));
  const { remedy } = await problemOf(serving, KIND);
  const [, include = ""] = /`(davit backup --include .*?)`/.exec(remedy) ?? [];
  expect(include).toBe("davit backup --include queue_data --include /srv/films");
  await paste(serving, include);
  expect((await problemOf(serving, KIND)).remedy).toMatch(/^Run `davit backup`/);
  await paste(serving, "davit backup", { work: model.repository.work });
  expect(await reasonsOf(serving)).toEqual([]);
});

test("data on the node with the cluster's backups is a problem, unless that folder is a share", async () => {
  const model = shop("db:/db").compose("wiki", { app: on("n2", "files:/files") });
  const serving = await afterDay(model.backUp({ repository: "n1:/mnt/b" }));
  expect(await reasonsOf(serving)).toEqual(["shop_db has its only backup in n1:/mnt/b, which is on n1 too"]);
  const status = model.state.nodeStatus.get("n1") ?? expect.fail("no status");
  model.state.nodeStatus.set(status.id, { ...status, networkMounts: ["/mnt"] });
  expect(await reasonsOf(serving)).toEqual([]);
  model.state.nodeStatus.set(status.id, status);
  const options = { values: { REPOSITORY: OUTSIDE.repository }, answers: ["y"], work: model.repository.work };
  await expectRemedyEnds(serving, KIND, options);
});

test("a /PATH counts as a folder of the only node that writes it, and otherwise as a share", async () => {
  expect(await reasonsOf(await afterDay(shop("db:/db").backUp()))).toHaveLength(1);
  const both = shop("db:/db").compose("wiki", { app: on("n2", "files:/files") });
  expect(await reasonsOf(await afterDay(both.backUp()))).toEqual([]);
});

test("a folder that an old service has just got has its day too", async () => {
  const model = shop();
  model.nowMs += 2 * DAY_MS;
  const serving = await serve({ model: model.compose("shop", { db: on("n1", "/srv/files:/files") }) });
  expect(await reasonsOf(serving)).toEqual([]);
  model.nowMs += DAY_MS;
  expect(await reasonsOf(serving)).toEqual(["/srv/files on n1 has no backup"]);
});

test("what is only read, has logs, or is covered by a dump is no problem", async () => {
  const mounts = ["db:/db", "dump:/dump", "seed:/seed:ro", "/srv/a:/a:ro", "/var/log/shop:/log", "/run/docker.sock:/s"];
  const model = new BackedUpCluster(["n1", "n2", "n3"]).compose("shop", { db: on("n1", ...mounts) }, { dump: DUMP });
  const serving = await afterDay(model);
  expect(await reasonsOf(serving)).toEqual(["shop_dump has no backup"]);
  expect((await serving.client("GET /v1/status")).volumesWithoutBackup).toEqual(["shop_db", "shop_dump"]);
});

test("a confined token, which cannot see the cluster's backups, gets no such problem", async () => {
  const serving = await afterDay(shop("db:/db").backUp(OUTSIDE));
  const { ci } = await confinedTo(serving, "shop");
  expect((await ci("GET /v1/status")).problems.map(({ kind }) => kind)).not.toContain(KIND);
});

test("a confined token is told that data has no backup only if the cluster has none", async () => {
  const model = shop("db:/db", "/srv/files:/files");
  const serving = await serve({ model });
  const { ci } = await confinedTo(serving, "shop");
  const named = async (): Promise<readonly unknown[]> => {
    const { volumesWithoutBackup, hostDataWithoutBackup } = await ci("GET /v1/status");
    return [volumesWithoutBackup, hostDataWithoutBackup?.map(({ path }) => path)];
  };
  expect(await named()).toEqual([["shop_db"], ["/srv/files"]]);
  model.backUp(OUTSIDE);
  serving.backend.notifyChange();
  expect(await named()).toEqual([undefined, undefined]);
  const volume = await ci("GET /v1/volumes/{ref}", { ref: "shop_db" });
  expect([volume.protection, backupStatus(volume)]).toEqual([undefined, ["quiet", "shown only to admins"]]);
  expect(JSON.stringify(volume)).not.toContain("/srv/backups");
  model.presence.set(asId("n1"), "lost");
  serving.backend.run(60_000);
  const remedies = (await ci("GET /v1/status")).problems.map(({ remedy }) => remedy).join();
  expect(remedies).toContain("ask an admin for a restore from the cluster's backup");
});

test("a live backup of a database fails the command, and a restore takes the crash-consistent one", async () => {
  const model = shop("db:/db", "files:/files").backUp(OUTSIDE);
  const serving = await serve({ model });
  const { work, live, plainFiles } = model.repository;
  plainFiles.add("shop_files");
  for (const name of ["shop_db", "shop_files"]) live.add(name);
  for (let night = 0; night < 2; night++) {
    model.nowMs += DAY_MS;
    await expect(paste(serving, "davit backup", { work })).rejects.toThrow("the database in shop_db may be damaged");
  }
  expect(await problemOf(serving, "backup_degraded")).toMatchObject({ severity: "error" });
  const restore = async (volume: string): Promise<readonly unknown[]> => {
    const said = await paste(serving, `davit volume restore ${volume} --yes --detach`);
    const [{ run } = expect.fail("no record")] = model.state.volumeBackup.values();
    model.state.volumeBackup.clear();
    return [run?.snapshot, /skips the newer backup (\w+)/.exec(said)?.[1]];
  };
  expect(await restore("shop_db")).toEqual(["cc000001", "cc000005"]);
  expect(await restore("shop_files")).toEqual(["cc000006", undefined]);
  live.clear();
  await expectRemedyEnds(serving, "backup_degraded", { work });
});

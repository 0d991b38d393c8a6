// Tests `davit cp --snapshot` through the API: which backup it reads, who may, and what a failure leaves behind.

import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { confinedBackend, createSearchQueues } from "#api/confined/backend.ts";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { serve } from "#test/api/serving.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";
import { Harness } from "../../harness.ts";

/** The volume has the old backup aaaa0001 of its own. The cluster's backup has it as cc000001. */
async function shop() {
  const model = new BackedUpCluster()
    .compose("shop", { db: on("n1", "db:/db") }, { db: { "x-davit": { backup: { repository: "/mnt/own" } } } })
    .compose("wiki", { app: on("n1", "/srv/wiki:/wiki", "db:/db") }, { db: { external: true, name: "shop_db" } });
  const serving = await serve({ model });
  const { client, backend } = serving;
  await client("PATCH /v1/cluster-backup", { body: { repository: "/mnt/nas" } });
  await client("POST /v1/cluster-backup/runs", { body: {} });
  backend.clusterRepository.work();
  backend.snapshotsOf = () => [{ id: "aaaa0001", atMs: 0, deployment: 7, images: ["redis:7", "odd\u001B[2J\nname"] }];
  const cwd = mkdtempSync(join(tmpdir(), "davit-cp-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const copy = async (snapshot: string, source: string, caller = client) => {
    const cli = new Harness({ client: caller, cwd });
    return { code: await cli.run("cp", "--snapshot", snapshot, source, "copy"), said: cli.stderr };
  };
  return { ...serving, cwd, copy, files: backend.clusterRepository.files };
}

test("`volume snapshots` shows the deployment and the images of each backup, as plain text", async () => {
  const cli = new Harness({ client: (await shop()).client });
  await cli.run("volume", "snapshots", "shop_db");
  expect(cli.stdout).toMatch(/DEPLOYMENT +IMAGE\n.*aaaa0001.* 7 +redis:7, odd.*name\n.*cc000001.* 1 +web:v1\n$/);
  expect(cli.stdout).not.toContain("\u001B");
});

test("a file is copied out of the named or the latest backup, from the repository that has it", async () => {
  const { copy, cwd, files, backend } = await shop();
  expect((await copy("latest", "shop_db:/db/x/../a")).said).toContain("from backup cc000001");
  expect(await copy("aaaa", "shop_db:/db/a")).toMatchObject({ code: 0 });
  expect(readFileSync(join(cwd, "copy"), "utf8")).toBe("aaaa0001");
  expect(backend.entries.at(-1)).toMatchObject({ subject: "shop_db", message: "reads /db/a from backup aaaa0001" });
  await copy("latest", "wiki_app:/wiki/b/c");
  expect(backend.snapshotFiles.requests).toEqual([{ label: "shop_db", snapshot: "aaaa0001", path: "/a", name: "a" }]);
  expect(files.requests).toEqual([
    { label: "shop_db", snapshot: "cc000001", path: "/a", name: "a" },
    { label: "n1:/srv/wiki", snapshot: "cc000002", path: "/b/c", name: "c" },
  ]);
});

test("a named backup of the cluster is read while the volume's own repository is down", async () => {
  const { copy, backend } = await shop();
  backend.snapshotsOf = () => expect.fail("the server is down");
  expect(await copy("cc000001", "shop_db:/db/a")).toMatchObject({ code: 0 });
});

test("a copy out of a backup that fails says why, and leaves no file", async () => {
  const { copy, cwd, files } = await shop();
  expect(await copy("latest", "./a")).toMatchObject({ code: 2, said: expect.stringContaining("SERVICE:PATH") });
  expect((await copy("ffff", "wiki_app:/wiki/a")).said).toMatch(/has no backup ffff.*name one of cc000002/s);
  expect((await copy("latest", "shop_db:/etc/a")).said).toContain("name a path in /db");
  files.error = new Error("a pack is damaged");
  expect(await copy("latest", "shop_db:/db/a")).toMatchObject({ code: 1, said: expect.stringContaining("damaged") });
  files.result = "missing";
  expect((await copy("latest", "shop_db:/db/a")).said).toMatch(/no file or folder \/db\/a.*another backup: aaaa0001/s);
  files.result = "special";
  expect((await copy("latest", "shop_db:/db/a")).said).toContain("is a link or a special file");
  expect(readdirSync(cwd)).toEqual([]);
});

test("neither a viewer nor the token of another stack copies out of a backup, even if that stack mounts the volume", async () => {
  const { copy, clientOf, files } = await shop();
  const refused = [
    await copy("latest", "shop_db:/db/a", await clientOf("viewer")),
    await copy("latest", "wiki_app:/db/a", await clientOf("deployer", "wiki")),
    await copy("latest", "wiki_app:/wiki/a", await clientOf("deployer", "shop")),
  ];
  for (const { said } of refused) expect(said).toMatch(/permission denied/);
  expect(files.requests).toEqual([]);
});

test("a confined token copies out of its volume's own backups, and never out of the cluster's", async () => {
  const serving = await shop();
  const { copy, files, client } = serving;
  const [{ ci }, wiki] = [await confinedTo(serving, "shop"), await confinedTo(serving, "wiki")];
  expect((await copy("latest", "shop_db:/db/a", ci)).said).toContain("davit grant add shop");
  await client("PATCH /v1/grants/{name}", { name: "shop", body: { add: ["backup=/mnt/own"] } });
  expect((await copy("cc000001", "shop_db:/db/a", ci)).said).toContain("has no backup cc000001");
  expect((await copy("latest", "wiki_app:/wiki/a", wiki.ci)).said).toContain("there are no backups");
  expect(await copy("latest", "shop_db:/db/a", ci)).toMatchObject({ said: expect.stringContaining("backup aaaa0001") });
  expect(files.requests).toEqual([]);
});

test("the backend itself refuses a confined token the files of another stack's backups, and of the cluster's", async () => {
  const { backend } = await shop();
  const { state } = backend.world();
  const confined = confinedBackend(backend, { token: "ci", pattern: "wiki" }, () => 0, createSearchQueues());
  const [[volume], [node]] = [state.volume.values(), state.node.values()];
  if (volume === undefined || node === undefined) expect.fail("no volume");
  const read = [{ snapshot: "aaaa0001", path: "/", name: "a" }, new AbortController().signal] as const;
  expect(() => confined.readSnapshotFiles(volume, node.id, ...read)).toThrow("confined");
  expect(() => confined.clusterBackups.readFiles({ repository: "/mnt/nas", login: {} }, "shop_db", ...read)).toThrow(
    "confined",
  );
});

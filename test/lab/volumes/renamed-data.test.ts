// Renames and mistypes what holds a database's data, on real hosts. Each deployment must be refused, and its remedy must
// lead to all rows.

import { renameSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { DATA, type DatabaseFile, DatabaseProject, DEPLOY, expectRows, quotedIn } from "./database-project.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await pushImages(lab, "/apps:postgres15-1 /apps:postgres18-1");
});
afterAll(() => cluster.down());

const KINDS = [
  { name: "named", source: "data", other: "dbdata" },
  { name: "local", source: "./data", other: "./dbdata" },
  { name: "host", source: "/srv/host/pg", other: "/srv/host/pgg" },
];
const fileOf = (mount: string | undefined): DatabaseFile => {
  const key = /^\w+/.exec(mount ?? "")?.[0];
  return { ...(mount && { mount }), volumes: key === undefined ? {} : { [key]: {} } };
};

/** Edits the file as the hint says. */
function follow(said: string, file: DatabaseFile): DatabaseFile {
  const [, key, name] = /give the volume (\w+) the line 'name: (\w+)'/.exec(said) ?? [];
  if (key !== undefined) return { ...file, volumes: { [key]: { name } } };
  return fileOf(quotedIn(said, /give db the mount '([^']+)' again/));
}

test.each(KINDS)("the $name data stays after another source, a mistyped path and a dropped mount", async (kind) => {
  const project = new DatabaseProject(cluster, kind.name);
  const first = fileOf(`${kind.source}:${DATA}`);
  project.compose(first);
  await project.fill();
  for (const isDown of [false, true])
    for (const mount of [`${kind.other}:${DATA}`, `${kind.source}:/var/lib/postgres/data`, undefined]) {
      if (isDown) await project.must("davit down");
      project.compose(fileOf(mount));
      project.compose(follow(await project.refused(), fileOf(mount)));
      await project.must(DEPLOY);
      await expectRows(project);
    }
});

test.each(KINDS)("the $name data stays when the project gets another folder or name", async (kind) => {
  const old = new DatabaseProject(cluster, kind.name);
  const file = fileOf(`${kind.source}:${DATA}`);
  old.compose({ ...file, name: "store" });
  expect(await old.refused()).toContain(`write 'name: ${kind.name}'`);
  old.compose(file);
  const moved = new DatabaseProject(cluster, `${kind.name}-moved`);
  renameSync(old.path, moved.path);
  const name = quotedIn(await moved.refused(), /write 'name: (\w+)'/);
  moved.compose({ ...file, name });
  await moved.must(DEPLOY);
  await expectRows(moved);
});

test("a renamed project that is refused for its route is told how to keep its data, and can take a volume over", async () => {
  const shop = new DatabaseProject(cluster, "shop");
  const web = {
    image: shop.image("v1"),
    volumes: ["data:/data"],
    "x-davit": { ingress: [{ host: "shop.test", port: 8080 }] },
  };
  shop.write("compose.yaml", { services: { web }, volumes: { data: {} } });
  await shop.must(`${DEPLOY} && davit exec web sh -c 'echo precious >/data/key'`);
  shop.write("compose.yaml", { name: "store", services: { web }, volumes: { data: {} } });
  expect(await shop.refused()).toMatch(/already has this route.*write 'name: shop'/);
  await shop.must("davit stack rm shop");
  expect(await shop.refused()).toContain("write 'name: shop'");
  shop.write("compose.yaml", { name: "store", services: { web }, volumes: { data: { name: "shop_data" } } });
  expect(await shop.must(DEPLOY)).toContain("store takes over the volume shop_data");
  expect(await shop.must("davit exec web cat /data/key")).toBe("precious");
  await shop.must("davit down");
});

test("a host's folder that was renamed on the host and in the file raises no alarm", async () => {
  const project = new DatabaseProject(cluster, "tidy");
  project.compose({ mount: `/srv/tidy/old:${DATA}` });
  await project.fill();
  const node = await project.nodeOf("db");
  await project.must("davit stop");
  await lab.on(node, "mv /srv/tidy/old /srv/tidy/new");
  project.compose({ mount: `/srv/tidy/nwe:${DATA}` });
  await project.refused();
  project.compose({ mount: `/srv/tidy/new:${DATA}` });
  await project.must(DEPLOY);
  await expectRows(project);
});

test("PostgreSQL 18 is refused on the data of 15, without a pull, and another build of 15 is not", async () => {
  const project = new DatabaseProject(cluster, "major");
  const file = fileOf(`data:${DATA}`);
  project.compose(file);
  await project.fill();
  project.compose({ ...file, db: { image: `${lab.registry}/apps:postgres18-1` } });
  const image = quotedIn(await project.refused(), /keep the line 'image: ([^']+)'/);
  expect(await lab.on(await project.nodeOf("db"), "docker images")).not.toContain("postgres18");
  expect(image).toBe(project.postgres);
  project.compose({ ...file, db: { image: `${lab.registry}/apps:postgres15-2` } });
  await project.must(DEPLOY);
  await expectRows(project);
});

test("staging beside production, and two clients with the same file, raise no alarm", async () => {
  const deployIn = async (folder: string, name: string | undefined, ...lines: string[]) => {
    const project = new DatabaseProject(cluster, folder);
    const web = { image: project.image("v1"), volumes: ["data:/data", "./uploads:/uploads"] };
    project.write("compose.yaml", { name, services: { web }, volumes: { data: {} } });
    project.write("staging.env", "MODE=staging");
    project.write("staging.yaml", { name: `${folder}-test` });
    for (const line of lines) expect(await project.must(line)).not.toContain("danger");
  };
  await deployIn("site", undefined, `${DEPLOY} -p site-first`, DEPLOY, `COMPOSE_PROJECT_NAME=site-staging ${DEPLOY}`);
  await deployIn("site", undefined, `${DEPLOY} -f compose.yaml -f staging.yaml`);
  await deployIn("envs", "envs-${ENV}", `ENV=prod ${DEPLOY}`, `ENV=staging ${DEPLOY}`);
  await deployIn("client-a", undefined, DEPLOY);
  await deployIn("client-b", undefined, DEPLOY);
});

test("the hint for a volume with other options replaces that volume, and the stack's database keeps its rows", async () => {
  const project = new DatabaseProject(cluster, "files");
  for (const node of cluster.nodes)
    await lab.on(node, "for age in old new; do mkdir -p /srv/$age && echo $age >/srv/$age/index.html; done");
  const compose = (key: string, age: string): void => {
    const web = { image: `${lab.registry}/web:v1`, volumes: [`${key}:/files`], stop_grace_period: "0s" };
    const db = { image: project.postgres, environment: { POSTGRES_DB: "app" }, volumes: [`db:${DATA}`] };
    const options = { type: "none", o: "bind", device: `/srv/${age}` };
    project.write("compose.yaml", { services: { web, db }, volumes: { db: {}, [key]: { driver_opts: options } } });
  };
  const page = (): Promise<string> => project.must("davit exec web cat /files/index.html");
  compose("files", "old");
  await project.fill();
  compose("files", "new");
  const said = await project.refused();
  expect(said).toContain("differs in driver_opts.device");
  expect(await page()).toBe("old");

  compose("renamed", "new");
  await project.must(`${DEPLOY} --yes`);
  expect(await page()).toBe("new");
  await project.must("davit rollback");
  expect(await page()).toBe("old");

  compose("files", "new");
  await project.must(quotedIn(said, /deleted, run (davit .*?), then/));
  await project.must(quotedIn(said, /then run (davit .*?), and deploy again/));
  await project.must(DEPLOY);
  expect(await page()).toBe("new");
  await expectRows(project);
  for (const node of cluster.nodes) expect(await lab.on(node, "cat /srv/old/index.html")).toBe("old");
});

test("a new volume with backups in the cluster's repository is a danger, unless its owner has deleted it", async () => {
  const project = new DatabaseProject(cluster, "saved");
  for (const { name } of await cluster.coordinator.get<{ name: string }[]>("/v1/stacks"))
    await project.must(`davit stack rm --volumes ${name}`);
  const { coordinator } = cluster;
  project.compose(fileOf(`data:${DATA}`));
  await project.fill();
  await project.must("davit backup --to n1:/srv/backups --yes && davit down -v");
  expect(await project.must(DEPLOY)).toContain("has a backup of it");
  await project.must("davit down -v");
  // Without a command, only an older state can lack a volume.
  await coordinator.stop();
  const { Database } = await import("bun:sqlite");
  const database = new Database(`${coordinator.dataDir}/davit.db`);
  database.run("delete from deleted_volume");
  database.close();
  await coordinator.start();
  await coordinator.untilConnected();
  const restore = quotedIn(
    await project.refused(),
    /deploy with --yes, and then run (davit volume restore \S+ --snapshot \w+)/,
  );
  await project.must(`${DEPLOY} --yes && ${restore} --yes`);
  await expectRows(project);
});

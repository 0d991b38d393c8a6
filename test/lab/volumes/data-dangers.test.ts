// Tests on real hosts that davit names a danger to data, or an outage, before it happens.

import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const WAIT_MS = 90_000;
const lab = testLab();
const imageOf = (kind: string): string => `${lab.registry}/apps:${kind}-1`;
const WEB = `${lab.registry}/web:v1`;
const DATA = "/var/lib/postgresql/data";
const POSTGRES = { image: imageOf("postgres"), volumes: [`data:${DATA}`] };
let cluster: Cluster;
let project: ProjectFolder;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  await pushImages(lab, ["postgres", "mariadb", "redis"].map(imageOf).join());
});
afterEach(async () => {
  await lab.run("heal");
  await cluster.coordinator.untilConnected();
  await project.remove();
  for (const node of cluster.nodes) await project.run(`davit node activate ${node}`);
});
afterAll(() => cluster.down());

async function deploy(name: string, services: object, files: Readonly<Record<string, string>> = {}): Promise<void> {
  project = new ProjectFolder(cluster, name);
  project.write("compose.yaml", { services, volumes: { data: {}, files: {} } });
  for (const [path, text] of Object.entries(files)) project.write(path, text);
  await project.must("davit deploy");
}

async function deployOnN1(...args: Parameters<typeof deploy>): Promise<void> {
  await cluster.coordinator.must(["node", "pause", "n2"]);
  await deploy(...args);
  await project.must("davit node activate n2");
}

const status = async (): Promise<string> => (await project.run("davit status")).stdout;
const untilStatus = (text: RegExp): Promise<number> =>
  waitUntil(`status matches ${text}`, WAIT_MS, async () => text.test(await status()));
const volume = (name: string): Promise<VolumeView> => cluster.coordinator.get(`/v1/volumes/${name}`);
const untilUnwritten = (name: string): Promise<number> =>
  waitUntil(`${name} is checked`, WAIT_MS, async () => (await volume(name)).isConfiguration === true);

test("a move stops its services only when the target has their images, from a registry or from the cluster", async () => {
  await lab.on("n1", `docker commit $(docker create ${WEB}) pushed:1 && docker save pushed:1 | base64 >/root/image`);
  project = new ProjectFolder(cluster, "moved");
  project.write("image", await lab.on("n1", "cat /root/image"));
  await project.must("base64 -d image >image.tar && davit image push image.tar");
  await deployOnN1("moved", { db: POSTGRES, app: { image: "pushed:1", volumes: ["files:/uploads"] } });
  const since = Math.floor(Date.now() / 1_000);
  await project.must("davit node drain n1 --move-volumes");
  const timesOf = async (node: string, filter: string): Promise<readonly number[]> =>
    (await lab.on(node, `docker events --since ${since} --until 0s ${filter} --format '{{.TimeNano}}'`))
      .split("\n")
      .map(Number);
  const arrivals = await timesOf("n2", "-f event=pull -f event=load");
  const stops = await timesOf("n1", "-f event=die");
  expect(stops.map((stop, index) => stop > (arrivals[index] ?? Infinity))).toEqual([true, true]);
});

test("a drain names all obstacles before the first move, and an image that the target cannot get stops nothing", async () => {
  await lab.on("n1", `mkdir -p /srv/media && docker commit $(docker create ${WEB}) ${lab.registry}/local:1`);
  const services = {
    app: { image: WEB, volumes: ["data:/data"] },
    local: { image: `${lab.registry}/local:1`, volumes: ["files:/data"] },
    pinned: { image: WEB, deploy: { placement: { constraints: ["node.hostname == n1"] } } },
    wiki: { image: WEB, volumes: ["./wiki.yml:/wiki.yml", "/srv/media:/media"] },
  };
  await deployOnN1("retired", services, { "wiki.yml": "title: one" });
  const [task] = await project.tasks("local");
  const { stdout, exitCode } = await project.run("davit node drain n1 --move-volumes --timeout 1m 2>&1");
  const [beforeMoves] = stdout.split(/copying from|moved from/);
  for (const obstacle of ["/srv/media", "local:1", "retired_pinned"]) expect.soft(beforeMoves).toContain(obstacle);
  expect(exitCode, stdout).toBe(4);
  expect(await project.tasks("local")).toMatchObject([{ id: task?.id, healthy: true }]);
});

test("a first deployment fails if Redis listens and then cannot create its files", async () => {
  const kv = {
    image: imageOf("redis"),
    command: "redis-server --appendonly yes",
    ports: ["8061:6379"],
    volumes: ["./store:/data"],
  };
  project = new ProjectFolder(cluster, "unwritable");
  project.write("compose.yaml", { services: { kv } });
  project.write("store/readme", "not for Redis");
  const result = await project.run("davit deploy");
  expect(result.exitCode, result.stdout).toBe(6);
  expect(result.stdout + result.stderr).toContain("Permission denied");
});

test("a second server on a database's files needs consent, and is a problem while it lasts", async () => {
  const maria = { image: imageOf("mariadb"), volumes: ["/srv/mysql:/var/lib/mysql"] };
  const kv = { image: imageOf("redis"), volumes: ["./redis:/data"] };
  await deploy("scaled", { db: POSTGRES, maria, kv });
  for (const name of ["db", "maria", "kv"])
    expect(await project.run(`davit scale ${name}=2 --detach`), name).toMatchObject({ exitCode: 4 });
  for (const name of ["db", "maria", "kv"])
    expect((await project.run(`davit run ${name}`)).stderr, name).toMatch(/a second time.*--yes/s);
  expect((await project.run("davit run db postgres")).stderr).toMatch(/a second time.*--yes/s);
  expect(await project.must("davit run db psql -h db -U app -Atc 'select 1'")).toBe("1");
  project.write("compose.override.yaml", { services: { db: { deploy: { replicas: 2 } } } });
  expect((await project.run("davit deploy")).stderr).toMatch(/PostgreSQL.*--yes/s);
  expect(await project.tasks("db")).toHaveLength(1);
  await project.must("davit scale db=2 --yes --detach");
  await untilStatus(/PostgreSQL/);
  expect(await project.must("davit deploy --detach")).toContain("nothing to change");
  await project.must("davit service scale scaled_db=1 --detach");
  expect(await status()).not.toContain("PostgreSQL");
});

test("replicas share uploads, SQLite and a project's folder without a question, and may have a database each", async () => {
  const app = { image: WEB, volumes: ["files:/uploads", "./sqlite:/sqlite", "./app:/app"] };
  const files = { "sqlite/app.db": "SQLite format 3", "app/index.php": "<?php", "app/dump.rdb": "REDIS" };
  const override = JSON.stringify({ volumes: { data: { "x-davit": { per_replica: true } } } });
  await deploy("shared", { app, db: POSTGRES }, { ...files, "compose.override.yaml": override });
  await project.must("davit exec app touch /uploads/photo && davit scale app=2 db=2");
  expect(await status()).not.toContain("damage");
});

test("status and the backup say that a database lies beside its empty volume, as with PostgreSQL 18", async () => {
  const change =
    "sed -i s,postgresql/data,postgresql/18/docker,\\;s,chown,mkdir\\ -p\\ \\$PGDATA\\;chown, /usr/bin/start-postgres";
  await lab.on("n1", `docker run --name 18a ${POSTGRES.image} ${change}`);
  await lab.on("n1", `docker commit -c 'VOLUME /var/lib/postgresql' -c 'CMD ["postgres"]' 18a postgres:18`);
  await deployOnN1("beside", { db: { ...POSTGRES, image: "postgres:18" } });
  await untilStatus(/the files in \/var\/lib\/postgresql are not in the volume/);
  const { stdout } = await project.run("davit volume backup beside_data --to /srv/backups 2>&1");
  expect(stdout).toContain("the files in /var/lib/postgresql are not in the volume");
});

test("a sent folder at an image's VOLUME takes edits, and waits for its lost node while other folders fail over", async () => {
  const redis = { image: imageOf("redis"), command: "redis-server /data/redis.conf --dir /data" };
  const services = {
    kv: { ...redis, volumes: ["./kv:/data"] },
    cache: { ...redis, volumes: ["./cache:/data"], user: "998", entrypoint: [], "x-davit": { unpinned: ["/data"] } },
    web: { image: WEB, volumes: ["./html:/html"] },
  };
  const settings = 'save ""\n';
  await deployOnN1("first", services, { "kv/redis.conf": settings, "cache/redis.conf": settings, "html/index": "1" });
  project.write("kv/redis.conf", `${settings}maxmemory 64mb\n`);
  await project.must("davit deploy");
  expect(await project.must("davit exec kv cat /data/redis.conf")).toContain("64mb");
  for (const name of ["kv", "cache", "html"]) await untilUnwritten(`first_${name}`);
  await lab.run("cut", "n1", "all");
  await lab.on("n1", "docker exec $(docker ps -qf name=first_kv) sh -c 'redis-cli set key kept && redis-cli save'");
  for (const name of ["web", "cache"]) await project.untilHealthy(name, 1, ["n2"]);
  expect(await volume("first_kv")).toMatchObject({ nodes: ["n1"] });
  await untilStatus(/davit volume forget first_kv/);
  await lab.run("heal");
  await project.untilHealthy("kv", 1);
  expect(await project.run("davit exec kv redis-cli get key")).toMatchObject({ stdout: "kept\n" });
});

test("a sent folder that was written while the coordinator was down waits for its lost node", async () => {
  const services = { web: { image: WEB, volumes: ["./html:/html"] }, plain: { image: WEB } };
  await deployOnN1("unseen", services, { "html/index": "1" });
  await untilUnwritten("unseen_html");
  await cluster.coordinator.stop();
  await lab.on("n1", "docker exec $(docker ps -qf name=unseen_web) touch /html/upload");
  await lab.run("cut", "n1", "all");
  await cluster.coordinator.start();
  await project.untilHealthy("plain", 1, ["n2"]);
  expect(await volume("unseen_html")).toMatchObject({ nodes: ["n1"] });
  await lab.run("heal");
  await project.untilHealthy("web", 1);
  expect(await project.must("davit exec web ls /html")).toContain("upload");
});

test("a removal takes a sent folder along with its last write, and status names the lossless way to the data that stays", async () => {
  const kv = { image: imageOf("redis"), command: "redis-server /data/redis.conf --dir /data", volumes: ["./kv:/data"] };
  await deployOnN1("left", { kv, app: { image: WEB, volumes: ["data:/data"] } }, { "kv/redis.conf": "save 3600 1\n" });
  await project.must("davit exec app touch /data/file && davit volume backup left_data --to /srv/left");
  await project.must("davit exec kv redis-cli set key kept");
  await untilUnwritten("left_kv");
  await project.must("davit node rm n1 --yes");
  await project.untilHealthy("kv", 1, ["n2"]);
  expect(await project.must("davit exec kv redis-cli get key")).toBe("kept");
  await untilStatus(/left_app.*Add the host again.*davit volume restore/s);
});

test("the removal of a drained node first names the data that is still there", async () => {
  await deploy("drained", { app: { image: WEB, volumes: ["data:/data"] } });
  await project.must("davit node drain n2 --detach --yes");
  await waitUntil("the task has stopped", WAIT_MS, async () => !(await lab.on("n2", "docker ps")).includes("drained"));
  expect(await project.must("davit node rm n2 --yes 2>&1")).toMatch(
    /data is there: drained_app \(drained_data\).*removed n2/s,
  );
});

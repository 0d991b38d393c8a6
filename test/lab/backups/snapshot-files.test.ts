// Tests on real hosts that backups name the deployment and the images that wrote them, and that single files come back
// from every kind of local data.

import { Database } from "bun:sqlite";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { SnapshotView } from "#contract/volumes/backups.ts";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const NOTES = `import { Database } from "bun:sqlite";
  const db = new Database("data/notes.db");
  db.run("pragma journal_mode = WAL; create table if not exists notes (text); insert into notes values ('in the log')");
  export default { fetch: () => new Response("ok") };`;
const DATA = "/var/lib/docker/volumes/shop_data/_data";
const PLACES = ["/data", "/files", "/uploads", "/state"];

const lab = testLab();
let cluster: Cluster;
let shop: ProjectFolder;

async function deploy(image: string): Promise<void> {
  const onN1 = { placement: { constraints: ["node.hostname == n1"] } };
  const volumes = ["data:/data", "./files:/files", "/srv/uploads:/uploads", "/srv/one.conf:/etc/one.conf"];
  const ownBackups = { "x-davit": { backup: { repository: "n2:/srv/own" } } };
  shop.write("compose.yaml", {
    services: {
      app: { image, volumes: [...volumes, "notes:/notes:ro"], stop_grace_period: "0s", deploy: onN1 },
      notes: { "x-davit": { function: { file: "./notes.ts", data: "notes" } }, deploy: onN1 },
    },
    volumes: { data: ownBackups, notes: ownBackups },
  });
  await shop.must("davit deploy");
}

async function snapshots(): Promise<readonly SnapshotView[]> {
  return JSON.parse((await shop.run("davit volume snapshots shop_data --json")).stdout) as readonly SnapshotView[];
}

async function failure(line: string): Promise<string> {
  const { exitCode, stderr } = await shop.run(line);
  expect(exitCode, stderr).not.toBe(0);
  return stderr;
}

const write = (text: string) =>
  shop.must(`davit exec -T app sh -c 'for place in ${PLACES.join(" ")}; do echo ${text} >$place/note; done'`);

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  shop = new ProjectFolder(cluster, "shop");
  for (const tag of ["v1", "v2"])
    await lab.on("n1", `docker commit --change 'VOLUME /state' $(docker create ${shop.image(tag)}) stateful:${tag}`);
  await lab.on("n1", "echo setting >/srv/one.conf");
  shop.write("files/README", "sent along");
  shop.write("notes.ts", NOTES);
  await deploy("stateful:v1");
  await write("first");
  await lab.on(
    "n1",
    `cd ${DATA} && mkdir -p 'd*/empty' && cd 'd*' && head -c 20000000 /dev/urandom >large && chmod 640 large &&
    ln -s /etc out && touch "$(printf 'not\\377utf8')" größe ${"long".repeat(50)}`,
  );
  await shop.must("davit volume backup shop_data && davit volume backup shop_notes");
  await deploy("stateful:v2");
  await write("second");
  await shop.must("davit backup --to n2:/srv/cluster --yes");
  await write("third");
}, 600_000);
afterAll(() => cluster.down());

test("a volume's own backups and those of the cluster name the deployment and the image that wrote them", async () => {
  expect((await snapshots()).map(({ deployment, images, isOfCluster }) => [deployment, images, isOfCluster])).toEqual([
    [1, ["stateful:v1"], undefined],
    [2, ["stateful:v2"], true],
  ]);
  expect(await shop.must("davit volume snapshots shop_data")).toMatch(/ 1 +stateful:v1\n.* 2 +stateful:v2$/);
}, 120_000);

test("a deleted file goes from a backup back into the running container", async () => {
  const [own] = await snapshots();
  await shop.must("davit exec -T app rm /data/note");
  expect(await shop.must(`davit cp --snapshot ${own?.id} app:/data/note app:/data/`)).toContain(`backup ${own?.id}`);
  expect(await shop.must("davit exec -T app cat /data/note")).toBe("first");
}, 120_000);

test("a stopped service's files come out of a volume, a project folder, the host and an image's volume", async () => {
  await shop.must("davit stop app");
  for (const path of [...PLACES.map((place) => `${place}/note`), "/etc/one.conf"])
    await shop.must(`davit cp --snapshot latest app:${path} copy && cat copy >>all`);
  expect((await shop.must("cat all")).split("\n")).toEqual(["second", "second", "second", "second", "setting"]);
}, 120_000);

test("a folder comes back with its names, modes, contents and links", async () => {
  const describe = "export LC_ALL=C; find . -printf '%p %y %m %l\\n' | sort | base64; sha256sum large";
  await shop.must("davit cp --snapshot latest 'app:/data/d*' folder");
  expect(await shop.must(`cd folder; ${describe}`)).toBe(await lab.on("n1", `cd '${DATA}/d*'; ${describe}`));
}, 120_000);

test("a function's SQLite file has the rows of its write-ahead log, alone and as part of its folder", async () => {
  await shop.must("davit cp --snapshot latest app:/notes whole && davit cp --snapshot latest app:/notes/notes.db .");
  expect(await shop.must("ls -A whole")).toBe("notes.db");
  for (const path of ["notes.db", "whole/notes.db"]) {
    using database = new Database(join(shop.path, path));
    expect(database.query("select distinct text from notes").values()).toEqual([["in the log"]]);
  }
}, 120_000);

test("no link is followed, and the errors name the backups and the paths that exist", async () => {
  const copy = (id: string, path: string) => failure(`davit cp --snapshot ${id} 'app:${path}' nothing`);
  expect(await copy("latest", "/data/d*/out/passwd")).toContain("has no file or folder /data/d*/out/passwd");
  expect(await copy("latest", "/data/d*/out")).toContain("is a link");
  expect(await copy("latest", "/data/../etc/passwd")).toContain("it is in no volume or folder of shop_app");
  const [, id] = /name one of (\w{8})/.exec(await copy("00000000", "/uploads/note")) ?? [];
  expect(await shop.must(`davit cp --snapshot ${id} app:/uploads/note - | tar -xO`)).toMatch(/^second/);
}, 120_000);

test("a backup that has lost a part of its data gives an error, and no file", async () => {
  const [own] = await snapshots();
  await lab.on("n2", "find /srv/own/shop_data/data -type f -size +1M -exec truncate -s 1M {} +");
  expect(await failure(`davit cp --snapshot ${own?.id} 'app:/data/d*' nothing`)).toContain("cannot copy");
  expect(await shop.must("ls -A")).not.toMatch(/nothing|davit-cp/);
}, 600_000);

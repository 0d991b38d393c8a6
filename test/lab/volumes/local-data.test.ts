// Runs the table of docs/volumes.md: each kind of local data against each operation. The manual's words say what must
// happen. All services are on n1 before each test, which builds on the previous one.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const WAIT_MS = 120_000;
/** One service for each kind of data in the table, in its order. Each has its data in /state/file. */
const MOUNTS = {
  named: ["named:/state"],
  folder: ["./folder:/state"],
  file: ["./file:/state/file"],
  image: [],
  host: ["/srv/state:/state"],
  unwritten: ["./unwritten:/state"],
};
const SERVICES = Object.keys(MOUNTS);
const WITH_DATA = SERVICES.filter((name) => name !== "unwritten");

const lab = testLab();
let cluster: Cluster;
let shop: ProjectFolder;

/** Returns the cells of a column by service. */
function column(title: string): Readonly<Record<string, string | undefined>> {
  const page = readFileSync(join(import.meta.dirname, "../../../docs/volumes.md"), "utf8");
  const lines = /^\| kind \|[^]*?\n\n/m.exec(page)?.[0].trim().split("\n") ?? [];
  const [head = [], , ...rows] = lines.map((line) => line.split("|").map((cell) => cell.trim()));
  const cells = rows.flatMap((row) => row[1]?.split(", ").map(() => row[head.indexOf(title)]));
  expect(cells).toHaveLength(SERVICES.length);
  return Object.fromEntries(SERVICES.map((name, index) => [name, cells[index]]));
}

async function observe(describe: (service: string) => Promise<string>): Promise<Readonly<Record<string, string>>> {
  const seen: Record<string, string> = {};
  for (const service of SERVICES) seen[service] = await describe(service);
  return seen;
}

async function read(service: string, project = shop): Promise<string> {
  await project.untilHealthy(service, 1);
  return (await project.run(`davit exec ${service} cat /state/file`)).stdout.trim();
}

async function save(service: string, text: string, project = shop): Promise<void> {
  await project.must(`davit exec ${service} sh -c 'echo ${text} > /state/file'`);
}

function deploy(version: string): Promise<string> {
  const services = Object.entries(MOUNTS).map(([name, volumes]) => [
    name,
    { image: name === "image" ? "stateful" : shop.image("v1"), volumes, environment: { version } },
  ]);
  shop.write("compose.yaml", { services: Object.fromEntries(services) as object, volumes: { named: {} } });
  for (const path of ["folder/file", "file", "unwritten/file"]) shop.write(path, version);
  // Tasks have written to two of these files by the second deployment.
  return shop.must("davit deploy --yes");
}

async function prepareHost(node: string): Promise<void> {
  await lab.on(node, `docker commit --change 'VOLUME /state' $(docker create ${shop.image("v1")}) stateful`);
}

/** Describes a service that runs with what it had before. */
async function describeMove(service: string, word: string): Promise<string> {
  expect(await read(service)).toBe(service === "unwritten" ? "first" : "written");
  return (await shop.nodeOf(service)) === "n1" ? "kept" : word;
}

/** The deletion of what a move has left behind comes first, because it keeps tasks off that node. */
async function returnToFirstNode(): Promise<void> {
  await shop.must("davit node activate n1");
  await waitUntil(
    "n1 has no configuration",
    WAIT_MS,
    async () => !(await shop.must("davit volume ls")).split("\n").some((line) => /unwritten.*n1/.test(line)),
  );
  for (const service of SERVICES) {
    await shop.untilHealthy(service, 1);
    if ((await shop.nodeOf(service)) !== "n1") await shop.must(`davit volume move shop_${service} n1`);
    await shop.untilHealthy(service, 1, ["n1"]);
  }
  await shop.must("davit volume prune --yes");
  await waitUntil(
    "the old data is gone",
    WAIT_MS,
    async () => (await cluster.coordinator.get<readonly unknown[]>("/v1/volume-deletions")).length === 0,
  );
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  shop = new ProjectFolder(cluster, "shop");
  for (const node of cluster.nodes) await prepareHost(node);
  await cluster.coordinator.must(["node", "pause", "n2"]);
  await deploy("first");
  await shop.must("davit node activate n2");
  for (const service of WITH_DATA) await save(service, "written");
  await waitUntil(
    "the writes are known",
    WAIT_MS,
    async () =>
      (await cluster.coordinator.get<readonly VolumeView[]>("/v1/volumes")).filter(
        ({ isConfiguration }) => isConfiguration,
      ).length === 1,
  );
});
afterAll(() => cluster.down());

test("an update and a rollback do to each kind of data what the manual says", async () => {
  const words: Readonly<Record<string, string>> = { written: "kept", second: "new files", first: "earlier files" };
  const describe = async (service: string) => words[await read(service)] ?? "lost";
  await deploy("second");
  expect(await observe(describe)).toEqual(column("update"));
  await shop.must("davit rollback");
  expect(await observe(describe)).toEqual(column("rollback"));
});

test("a reboot does to each kind of data what the manual says", async () => {
  await lab.reboot("n1");
  expect(await observe((service) => describeMove(service, "moves"))).toEqual(column("reboot"));
  await returnToFirstNode();
});

test("a drain does to each kind of data what the manual says", async () => {
  await shop.must("davit node drain n1 --yes");
  await shop.untilHealthy("unwritten", 1, ["n2"]);
  const nodes = await observe((service) => shop.nodeOf(service));
  await shop.must("davit node drain n1 --move-volumes");
  await shop.must("davit node activate n1");
  const describe = async (service: string) =>
    (await describeMove(service, nodes[service] === "n2" ? "moves" : "moves with `--move-volumes`")).replace(
      "kept",
      "waits",
    );
  expect(await observe(describe)).toEqual(column("drain"));
  await returnToFirstNode();
});

test("the kinds of data that the manual names can be backed up", async () => {
  const describe = async (service: string) => {
    const { exitCode, stderr } = await shop.run(`davit volume backup shop_${service} --to n2:/srv/backups`);
    return exitCode === 0 ? "yes" : stderr.replace(/^[^]*there is no volume[^]*$/, "no");
  };
  expect(await observe(describe)).toEqual(column("restored singly"));
});

test("the replacement of a host does to each kind of data what the manual says", async () => {
  await lab.destroy("n1");
  await lab.add("n1", "ready");
  await lab.copy(BINARY, "n1", AGENT_BINARY);
  await prepareHost("n1");
  await waitUntil(
    "n1 is lost",
    WAIT_MS,
    async () => (await cluster.coordinator.get<NodeView>("/v1/nodes/n1")).presence === "lost",
  );
  const added = await shop.must(
    `davit node add --name n1 root@${lab.ip("n1")} --identity ${lab.identityPath} --accept-host-key --yes`,
  );
  expect(added).toMatch(/has their files again in \/srv\/state.* shop_image \(its image's volume \/state\)/);
  await waitUntil("status says that the data is gone", WAIT_MS, async () =>
    (await shop.run("davit status")).stdout.includes("another host now, without that data"),
  );
  const nodes = await observe((service) => shop.nodeOf(service));
  await shop.must("davit node activate n1");
  const status = (await shop.run("davit status --json")).stdout;
  const describe = async (service: string) => {
    if (nodes[service] !== "") return await describeMove(service, "fails over");
    if (service === "host") {
      await shop.untilReason(service, /waits for its data/);
      await lab.on("n1", "mkdir /srv/state && echo written >/srv/state/file");
      return (await read(service)).replace("written", "waits for its files");
    }
    const [restore] = new RegExp(`davit volume restore shop_${service} --node n\\d`).exec(status) ?? [];
    if (restore === undefined) return (await read(service)) || "empty after `node activate`";
    await shop.must(`${restore} --yes`);
    return (await read(service)).replace("written", "waits for a restore");
  };
  expect(await observe(describe)).toEqual(column("replaced host"));
  await shop.remove();
});

test("a move that would leave an image's volume behind is refused, and works after its remedy", async () => {
  const notes = new ProjectFolder(cluster, "notes");
  const command = ["sh", "-c", "trap 'touch /state/dump; exit' TERM; serve & wait"];
  const db = { image: "stateful", command, volumes: ["./conf:/conf"] };
  notes.write("conf/db.conf", "1");
  notes.write("compose.yaml", { services: { db } });
  await notes.must("davit deploy");
  const node = await notes.nodeOf("db");
  const refusal = {
    exitCode: 4,
    stderr: expect.stringContaining("its image's volume /state, which would stay behind"),
  };
  // The image's volume is empty until the task stops for this move.
  expect(await notes.run("davit volume move notes_conf")).toMatchObject(refusal);
  await notes.untilHealthy("db", 1, [node]);
  await save("db", "written", notes);
  const refused = await notes.run(`davit node drain ${node} --move-volumes`);
  expect(refused).toMatchObject(refusal);
  await notes.must(`davit node drain ${node} --yes`);
  await waitUntil("status names the image's volume", WAIT_MS, async () =>
    (await notes.run("davit status")).stdout.includes("its image's volume /state"),
  );
  await notes.must(`davit node activate ${node}`);
  const [, name] = /name: (\S+) \}/.exec(refused.stderr) ?? [];
  notes.write("compose.yaml", {
    services: { db: { ...db, volumes: [...db.volumes, "data:/state"] } },
    volumes: { data: { name } },
  });
  expect(await notes.must("davit deploy")).not.toContain("not copied");
  await notes.must(`davit node drain ${node} --move-volumes`);
  expect(await read("db", notes)).toBe("written");
  expect(await notes.nodeOf("db")).not.toBe(node);
});

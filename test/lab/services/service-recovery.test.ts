// Tests on real hosts that the first command of a remedy brings a service back whose host is gone. Nobody confirms the
// host's death.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import { commandsIn } from "#test/remedies/commands.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const WAIT_MS = 120_000;
const BACKED_UP = ["data", "log", "files", "ledger"];
/** Keeps a connection to the database open, and uses it when /use appears. */
const POOLED_CLIENT =
  "{ until [ -e /use ]; do sleep 1; done; echo query; sleep 3600; } | { busybox nc db 8080; echo >/ended; }";
const lab = testLab();
let cluster: Cluster;
let shop: ProjectFolder;

async function problems(): Promise<readonly ClusterProblem[]> {
  return (await cluster.coordinator.json<StatusView>(["status"])).problems;
}

async function firstCommandFor(name: string): Promise<string> {
  const { remedy = "" } = (await problems()).find(({ subject }) => subject.name === name) ?? {};
  return commandsIn(remedy)[0] ?? "";
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3 });
  shop = new ProjectFolder(cluster, "shop");
  const deploy = { placement: { constraints: ["node.labels.data == yes"] } };
  const mounting = (...volumes: readonly string[]) => ({ image: shop.image("v1"), volumes, deploy });
  const services = {
    db: mounting("data:/data", "log:/log", "./db.conf:/db.conf"),
    web: mounting("files:/files", "cache:/cache"),
    worker: mounting("cache:/cache"),
    client: { image: shop.image("v1"), deploy: { placement: { constraints: ["node.hostname == n1"] } } },
    bank: { ...mounting("ledger:/ledger"), "x-davit": { on_lease_lost: "stop" } },
  };
  shop.write("db.conf", "settings");
  shop.write("compose.yaml", {
    services,
    volumes: Object.fromEntries([...BACKED_UP, "cache"].map((name) => [name, {}])),
  });
  await shop.must("davit node label n3 data=yes && davit deploy");
  await shop.must("davit node label n1 data=yes && davit node label n2 data=yes");
  for (const name of [...BACKED_UP, "cache"])
    await lab.on("n3", `echo ${name} > /var/lib/docker/volumes/shop_${name}/_data/a`);
});
afterAll(() => cluster.down());

test("a backup on the volume's own disk is a problem, and a volume without a backup is only named", async () => {
  await shop.must("davit volume backup shop_data --to /srv/own");
  await shop.must(await firstCommandFor("shop_data"));
  for (const name of BACKED_UP.slice(1)) await shop.must(`davit volume backup shop_${name} --to n1:/srv/backups`);
  expect((await problems()).filter(({ subject }) => subject.kind === "volume")).toEqual([]);
  expect(await shop.must("davit status")).toContain("data without a backup: shop_cache\n");
});

test("a service that must never run twice starts by itself after the command, once its old lease has expired", async () => {
  const [container] = await lab.containers("n1", "davit.stack=shop");
  await lab.on("n1", `docker exec -d ${container?.Id} sh -c '${POOLED_CLIENT}'`);
  await waitUntil(
    "it has connected",
    WAIT_MS,
    async () => (await lab.on("n1", "conntrack -L -p tcp --dport 8080 --state ESTABLISHED")) !== "",
  );
  await lab.crash("n3");
  await waitUntil("there is a remedy", WAIT_MS, async () => (await firstCommandFor("shop_bank")).includes("volume"));
  await shop.must(`${await firstCommandFor("shop_bank")} --yes --detach`);
  await waitUntil(
    "it has its data",
    WAIT_MS,
    async () => (await shop.run("davit exec bank cat /ledger/a")).stdout.trim() === "ledger",
  );
  expect(await shop.must("davit volume inspect shop_ledger --json").then(JSON.parse)).toMatchObject({ nodes: ["n2"] });
});

test.each([
  ["db", "shop_data shop_log", "cat /data/a /log/a /db.conf", "data\nlog\nsettings"],
  ["web", "shop_cache shop_files", "sh -c 'ls /cache; cat /files/a'", "files"],
])("one command brings %s back with %s", async (service, volumes, read, content) => {
  await waitUntil("there is a remedy", WAIT_MS, async () =>
    (await firstCommandFor(`shop_${service}`)).includes("volume"),
  );
  const command = await firstCommandFor(`shop_${service}`);
  expect(command).toBe(`davit volume restore ${volumes} --node n2`);
  expect(await shop.must(`${command} --yes`)).not.toContain("also mounts");
  expect(await shop.must(`davit exec ${service} ${read}`)).toBe(content);
});

test("a client's open connection to the dead host ends when it is used, so that the client connects again", async () => {
  const hasEnded = async () => (await shop.run("davit exec client cat /ended")).exitCode === 0;
  expect(await hasEnded()).toBe(false);
  await shop.must("davit exec client sh -c 'echo >/use'");
  await waitUntil("the connection has ended", WAIT_MS, hasEnded);
});

test("only the lost node is left as a problem, and it runs none of the services when it returns", async () => {
  expect((await problems()).filter(({ subject }) => subject.stack === "shop")).toEqual([]);
  await lab.start("n3");
  await cluster.coordinator.untilConnected();
  await waitUntil(
    "n3 has no tasks",
    WAIT_MS,
    async () => (await lab.containers("n3", "davit.stack=shop")).length === 0,
  );
  expect(await lab.on("n3", "cat /var/lib/docker/volumes/shop_cache/_data/a")).toBe("cache");
});

// Tests on real hosts that a verification starts PostgreSQL and other programs on the restored files, what it says if
// it cannot, and that an interrupted one leaves nothing behind.

import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { databaseService, POSTGRES, pushDatabaseImage } from "../harness/databases/databases.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import type { ServiceText } from "../harness/stack.ts";

const lab = testLab();
const BACKED_UP = { "x-davit": { backup: { repository: "n2:/srv/backups" } } };
const TEST_MS = 600_000;
let cluster: Cluster;
let shop: ProjectFolder;

const davit = (...argv: readonly string[]): Promise<string> => cluster.coordinator.must(argv, { timeoutMs: TEST_MS });
const verify = (volume: string): Promise<string> => davit("volume", "backup", volume, "--verify");
const on = (node: string): ServiceText => ({ deploy: { placement: { constraints: [`node.hostname==${node}`] } } });
const runningTrial = (): Promise<string> => lab.on("n1", "docker ps --quiet --filter name=davit-trial");
const leftovers = (): Promise<string> =>
  lab.on("n1", "docker ps -aq --filter name=davit-trial; docker volume ls -q --filter name=davit-trial");

async function backUpAndVerify(volume: string): Promise<string> {
  await davit("volume", "backup", volume);
  return await verify(volume);
}

async function deploy(project: ProjectFolder, compose: object): Promise<void> {
  project.write("compose.yaml", compose);
  await project.must("davit deploy");
}

function deployShop(changes: ServiceText = {}): Promise<void> {
  const db = {
    ...databaseService(lab, POSTGRES, "n1"),
    volumes: [`data:${POSTGRES.folder}`, "dumps:/dumps", "./settings:/settings"],
    secrets: ["key"],
    ports: ["5432:5432"],
    healthcheck: { test: "pg_isready -U app -h shop-db-1 && cat /run/secrets/key /settings", start_period: "1m" },
    ...changes,
  };
  const dumps = { "x-davit": { backup: { repository: "n2:/srv/backups", before: "date > /dumps/dump" } } };
  return deploy(shop, { services: { db }, volumes: { data: BACKED_UP, dumps }, secrets: { key: { file: "./key" } } });
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready", "docker28"] });
  await pushDatabaseImage(lab);
  shop = new ProjectFolder(cluster, "shop");
  for (const file of ["key", "settings"]) shop.write(file, "text");
  await deployShop();
}, TEST_MS);
afterAll(() => cluster.down());

test(
  "PostgreSQL starts on its backup with its secret and settings, apart from the live one",
  async () => {
    const live = await shop.containers("db");
    const result = backUpAndVerify("shop_data");
    await Promise.race([result, waitUntil("the trial runs", TEST_MS, async () => (await runningTrial()) !== "")]);
    const format = "{{.HostConfig.NetworkMode}} {{.HostConfig.OomScoreAdj}} {{range .Mounts}}{{.Source}} {{end}}";
    const container = await lab.on("n1", `docker inspect --format '${format}' ${await runningTrial()}`);
    expect(container).toMatch(/^none 1000 /);
    expect(container).not.toContain("/volumes/shop");
    expect(await result).toContain("files restored; shop_db started on them");
    expect([await leftovers(), await shop.containers("db")]).toEqual(["", live]);
  },
  TEST_MS,
);

test(
  "a database that sets up an empty folder beside its restored dumps does not count as started",
  async () => {
    expect(await backUpAndVerify("shop_dumps")).toContain(`because it also keeps data in ${POSTGRES.folder}`);
  },
  TEST_MS,
);

test(
  "a backup on which PostgreSQL no longer starts fails with its last lines, until a good one follows",
  async () => {
    // A running server does not read this file again.
    const rules = "/var/lib/docker/volumes/shop_data/_data/pg_hba.conf";
    await lab.on("n1", `cp ${rules} /root/rules; echo damaged > ${rules}`);
    await expect(backUpAndVerify("shop_data")).rejects.toThrow(/shop_db does not start.*could not load pg_hba.conf/s);
    expect((await cluster.coordinator.cli(["status"])).stdout).toContain("shop_db does not start");
    expect(await leftovers()).toBe("");
    await lab.on("n1", `cp /root/rules ${rules}`);
    expect(await backUpAndVerify("shop_data")).toContain("shop_db started");
  },
  TEST_MS,
);

test.each<[string, () => Promise<unknown>]>([
  ["the coordinator's connection ends", () => Promise.resolve()],
  ["the agent is killed", () => lab.on("n1", "systemctl kill --signal=KILL davit-agent")],
  [
    "the node loses power",
    () =>
      lab
        .crash("n1")
        .then(() => lab.start("n1"))
        .then(() => lab.wait("n1")),
  ],
])(
  "if %s during a trial, the node removes its container and volumes by itself",
  async (_, interrupt) => {
    const { coordinator } = cluster;
    await davit("volume", "backup", "shop_data", "--verify", "--detach");
    await waitUntil("the trial runs", 120_000, async () => (await runningTrial()) !== "");
    // The coordinator must not repeat the trial, which would clean up too.
    process.kill(coordinator.pid ?? expect.fail("the coordinator does not run"), "SIGSTOP");
    try {
      await interrupt();
    } finally {
      await coordinator.kill();
    }
    await waitUntil("nothing is left", 60_000, async () => (await leftovers().catch(String)) === "");
    await coordinator.start();
    await coordinator.untilConnected();
    await shop.untilHealthy("db", 1);
    expect(await verify("shop_data")).toContain("can be restored");
  },
  TEST_MS,
);

test(
  "a privileged service gets no trial container, and its files are still verified",
  async () => {
    await deployShop({ pid: "host" });
    expect(await verify("shop_data")).toMatch(/files restored; .* it has privileges on its node/);
  },
  TEST_MS,
);

test(
  "a new version that needs the network fails one verification, which tells how to go on",
  async () => {
    await deployShop({ command: ["sh", "-ec", "ip link show eth0; exec start-postgres postgres"] });
    await expect(verify("shop_data")).rejects.toThrow("verify again");
    expect(await verify("shop_data")).toContain("files restored; shop_db did not start");
  },
  TEST_MS,
);

test(
  "a function and a service with an HTTP check start on their shared volume, unless memory is short",
  async () => {
    const site = new ProjectFolder(cluster, "site");
    const shared = { ...on("n2"), volumes: ["data:/data"] };
    const web = { ...shared, image: site.image("v1"), "x-davit": { health: { http: { port: 8080, path: "/" } } } };
    site.write("hello.ts", 'export default { fetch: () => new Response("hello") };');
    const hello = { ...shared, "x-davit": { function: "./hello.ts" } };
    await deploy(site, { services: { web, hello }, volumes: { data: BACKED_UP } });
    expect(await backUpAndVerify("site_data")).not.toContain("started");
    await lab.on("n2", "echo text > /var/lib/docker/volumes/site_data/_data/page");
    expect(await backUpAndVerify("site_data")).toContain("site_hello started on them; site_web started on them");
    // The hosts share this machine's memory, so n2 is only told that it has little.
    await lab.on("n2", "sed 's/^MemAvailable.*/MemAvailable: 120000 kB/' /proc/meminfo > /run/meminfo");
    await lab.on("n2", "mount --bind /run/meminfo /proc/meminfo");
    onTestFinished(async () => {
      await lab.on("n2", "umount /proc/meminfo");
    });
    expect(await verify("site_data")).toMatch(/files restored; .* too little free memory/);
  },
  TEST_MS,
);

// Tests on real hosts that a script without a restart policy fills its table once, and that workers and servers
// without one are restarted after exit code 0.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { TaskView } from "#contract/services/tasks.ts";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const WAIT_MS = 180_000;
const UNTIL_TOLD = "until rm /end 2>/dev/null; do sleep 0.2; done";
const lab = testLab();
let cluster: Cluster;
let shop: ProjectFolder;
let firstOutput: string;

function writeFile(seedChanges: object = {}): string {
  const image = `${lab.registry}/apps:postgres-1`;
  const onN1 = { image, deploy: { placement: { constraints: ["node.hostname == n1"] } } };
  const sh = (text: string) => ({ ...onN1, command: ["sh", "-c", text] });
  const services = {
    db: { ...onN1, volumes: ["db:/var/lib/postgresql/data"] },
    // It starts before the database is ready, and fails until then.
    seed: {
      image,
      command: `psql -h db -U app -c "create table if not exists t (v int); insert into t values (1)"`,
      deploy: { placement: { constraints: ["node.labels.seeds == yes"] } },
      depends_on: ["db"],
      "x-davit": { unpinned: ["/var/lib/postgresql/data"] },
      ...seedChanges,
    },
    app: { ...sh("exec sleep 9999"), init: true, depends_on: ["seed"] },
    stopped: sh(`trap 'exit 0' INT; ${UNTIL_TOLD}`),
    rebooted: {
      ...sh(`trap 'exit 0' INT TERM; ${UNTIL_TOLD}`),
      deploy: { placement: { constraints: ["node.labels.seeds == yes"] } },
      "x-davit": { unpinned: ["/var/lib/postgresql/data"] },
    },
    server: { ...sh(`busybox httpd -p 80; ${UNTIL_TOLD}`), expose: [80] },
    always: { ...sh(UNTIL_TOLD), restart: "always" },
  };
  shop.write("compose.yaml", { services, volumes: { db: {} } });
  return JSON.stringify(services);
}

async function taskOf(service: string): Promise<TaskView> {
  return (await shop.tasks(service)).find(({ desired }) => desired === "running") ?? expect.fail(`no task: ${service}`);
}

async function expectRestartAfter(service: string, end: (task: TaskView) => Promise<unknown>): Promise<void> {
  const before = await taskOf(service);
  await end(before);
  await waitUntil(`${service} runs again`, WAIT_MS, async () => {
    const { attempt, healthy } = await taskOf(service);
    return attempt > before.attempt && healthy === true;
  });
}

const tellToEnd = ({ containerId }: TaskView): Promise<string> =>
  lab.on("n1", `docker exec -d ${containerId} touch /end`);
const rows = async (): Promise<number> =>
  Number(await shop.must(`davit exec db psql -U app -Atc 'select count(*) from t'`));

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  shop = new ProjectFolder(cluster, "shop");
  await pushImages(lab, writeFile());
  firstOutput = await shop.must("davit node label n2 seeds=yes && davit deploy");
}, 600_000);
afterAll(() => cluster.down());

test("a script fills its table once, and the deployment, ps and status say that all is well", async () => {
  await waitUntil("it is done", WAIT_MS, async () => (await taskOf("seed")).state === "complete");
  expect(firstOutput).toMatch(/✓ shop_seed +completed/);
  expect(await shop.must("davit ps")).toMatch(/seed.*complete.*done: it ended with exit code 0/);
  await shop.must("davit status && davit deploy");
  expect(await rows()).toBe(1);
});

test("a worker that ends with exit code 0 at a reboot is restarted, and the script beside it is not", async () => {
  await expectRestartAfter("rebooted", () => lab.reboot("n2").then(() => cluster.coordinator.untilConnected()));
  expect(await rows()).toBe(1);
}, 400_000);

test("a server, and a worker with restart: always, are restarted after exit code 0", async () => {
  await expectRestartAfter("server", tellToEnd);
  await expectRestartAfter("always", tellToEnd);
});

test("exit code 0 after docker stop is restarted, and so are the service's later exits, also in a new task", async () => {
  await expectRestartAfter("stopped", ({ containerId }) => lab.on("n1", `docker stop ${containerId}`));
  await expectRestartAfter("stopped", tellToEnd);
  await shop.must("davit restart stopped");
  await expectRestartAfter("stopped", tellToEnd);
});

test("the script runs again at davit start, and when it changes", async () => {
  await shop.must("davit start seed");
  expect(await rows()).toBe(2);
  writeFile({ environment: { EDITION: "2" } });
  await shop.must("davit deploy");
  expect(await rows()).toBe(3);
});

test("it does not run again after a drain or the removal of its node, but at davit start", async () => {
  await shop.must("davit node label n1 seeds=yes");
  await shop.must("davit node drain n2 --yes && davit node rm n2 --yes && davit deploy && davit status");
  expect(await rows()).toBe(3);
  await shop.must("davit start seed");
  expect(await rows()).toBe(4);
}, 400_000);

test("restart: always makes it run again and again", async () => {
  writeFile({ environment: { EDITION: "2" }, restart: "always" });
  expect(await shop.must("davit deploy --detach")).toContain("restart policy");
  await waitUntil("it has run twice more", WAIT_MS, async () => (await rows()) >= 6);
});

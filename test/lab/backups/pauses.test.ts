// Tests on real hosts that the pause of a backup restarts neither its service nor those that call it, and always ends.

import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { IS_FROZEN, runBeforeProgram, runOnceBeforeProgram } from "../harness/run-before.ts";
import type { ServiceText } from "../harness/stack.ts";

const lab = testLab();
/** Redis, with a HEALTHCHECK that has Docker's default times. */
const image = `${lab.registry}/apps:checked-1`;
const QUICK = { interval: "1s", timeout: "2s", retries: 2, start_period: "1m" };
let cluster: Cluster;
let shop: ProjectFolder;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready", "docker28"] });
  await pushImages(lab, image);
});
afterEach(async () => {
  for (const node of cluster.nodes)
    await lab.on(node, "rm -f /usr/local/bin/cp /usr/local/bin/systemd-run; systemctl start davit-agent");
  await cluster.coordinator.untilConnected();
  await shop.remove();
});
afterAll(() => cluster.down());

const on = (node: string): ServiceText => ({ deploy: { placement: { constraints: [`node.hostname==${node}`] } } });
const backUp = (flags = "") => shop.must(`davit volume backup ${shop.name}_data --to n2:/srv/backups ${flags}`);
const attempts = async () =>
  (await Promise.all(["db", "app"].map((name) => shop.tasks(name, true))))
    .flat()
    .map(({ attempt, healthy }) => ({ attempt, healthy }));
const isFrozen = async (node = "n1") => (await lab.shell(node, IS_FROZEN)).exitCode === 0;
const UNDISTURBED = [1, 1].map((attempt) => ({ attempt, healthy: true }));

/** `app` writes to `db` all the time, and its health check asks `db`. */
async function deploy(name: string, db: ServiceText, app: ServiceText = {}, data = {}): Promise<void> {
  shop = new ProjectFolder(cluster, name);
  const writer = {
    image,
    entrypoint: ["redis-cli", "-h", "db", "-r", "-1", "-i", "0.05", "incr", "count"],
    healthcheck: { test: "redis-cli -e -h db ping", ...QUICK },
    depends_on: { db: { condition: "service_healthy" } },
    stop_grace_period: "0s",
  };
  await shop.mustDeploy({ db: { image, volumes: ["data:/data"], ...db }, app: { ...writer, ...app } }, { data });
}

test.each([
  ["n1", "n2"],
  ["n2", "n1"],
])("a long pause on %s restarts neither an image with a check nor its caller on %s", async (node, other) => {
  await deploy(`long${node}`, on(node), on(other));
  await runOnceBeforeProgram(lab, node, "cp", "/paused/", "sleep 7");
  expect(await backUp()).toContain("with a pause");
  await shop.must(`davit volume export ${shop.name}_data > export.tar`);
  expect(await lab.on(node, "docker ps")).not.toContain("unhealthy");
  const isHealthy = async () => (await lab.on(node, "docker ps")).includes("(healthy)");
  await waitUntil("Docker's check has passed", 120_000, isHealthy);
  expect(await attempts()).toEqual(UNDISTURBED);
});

test("a long pause does not restart a service with a quick check in its Compose file", async () => {
  await deploy("quick", { ...on("n1"), healthcheck: { test: "redis-cli -e ping", ...QUICK } });
  await runOnceBeforeProgram(lab, "n1", "cp", "/paused/", "sleep 6");
  expect(await backUp()).toContain("with a pause");
  expect(await attempts()).toEqual(UNDISTURBED);
});

test("davit exec waits for the pause of a backup", async () => {
  await deploy("exec", on("n1"));
  await runOnceBeforeProgram(lab, "n1", "cp", "/paused/", "sleep 3");
  const backup = backUp();
  await waitUntil("it is paused", 60_000, isFrozen);
  expect(await shop.must("davit exec exec_db redis-cli ping")).toBe("PONG");
  expect(await backup).toContain("with a pause");
});

test("a second copy does not restart an image with a check", async () => {
  await deploy("copied", {}, {}, { "x-davit": { copies: 2 } });
  const copiedAt = async () => (await cluster.coordinator.get<VolumeView>("/v1/volumes/copied_data")).copy?.at;
  await waitUntil("there is a second copy", 120_000, async () => (await copiedAt()) !== undefined);
  expect(await attempts()).toEqual(UNDISTURBED);
});

test("a program that breaks after its pause is restarted", async () => {
  await deploy("broken", { ...on("n1"), healthcheck: { interval: "10s" } });
  const [{ containerId } = expect.fail()] = await shop.tasks("db");
  const pid = await lab.on("n1", `docker inspect --format '{{.State.Pid}}' ${containerId}`);
  await runOnceBeforeProgram(lab, "n1", "cp", "/paused/", `rm /proc/${pid}/root/usr/bin/redis-cli`);
  await backUp();
  await waitUntil("it is restarted", 120_000, async () => (await shop.tasks("db"))[0]?.attempt === 2);
});

test.each([
  ["stops", "systemctl stop davit-agent"],
  ["restarts", "systemctl kill --signal=KILL davit-agent"],
])("an agent that %s ends its pause without waiting for the timer", async (name, command) => {
  await deploy(name, { ...on("n1"), healthcheck: { test: "redis-cli -e ping", ...QUICK } }, on("n2"));
  const postpone = 'for a; do shift; case $a in --on-active=*) a=--on-active=1h;; esac; set -- "$@" "$a"; done';
  await runBeforeProgram(lab, "n1", "systemd-run", "davit-unpause", postpone);
  await runOnceBeforeProgram(lab, "n1", "cp", "/paused/", "sleep 60");
  const exported = shop.run(`davit volume export ${name}_data > export.tar`);
  await waitUntil("it is paused", 60_000, isFrozen);
  await lab.on("n1", command);
  await waitUntil("it goes on", 60_000, async () => !(await isFrozen()));
  await lab.on("n1", "systemctl start davit-agent");
  await exported;
  await shop.untilHealthy("db", 1);
  expect(await attempts()).toEqual(UNDISTURBED);
});

test.each(["n1", "n2"])("on %s, a program that is stopped in its pause can save its data", async (node) => {
  await deploy(`saved${node}`, on(node));
  const [{ containerId } = expect.fail()] = await shop.tasks("db");
  const stop = `docker wait ${containerId} >/run/exit-code & docker stop -t 5 ${containerId}; wait`;
  await runOnceBeforeProgram(lab, node, "cp", "/paused/", stop);
  await backUp();
  expect(await lab.on(node, "cat /run/exit-code")).toBe("0");
});

test("if the agent dies in a pause while commands keep starting, the service goes on", async () => {
  await deploy("caught", on("n1"), on("n2"));
  const [{ containerId } = expect.fail()] = await shop.tasks("db");
  const commands = `seq 2000 | xargs -P 4 -I N docker exec ${containerId} true`;
  await lab.on("n1", `systemd-run --unit commands sh -c '${commands}'`);
  const kill = "systemd-run sh -c 'systemctl kill -s KILL davit-agent; systemctl stop davit-agent commands'; sleep 60";
  await runBeforeProgram(lab, "n1", "cp", "/paused/", kill);
  expect((await shop.run("davit volume export caught_data > export.tar")).exitCode).not.toBe(0);
  const answers = async () =>
    (await lab.shell("n1", `timeout 5 docker exec ${containerId} redis-cli ping`)).exitCode === 0;
  await waitUntil("Redis answers without the agent", 60_000, answers);
});

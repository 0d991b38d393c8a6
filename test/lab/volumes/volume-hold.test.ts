// Tests on real hosts that davit leaves data alone which it may not use or delete: a Docker volume from before a
// preview, later writes of a user's own container, and superseded data on a node that boots while a restored
// coordinator waits for another node.

import { rmSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, joinNodes, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(() => cluster.down());

const LOG_START = ["sh", "-c", "echo started >> /data/log; sleep 3600"];
const logOf = (volume: string): string => `/var/lib/docker/volumes/${volume}/_data/log`;

function database(stack: LabStack, command?: readonly string[]) {
  return { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s", ...(command && { command }) };
}

test("a preview warns of a Docker volume that existed before it, and `stack rm --volumes` keeps that volume", async () => {
  await lab.on("n1", `docker volume create pr_data && echo earlier > ${logOf("pr_data")}`);
  const stack = new LabStack(cluster, "pr");
  const db = { ...database(stack), deploy: { placement: { constraints: ["node.hostname == n1"] } } };
  const { exitCode, stderr } = await stack.deploy({ db }, ["--expires", "1h"], ["data"]);
  expect([exitCode, stderr]).toEqual([0, expect.stringContaining("a Docker volume pr_data already exists on n1")]);
  await cluster.coordinator.must(["stack", "rm", "pr", "--volumes"]);
  expect(await lab.on("n1", `cat ${logOf("pr_data")}`)).toBe("earlier");
}, 300_000);

test("a service waits for the host with a Docker volume from Compose, and gets it once no container uses it", async () => {
  const stack = new LabStack(cluster, "moved");
  await lab.on("n2", `docker volume create moved_data && echo earlier > ${logOf("moved_data")}`);
  await lab.on("n2", `docker run -d --name old -v moved_data:/data ${stack.image("v1")}`);
  const db = database(stack, LOG_START);
  expect((await stack.deploy({ db }, [], ["data"])).stderr).toContain(
    "container old writes to volume moved_data on n2",
  );
  await lab.on("n2", "docker rm -f old");
  const elsewhere = { ...db, deploy: { placement: { constraints: ["node.hostname != n2"] } } };
  expect((await stack.deploy({ db: elsewhere }, [], ["data"])).exitCode).not.toBe(0);
  await stack.mustDeploy({ db }, ["data"]);
  expect(await lab.on("n2", `cat ${logOf("moved_data")}`)).toBe("earlier\nstarted");
  await stack.remove();
}, 300_000);

test("a deletion that waits for a user's own container keeps what that container writes meanwhile", async () => {
  const stack = new LabStack(cluster, "mine");
  const db = { ...database(stack), deploy: { placement: { constraints: ["node.hostname == n1"] } } };
  await stack.mustDeploy({ db }, { data: {} });
  const [container] = await lab.containers("n1", "davit.service=mine_db");
  await lab.on("n1", `docker run -d --name own -v mine_data:/data ${container?.Image}`);
  await cluster.coordinator.must(["stack", "rm", "mine", "--volumes"]);
  await lab.on("n1", `echo later > ${logOf("mine_data")} && docker rm -f own`);
  await waitUntil("the deletion is cancelled", 180_000, async () =>
    (await cluster.coordinator.must(["events"])).includes("mine_data on n1 is not deleted"),
  );
  expect(await lab.on("n1", `cat ${logOf("mine_data")}`)).toBe("later");
}, 300_000);

test("a disk that is mounted inside a volume is neither replaced by an import nor emptied by a prune", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "nas");
  await stack.mustDeploy({ db: database(stack, LOG_START) }, { data: {} });
  const [node = ""] = (await coordinator.json<VolumeView>(["volume", "inspect", "nas_data"])).nodes;
  const folder = "/var/lib/docker/volumes/nas_data/_data/media";
  await lab.on(node, `mkdir -p /srv/nas ${folder} && echo photo > /srv/nas/a && mount --bind /srv/nas ${folder}`);
  const imported = await coordinator.cli(["volume", "import", "nas_data", "--allow-empty"], {
    stdin: "\0".repeat(10_240),
  });
  expect(imported.stderr).toContain(`a file system is mounted at ${folder}`);
  await coordinator.must(["volume", "move", "nas_data"]);
  const prune = ["volume", "prune", "nas_data", "--force", "--yes"];
  expect((await coordinator.cli(prune)).stderr).toContain(`a file system is mounted at ${folder}`);
  await lab.on(node, `umount ${folder}`);
  await coordinator.must(["stack", "rm", "nas", "--volumes"]);
  expect(await lab.on(node, "cat /srv/nas/a; docker volume ls -q --filter name=nas_data")).toBe("photo");
}, 300_000);

test("undoing an import after a move leaves the service's other volume as it is", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "undo");
  await stack.mustDeploy({ db: { ...database(stack), volumes: ["data:/data", "up:/up"] } }, ["data", "up"]);
  const inspect = () => coordinator.json<VolumeView>(["volume", "inspect", "undo_up"]);
  await lab.on((await inspect()).nodes.join(), `echo photo > ${logOf("undo_up")}`);
  await coordinator.must(["volume", "import", "undo_up", "--allow-empty"], { stdin: "\0".repeat(10_240) });
  await coordinator.must(["volume", "move", "undo_data"]);
  const { nodes, replacedData } = await inspect();
  await lab.on(nodes.join(), `echo order > ${logOf("undo_data")}`);
  await coordinator.must(["volume", "use", replacedData?.[0]?.name ?? ""]);
  expect(await coordinator.must(["service", "exec", "undo_db", "cat", "/up/log", "/data/log"])).toMatch(
    /photo\s+order/,
  );
  expect((await inspect()).replacedData).toEqual(replacedData);
  await coordinator.must(["stack", "rm", "undo", "--volumes"]);
}, 300_000);

async function restoreCoordinator(backup: string) {
  const { coordinator } = cluster;
  await coordinator.kill();
  rmSync(coordinator.dataDir, { recursive: true });
  await coordinator.must(["restore", backup, "--data-dir", coordinator.dataDir, "--yes"]);
  rmSync(backup);
  await coordinator.start();
}

test("a service does not go back to its former volume if its node misses a restore of the coordinator", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "left");
  const db = { ...database(stack, LOG_START), deploy: { placement: { constraints: ["node.hostname == n2"] } } };
  const deployWith = async (name: string) =>
    expect(await stack.deploy({ db: { ...db, volumes: [`${name}:/data`] } }, ["--yes"], [name])).toMatchObject({
      exitCode: 0,
    });
  await deployWith("old");
  const backup = `${coordinator.dataDir}.tar.gz`;
  await coordinator.must(["backup", backup]);
  await deployWith("new");
  await lab.on("n2", "sync");
  await lab.crash("n2");
  await restoreCoordinator(backup);
  await lab.start("n2");
  await waitUntil("the former volume is on hold", 120_000, async () => {
    const { hold } = await coordinator.json<VolumeView>(["volume", "inspect", "left_old"]);
    return hold?.reason.includes("left_db last ran with left_new") === true;
  });
  await deployWith("new");
  expect(await lab.on("n2", `cat ${logOf("left_old")}`)).toBe("started");
  expect(await lab.on("n2", `cat ${logOf("left_new")}`)).toContain("started\nstarted");
  await stack.remove();
}, 900_000);

/** Promotes the copy on `second`, and restores the coordinator from before that. Afterwards only `first` is on. */
async function restoreBeforePromotion(name: string) {
  const { coordinator } = cluster;
  const inspect = (): Promise<VolumeView> => coordinator.json<VolumeView>(["volume", "inspect", `${name}_data`]);
  const stack = new LabStack(cluster, name);
  const db = database(stack, LOG_START);
  await stack.mustDeploy({ db }, { data: { "x-davit": { copies: 2 } } });
  await waitUntil("the second copy is complete", 120_000, async () => (await inspect()).copy?.at !== undefined);
  const { nodes, copy } = await inspect();
  const [first, second] = [nodes.join(), copy?.node ?? ""];
  const backup = `${coordinator.dataDir}.tar.gz`;
  await coordinator.must(["backup", backup]);
  await lab.on(first, "sync");
  await lab.crash(first);
  await stack.untilReason("db", /which is down/);
  await coordinator.must(["volume", "promote", `${name}_data`, "--yes"]);
  await stack.untilRunning("db", 1, 60_000, [second]);
  await lab.on(second, "sync");
  await lab.crash(second);
  await restoreCoordinator(backup);
  await lab.start(first);
  await stack.untilReason("db", /may have newer data of volume \S+_data/);
  return { stack, first, second, inspect };
}

test("a node that boots after a restore of the coordinator starts no task on data that a promotion has superseded", async () => {
  const { stack, first, second, inspect } = await restoreBeforePromotion("held");
  await lab.start(second);
  await lab.wait(second);
  await stack.untilHealthy("db", 1, [second]);
  expect(await lab.on(first, `cat ${logOf("held_data")}`)).toBe("started");
  expect((await inspect()).hold).toBeUndefined();
  await cluster.coordinator.must(["stack", "rm", "held", "--volumes"]);
}, 900_000);

test("a volume stays on hold when the node with its newest data is removed, and goes on there when the host is added again", async () => {
  const { stack, first, second, inspect } = await restoreBeforePromotion("gone");
  const backup = `${cluster.coordinator.dataDir}.tar.gz`;
  await cluster.coordinator.must(["backup", backup]);
  await cluster.coordinator.must(["node", "rm", second, "--force", "--yes"]);
  await waitUntil("the hold names the removed host", 120_000, async () => {
    const { hold } = await inspect();
    return hold?.reason.includes(`${second}, which was removed before davit could compare`) === true;
  });
  await lab.start(second);
  await lab.wait(second);
  await joinNodes(lab, cluster.coordinator, [second]);
  await stack.untilHealthy("db", 1, [second]);
  expect(await lab.on(first, `cat ${logOf("gone_data")}`)).toBe("started");
  expect(await lab.on(second, `cat ${logOf("gone_data")}`)).toContain("started\nstarted");
  expect((await inspect()).hold).toBeUndefined();
  // A coordinator that still has the host's earlier record must refuse the join before it removes the containers.
  await restoreCoordinator(backup);
  await expect(joinNodes(lab, cluster.coordinator, [second])).rejects.toThrow(`it is already node ${second}`);
  expect(await lab.containers(second, "davit.service=gone_db")).toHaveLength(1);
}, 900_000);

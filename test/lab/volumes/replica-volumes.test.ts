// Tests per-replica volumes on real hosts: each replica keeps its data, whatever happens to its node and to the other
// replicas.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
});
afterAll(() => cluster.down());

/** Appends the replica's slot number to a file at each start. */
const COMMAND = ["sh", "-c", "echo $$SLOT >> /data/starts; exec sleep 100000"];

test("each replica keeps its own volume across an update, a reboot, scaling down and up, a volume move and a drain with --move-volumes", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "own");
  const db = (version: string) => ({
    image: stack.image("v1"),
    command: COMMAND,
    environment: { SLOT: "{{.Task.Slot}}", VERSION: version },
    volumes: ["data:/data"],
    stop_grace_period: "1s",
    deploy: { replicas: 2 },
  });
  const volumes = { data: { "x-davit": { per_replica: true } } };
  const nodeWithData = async (slot: number): Promise<string> =>
    (await coordinator.json<VolumeView>(["volume", "inspect", `own_data.${slot}`])).nodes.join();
  const startsOf = async (slot: number): Promise<string> =>
    await lab.on(await nodeWithData(slot), `cat /var/lib/docker/volumes/own_data.${slot}/_data/starts`);
  await stack.mustDeploy({ db: db("1") }, volumes);
  const homes = [await nodeWithData(1), await nodeWithData(2)];
  expect(new Set(homes).size).toBe(2);
  expect(await coordinator.must(["volume", "ls"])).toMatch(/own_data.1 .*own_db\nown_data.2 .*own_db$/);
  await stack.mustDeploy({ db: db("2") }, volumes);
  expect([await startsOf(1), await startsOf(2)]).toEqual(["1\n1", "2\n2"]);
  await lab.reboot(homes[1] ?? "");
  await waitUntil("the second replica started again", 120_000, async () => (await startsOf(2)) === "2\n2\n2");
  await stack.untilHealthy("db", 2);
  expect([await nodeWithData(1), await nodeWithData(2)]).toEqual(homes);
  const scaled = await coordinator.cli(["service", "scale", "own_db=1"]);
  expect(scaled.stderr).toContain("own_data.2 keeps its data for when you scale up again");
  await coordinator.must(["volume", "move", "own_data.2", homes[0] ?? ""]);
  await coordinator.must(["service", "scale", "own_db=2"]);
  expect([await nodeWithData(2), await startsOf(2)]).toEqual([homes[0], "2\n2\n2\n2"]);
  expect(await startsOf(1)).toBe("1\n1");
  const drained = await coordinator.must(["node", "drain", homes[0] ?? "", "--move-volumes"]);
  expect(drained).toMatch(/volume own_data.1 moved .*volume own_data.2 moved .*is empty$/s);
  expect([await nodeWithData(1), await nodeWithData(2)]).not.toContain(homes[0]);
  expect([await startsOf(1), await startsOf(2)]).toEqual(["1\n1\n1", "2\n2\n2\n2\n2"]);
  await coordinator.must(["node", "activate", homes[0] ?? ""]);
  await stack.remove();
  for (const node of cluster.nodes) expect(await lab.on(node, "docker volume ls -q")).not.toContain("own_data");
}, 600_000);

test("a replica waits for the data that `volume rm --keep-data` left, and `volume prune` keeps that data after `volume forget`", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "kept");
  const db = { image: stack.image("v1"), command: COMMAND, volumes: ["data:/data"], stop_grace_period: "0s" };
  await stack.mustDeploy({ db }, { data: { "x-davit": { per_replica: true } } });
  const inspect = (): Promise<VolumeView> => coordinator.json<VolumeView>(["volume", "inspect", "kept_data.1"]);
  const home = (await inspect()).nodes.join();
  const stoppedAfter = new Date().toISOString();
  await coordinator.must(["service", "scale", "kept_db=0"]);
  await coordinator.must(["volume", "rm", "kept_data.1", "--keep-data"]);
  await coordinator.must(["node", "pause", home]);
  const scaled = await coordinator.cli(["service", "scale", "kept_db=1"]);
  expect(scaled.exitCode).not.toBe(0);
  await coordinator.must(["volume", "forget", "kept_data.1"]);
  await stack.untilHealthy("db", 1);
  await coordinator.must(["node", "activate", home]);
  expect(scaled.stderr).toContain(`kept_data.1 was removed without its data, which is still on ${home}`);
  await waitUntil("the kept data is listed", 120_000, async () => (await inspect()).lastUsed !== undefined);
  expect((await inspect()).lastUsed?.map(({ node, at }) => [node, at > stoppedAfter])).toEqual([[home, true]]);
  expect(await coordinator.must(["volume", "prune", "--yes"])).toContain("there is nothing to delete");
  await stack.remove();
}, 300_000);

test("a database that shares its volume with a global service waits for its drained node, until `volume use` names another", async () => {
  const { coordinator } = cluster;
  const stack = new LabStack(cluster, "tied");
  const common = { image: stack.image("v1"), stop_grace_period: "0s" };
  const agent = { ...common, volumes: ["data:/logs:ro"], deploy: { mode: "global" } };
  await stack.mustDeploy({ agent, db: { ...common, command: COMMAND, volumes: ["data:/data"] } }, ["data"]);
  const home = (await stack.tasks("db"))[0]?.node ?? "";
  expect(await coordinator.must(["volume", "ls"])).toContain(`${home} (used by all services)`);
  const drained = await coordinator.cli(["node", "drain", home, "--yes"]);
  expect(drained.stderr).toContain(`no other node can run tied_db.1: volume tied_data: its data is on ${home}`);
  const other = cluster.nodes.find((node) => node !== home) ?? "";
  await coordinator.must(["volume", "use", "tied_data", "--node", other]);
  await stack.untilRunning("db", 1, 60_000, [other]);
  await coordinator.must(["node", "activate", home]);
  await stack.untilHealthy("agent", cluster.nodes.length);
  await stack.remove();
}, 300_000);

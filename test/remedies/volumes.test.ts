// Runs the remedies for the problems of volumes, except those of backups. The controllers and the agents' volume stores
// are real, so each test can check which data the database has afterwards.

import { expect, onTestFinished, test } from "vitest";
import { NodeSlots } from "#coordinator/volumes/node-slots.ts";
import { VolumeDeletionController } from "#coordinator/volumes/volume-deletion-controller.ts";
import { asId } from "#core/base/ids.ts";
import { addNode } from "#core/commands/nodes/add-node.ts";
import type { Volume } from "#core/model/records.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { N1, N2 } from "#test/cli/served-shop.ts";
import { HistoryCluster } from "#test/coordinator/volumes/history-cluster.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { setList } from "#test/set-list.ts";
import { commandsIn } from "./commands.ts";
import { expectRemedyEnds, paste, type PasteOptions, pasteRemedy, problemOf, problemsOf } from "./owner.ts";

const COPY = { everyMs: 60_000 };
/** Long enough for the nodes to report their volumes, and for the second copy to be renewed. */
const TURN_MS = 20_000;

type Scenario = { readonly cluster: HistoryCluster; readonly serving: Serving; readonly owner: PasteOptions };

/** The database has written "a" to its volume `data` on n1. The owner agrees when a command asks. */
async function start(copy?: Volume["copy"]): Promise<Scenario> {
  const cluster = new HistoryCluster(copy);
  const serving = await serve({ model: cluster.shop.world });
  const deletions = new VolumeDeletionController(cluster.context, {
    slots: new NodeSlots(),
    filesSince: async () => ({ files: 1, olderFiles: 1, isChanged: false }),
    store: { list: async ({ id }) => new Map((await cluster.disk(id).store.list()).map((one) => [one.name, one])) },
    deleteOnNode: async (id, name) => cluster.disk(id).entries.delete(name),
  });
  deletions.start();
  onTestFinished(() => deletions.stop());
  await cluster.write("a");
  await cluster.wait(TURN_MS);
  return { cluster, serving, owner: { work: () => cluster.wait(TURN_MS), answers: ["y"] } };
}

/** The second copy on n2 is promoted while n1 is cut off and writes "b". Then n1 returns. */
async function startWithLeftWrites(): Promise<Scenario> {
  const scenario = await start(COPY);
  const { cluster, serving, owner } = scenario;
  cluster.setReady("n1", false);
  await cluster.write("b");
  await paste(serving, "davit volume promote data", owner);
  cluster.shop.world.reconnect(N1);
  await cluster.wait(TURN_MS);
  return scenario;
}

/** Puts an earlier second copy of the volume on n2, as after most of its data was deleted. */
function keepCopy(cluster: HistoryCluster, originalName: string): void {
  const { state, nowMs } = cluster.shop.world;
  const volume = state.volume.get(cluster.view(originalName).id) ?? expect.fail("no volume");
  const [id, name] = [asId<"volume">(`kept-${originalName}`), `${originalName}.replaced-1a2b3c4d`];
  state.volume.set(id, { ...volume, id, name, originalName, isKeptAfterDataLoss: true, createdAtMs: nowMs });
  state.volumePin.set(id, pinFrom({ id, nodeIds: [N2], createdOnNodeIds: [N2] }));
  cluster.disk("n2").put(name, ["kept"]);
}

test("the first remedy for data that is gone promotes the second copy", async () => {
  const { cluster, serving, owner } = await start(COPY);
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(TURN_MS);
  await expectRemedyEnds(serving, "volume_data_missing", { ...owner, choice: "promote" });
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

test("the remedy for data that is gone without a copy starts with an empty volume", async () => {
  const { cluster, serving, owner } = await start();
  cluster.disk("n1").entries.delete("data");
  await cluster.wait(TURN_MS);
  const work = async (): Promise<void> => {
    await cluster.write("b");
    await cluster.wait(TURN_MS);
  };
  await expectRemedyEnds(serving, "volume_data_missing", { ...owner, work });
  expect(cluster.disk("n1").writesOf("data")).toEqual(["b"]);
});

test.each(["volume_node_removed", "service_degraded"] as const)(
  "for data on a removed node, the remedy of %s names the host, or goes on without it",
  async (kind) => {
    const { cluster, serving, owner } = await start();
    cluster.setReady("n1", false);
    await paste(serving, "davit node rm --force n1", owner);
    expect(commandsIn((await problemOf(serving, kind)).remedy)[0]).toBe("davit node add root@10.0.0.11 --name n1");
    await expectRemedyEnds(serving, kind, { ...owner, choice: "forget" });
  },
);

test("the remedy does not add a removed node's host again that has returned without the data", async () => {
  const { cluster, serving, owner } = await start();
  const node = cluster.shop.world.state.node.get(N1) ?? expect.fail("no node");
  cluster.setReady("n1", false);
  await paste(serving, "davit node rm --force n1", owner);
  const data = { volumeExistsByName: new Map([["data", false]]), hasVolumesOfOtherCluster: false };
  await cluster.run(addNode({ ...node, id: asId("again") }, data));
  await expectRemedyEnds(serving, "volume_node_removed", owner);
});

test("the remedy for a volume that waits for a lost node after a restore ends the wait", async () => {
  const { cluster, serving, owner } = await start();
  cluster.setReady("n2", false);
  await cluster.restore(cluster.backUp());
  await expectRemedyEnds(serving, "volume_on_hold", owner);
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

test("the remedy for a volume whose newest data is gone for good names the copy that is left", async () => {
  const { cluster, serving, owner } = await start();
  const backup = cluster.backUp();
  await cluster.move("n2");
  await cluster.write("b");
  cluster.setReady("n2", false);
  await cluster.restore(backup);
  await pasteRemedy(serving, "volume_on_hold", owner);
  await expectRemedyEnds(serving, "volume_on_hold", { ...owner, steps: 3, choice: "volume use" });
  expect(await cluster.write("c")).toEqual(["a", "c"]);
});

test("the remedy for two copies that were both written chooses the one that was used last", async () => {
  const { cluster, serving, owner } = await start();
  await cluster.move("n2");
  await cluster.write("b");
  const pin = cluster.shop.pin ?? expect.fail("no pin");
  const conflict = { kind: "diverged", nodes: ["n1", "n2"], lineages: [] } as const;
  cluster.shop.world.state.volumePin.set(pin.id, pinFrom({ ...pin, conflict }));
  await expectRemedyEnds(serving, "volume_on_hold", { ...owner, steps: 3, choice: "volume use" });
  expect(await cluster.write("c")).toEqual(["a", "b", "c"]);
});

test("the remedy for a new volume that waits for an unknown host names that host, or ends the wait", async () => {
  const { cluster, serving, owner } = await start();
  const { state } = cluster.shop.world;
  const unreportedHosts = [{ name: "n9", host: "10.0.0.9", hasJoinedAfterBackup: true }] as const;
  setList(state, "unreportedHost", unreportedHosts);
  await deploy(serving.client, stackOf("blog", [serviceOf("blog", "db", { replicas: 1, volume: "blog_data" })]));
  expect((await problemOf(serving, "volume_on_hold")).remedy).toContain("davit node add root@10.0.0.9 --name n9");
  await expectRemedyEnds(serving, "volume_on_hold", { ...owner, steps: 3, choice: "confirm-dead" });
});

test.each([
  ["volume use", ["a", "b", "c"]],
  ["volume prune", ["a", "c"]],
])("the remedy for writes in an old copy exports it, and ends with %s", async (choice, writes) => {
  const { cluster, serving, owner } = await startWithLeftWrites();
  await pasteRemedy(serving, "volume_old_copy_has_writes", { ...owner, steps: 3, choice: "volume export" });
  await expectRemedyEnds(serving, "volume_old_copy_has_writes", { ...owner, steps: 3, choice });
  expect(await cluster.write("c")).toEqual(writes);
});

test("the remedy for a second copy whose only node has an old copy deletes that one", async () => {
  const { cluster, serving, owner } = await startWithLeftWrites();
  await cluster.write("c");
  await expectRemedyEnds(serving, "volume_copy_unplaced", owner);
  expect(cluster.disk("n1").writesOf("data")).toEqual(["a", "c"]);
});

test.each([
  ["volume use", ["kept", "b"]],
  ["volume rm", ["a", "b"]],
])("the remedy for a kept copy on another node ends with %s", async (choice, writes) => {
  const { cluster, serving, owner } = await start();
  keepCopy(cluster, "data");
  await expectRemedyEnds(serving, "volume_copy_kept", { ...owner, choice });
  expect(await cluster.write("b")).toEqual(writes);
});

test("the remedy for the kept copies of a database and its log brings both back", async () => {
  const { cluster, serving, owner } = await start();
  const { container } = serviceOf("shop", "db", { volume: "data" }).template;
  const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "log", target: "/log" }]);
  const template = { container: { ...container, mounts } };
  await deploy(serving.client, stackOf("shop", [serviceOf("shop", "db", { replicas: 1, template })]));
  cluster.disk("n1").put("log", ["a"]);
  await cluster.wait();
  const names = ["data", "log"];
  for (const name of names) keepCopy(cluster, name);
  const commands = commandsIn((await problemOf(serving, "volume_copy_kept")).remedy);
  for (const command of commands.filter((one) => !one.includes("volume rm"))) await paste(serving, command, owner);
  expect(names.map((name) => cluster.disk(cluster.view(name).nodes.join()).writesOf(name))).toEqual([
    ["kept"],
    ["kept"],
  ]);
  expect(await problemsOf(serving)).toEqual([]);
});

test("the remedy for a move whose target is lost cancels it", async () => {
  const { cluster, serving, owner } = await start();
  await paste(serving, "davit volume move data n2 --detach");
  cluster.setReady("n2", false);
  await cluster.wait(TURN_MS);
  await expectRemedyEnds(serving, "volume_move_failed", owner);
  expect(await cluster.write("b")).toEqual(["a", "b"]);
});

test("the remedy for data on a node that the constraints exclude moves it", async () => {
  const { cluster, serving, owner } = await start();
  const { placement } = serviceOf("shop", "db").template;
  const constraints = [{ attribute: "node.hostname", operator: "==", value: "n2" }] as const;
  const template = { placement: { ...placement, constraints } };
  await deploy(serving.client, stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "data", template })]));
  await cluster.wait();
  await expectRemedyEnds(serving, "service_degraded", owner);
  expect(await problemsOf(serving)).toEqual([]);
  expect(cluster.disk("n2").writesOf("data")).toEqual(["a"]);
});

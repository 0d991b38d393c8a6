// Tests that the decisions about nodes and copies count the backups of the whole cluster, as they do a volume's own.

import { expect, test } from "vitest";
import { volumeView } from "#api/views/volumes/volume-views.ts";
import { renderBackup } from "#cli/commands/volumes/backup.ts";
import { otherCopiesOf } from "#core/assignments/other-copies.ts";
import { asId } from "#core/base/ids.ts";
import { removalDangers } from "#core/commands/nodes/leaving-dangers.ts";
import { removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import type { Volume } from "#core/model/records.ts";
import { BackedUpCluster } from "#test/fakes/backed-up-cluster.ts";

/** The database starts on n1. */
function shop(): BackedUpCluster & { readonly db: Volume } {
  const cluster = new BackedUpCluster(["n1"]).compose("shop", { db: { volumes: ["db:/db"] } });
  for (const name of ["n2", "n3"]) cluster.node(name);
  const [volume = expect.fail("no volume")] = cluster.state.volume.values();
  return Object.assign(cluster, { db: volume });
}

test("a node learns that its data may be restored elsewhere before the first backup, and no run changes that", () => {
  const cluster = shop();
  const [task = expect.fail("no task")] = cluster.state.task.values();
  const hasBackup = (): true | undefined => otherCopiesOf(cluster.state, cluster.db, task).hasBackup;
  expect(hasBackup()).toBeUndefined();
  cluster.setBackup({ exclude: ["shop_db"] });
  expect(hasBackup()).toBeUndefined();
  cluster.setBackup({ include: ["shop_db"] });
  expect(hasBackup()).toBe(true);
  cluster.backUp().backUp().run(10_000);
  expect([hasBackup(), [...cluster.state.task.keys()]]).toEqual([true, [task.id]]);
});

test.each([
  ["deleted", true, ["none", true, "never; an earlier volume of this name 70 s ago"]],
  ["kept", false, ["backed_up", undefined, "70 s ago"]],
])("a stack that returns has a backup only if its volume was not deleted: %s", (_name, volumes, expected) => {
  const elsewhere = { repository: "n2:/srv/backups" };
  const cluster = shop().backUp(elsewhere);
  cluster.apply(removeStack({ name: "shop", volumes }));
  cluster.run(60_000);
  cluster.state.volumeDeletion.clear();
  cluster.compose("shop", { db: { volumes: ["db:/db"] } });
  const [volume = expect.fail("no volume")] = cluster.state.volume.values();
  const view = () => volumeView(cluster.state, volume);
  expect([view().protection?.state, view().lacksBackup, renderBackup(view(), cluster.nowMs)]).toEqual(expected);
  expect(view().protection?.last?.snapshot).toBe("cc000001");
  cluster.backUp(elsewhere);
  expect([view().protection?.state, view().lacksBackup]).toEqual(["backed_up", undefined]);
});

test("the removal of the node with the cluster's backups is a danger, until they go to another place", () => {
  const cluster = shop();
  const node = cluster.state.node.get(asId("n2")) ?? expect.fail("no node");
  const dangers = (): readonly string[] =>
    removalDangers(cluster.world(), cluster.nowMs, node, {}).map(({ message }) => message);
  cluster.setBackup({ repository: "n2:/srv/backups" });
  expect(dangers()).toEqual([]);
  cluster.backUp({ repository: "n2:/srv/backups" });
  expect(dangers()).toEqual(["the backups of all stacks would stay on the host of n2, outside the cluster"]);
  cluster.backUp({ repository: "n3:/srv/backups" });
  expect(dangers()).toEqual([]);
});

test.each([
  ["n2", "n3"],
  ["n3", "n2"],
])("a move avoids %s if that has the cluster's backups", (holder, target) => {
  const cluster = shop().backUp({ repository: `${holder}:/srv/backups` });
  cluster.apply(moveVolume({ ref: "shop_db", worldOf: cluster.worldOf }));
  expect([...cluster.state.volumeTransfer.values()].map(({ to }) => to)).toEqual([target]);
});

test("a promotion records a backup of the cluster that is newer than the second copy", () => {
  const cluster = shop();
  const { id } = cluster.db;
  cluster.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: asId("n2"), snapshotAtMs: cluster.nowMs });
  cluster.backUp().presence.set(asId("n1"), "lost");
  cluster.apply(promoteVolumeReplica("shop_db", cluster.worldOf));
  expect(cluster.state.volumePin.get(id)?.skippedBackup?.snapshot).toBe("cc000001");
});

test.each([
  [{ kind: "disk", nodeId: asId<"node">("n2") }, ["the backups of shop_db"]],
  [{ kind: "share" }, []],
] as const)("a volume's own backups in a /PATH hold up a node's removal only on its disk: %j", (storage, messages) => {
  const cluster = shop();
  const { state, db: volume } = cluster;
  const backup = { repository: "/srv/backups" };
  state.volume.set(volume.id, { ...volume, backup });
  const lastBackup = { atMs: 1, snapshot: "a1", bytes: 1, storage };
  state.volumeBackup.set(volume.id, { id: volume.id, usedSettings: { ...backup, password: "x" }, lastBackup });
  const node = state.node.get(asId("n2")) ?? expect.fail("no node");
  const dangers = removalDangers(cluster.world(), cluster.nowMs, node, {});
  expect(dangers.map(({ message }) => message)).toEqual(messages.map((text) => expect.stringContaining(text)));
});

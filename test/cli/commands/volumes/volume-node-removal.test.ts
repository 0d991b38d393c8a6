// Tests what `node drain` and `node rm` say about the data on a node, and when they refuse to delete it.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { nextLineage } from "#core/model/volumes/data-history.ts";
import { recoveryAdvice } from "#core/volumes/data-advice.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { setList } from "#test/set-list.ts";
import { Harness } from "../../harness.ts";
import { N1, N2, serveShop } from "../../served-shop.ts";

test("`node drain` and `node rm` list the volumes whose second copy is on the node", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: backend.model.nowMs });
  for (const command of ["drain", "rm"]) {
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("node", command, "n2");
    expect(cli.stderr).toContain("n2 has the second copy of shop_data");
  }
});

test("`node drain` and `node rm` name the backups and the unused volumes on the node", async () => {
  const { backend, client, id } = await serveShop();
  const lastBackup = { atMs: backend.model.nowMs, snapshot: "a1", bytes: 5 };
  backend.model.state.volumeBackup.set(id, { id, repository: "n1:/srv/backups", lastBackup });
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(20_000);
  for (const command of ["drain", "rm"]) {
    const cli = new Harness({ client, answers: ["n"] });
    await cli.run("node", command, "n1");
    expect(cli.stderr).toContain("n1 has the backups of shop_data");
    expect(cli.stderr).toContain("n1 has the only data of shop_data, which no service uses");
  }
});

test("`node drain` says that the node has the backups of the whole cluster", async () => {
  const model = new BackedUpCluster().compose("shop", { db: on("n1", "/srv/db:/db") });
  const { client } = await serve({ model: model.backUp({ repository: "n2:/srv/backups" }) });
  const cli = new Harness({ client });
  expect(await cli.run("node", "drain", "n2"), cli.stderr).toBe(0);
  expect(cli.stdout).toContain("n2 has no tasks left, but it still has the backups of all stacks");
});

test("`volume adopt` says that backups pause only if the volume has its own", async () => {
  const model = new BackedUpCluster().compose("shop", { db: { volumes: ["db:/db"] } }).backUp();
  const { client } = await serve({ model });
  const {
    nodes: [node = ""],
  } = await client("GET /v1/volumes/{ref}", { ref: "shop_db" });
  const other = node === "n1" ? "n2" : "n1";
  model.presence.set(asId(node), "lost");
  const cli = new Harness({ client });
  expect(await cli.run("volume", "adopt", "shop_db", "--node", other, "--yes"), cli.stderr).toBe(0);
  expect(cli.stderr).not.toContain("pause");
});

test("`node rm` mentions that the node has the second copy of an unused volume", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: backend.model.nowMs });
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(20_000);
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("node", "rm", "n1");
  expect(cli.stderr).toContain("davit volume promote shop_data uses the second copy on n2");
  expect(cli.stderr).not.toContain("has the only data");
});

test("`node rm --volumes` lists the unused volume data that it would delete, and refuses to delete what may be a volume's last copy", async () => {
  const { backend, client } = await serveShop();
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  const cli = new Harness({ client, answers: ["n", "n"] });
  for (const node of ["n1", "n2"]) await cli.run("node", "rm", node, "--volumes");
  expect(cli.stderr).toContain("the data of volume shop_data on n1 is deleted");
  expect(cli.stderr).toContain("the old data of shop_data on n2 is deleted");
  backend.model.lose(N1);
  backend.notifyChange();
  expect(await cli.run("node", "rm", "n2", "--volumes", "--yes")).not.toBe(0);
  expect(cli.stderr).toContain("it has a copy of shop_data: its current data is on n1, which does not answer");
  expect(backend.model.state.node.size).toBe(2);
});

test("`node rm --volumes` is refused while a restored coordinator does not know which node has a volume's newest data", async () => {
  const { backend, client, id } = await serveShop();
  const { volumePin, node } = backend.model.state;
  volumePin.set(id, pinFrom({ id, nodeIds: [N1] }));
  setList(backend.model.state, "restoreWait", [{ nodeNames: ["n1"], deadNodeIds: [] }]);
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n2", "--volumes", "--yes")).not.toBe(0);
  expect([node.size, cli.stderr]).toEqual([2, expect.stringContaining("it may have a copy of shop_data")]);
});

test("without a terminal, `node rm --volumes` needs --yes for current data and old copies, except those that a move has left", async () => {
  const { backend, client, id } = await serveShop();
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n1", "--volumes")).not.toBe(0);
  expect([backend.model.state.node.size, cli.stderr]).toEqual([
    2,
    expect.stringContaining("the only data of shop_data"),
  ]);
  expect(await cli.run("node", "rm", "n2", "--volumes")).not.toBe(0);
  const [lineage, movedFrom] = [nextLineage("move"), { generation: "move", nodeIds: [N2] }];
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], staleNodeIds: [N2], lineage, movedFrom }));
  expect(await cli.run("node", "rm", "n2", "--volumes"), cli.stderr).toBe(0);
  expect(await cli.run("node", "rm", "n1", "--volumes", "--yes"), cli.stderr).toBe(0);
});

test("without a terminal, `node rm --volumes` needs --yes for current data even if it has a second copy and a backup", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  state.volumeBackup.set(id, { id, repository: "n2:/b", lastBackup: { atMs: nowMs, snapshot: "a1", bytes: 1 } });
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n1", "--volumes")).not.toBe(0);
  expect(cli.stderr).toContain("the only data of shop_data");
});

test("without a terminal, `node rm --volumes` needs --yes for the old copy of a volume that has started empty", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], staleNodeIds: [N2], wasResetToEmpty: true }));
  const cli = new Harness({ client });
  expect(await cli.run("node", "rm", "n2", "--volumes")).not.toBe(0);
  expect(cli.stderr).toContain("the only data of shop_data");
});

test("`node drain` names the services that wait for the folders of the host", async () => {
  const { backend, client } = await serveShop();
  const service = serviceOf("blog", "db", { replicas: 2 });
  const bind = (source: string, readOnly: boolean) =>
    ({ kind: "bind", source, target: source, readOnly, createSource: true }) as const;
  const mounts = [bind("/srv/blog", false), bind("/srv/fonts", true), bind("/var/run/docker.sock", false)];
  const template = { ...service.template, container: { ...service.template.container, mounts } };
  await deploy(client, stackOf("blog", [{ ...service, template }]));
  backend.run(10_000);
  const cli = new Harness({ client });
  await cli.run("node", "drain", "n2", "--detach");
  expect(cli.stderr).toContain(
    "wait for n2, because their data is in its folders, which davit never moves or deletes: blog_db\n",
  );
});

test("`node drain` says that the node still stores volume backups, and `status` reports those backups after the node is removed", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  const backup = { repository: "n2:/srv/backups" };
  state.volume.set(id, { ...(state.volume.get(id) ?? expect.fail("no volume")), backup });
  const lastBackup = { atMs: nowMs, snapshot: "1a2b", bytes: 1 };
  state.volumeBackup.set(id, { id, usedSettings: { ...backup, password: "x" }, lastBackup });
  const cli = new Harness({ client });
  expect(await cli.run("node", "drain", "n2"), cli.stderr).toBe(0);
  expect(cli.stdout).toContain("n2 has no tasks left, but it still has the backups of shop_data");
  state.node.delete(N2);
  backend.notifyChange();
  await cli.run("status");
  expect(cli.stdout).toContain("the existing backups are only in /srv/backups on the host that was n2");
});

test("`node rm` names the old copies that stay on the node's host", async () => {
  const { client } = await serveShop();
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("node", "rm", "n2");
  expect(cli.stderr).toContain("the host of n2 keeps old data of shop_data");
});

test("`node rm` warns that volumes go on waiting for a node that has not answered since a restore", async () => {
  const { backend, client } = await serveShop();
  backend.model.lose(N2);
  setList(backend.model.state, "restoreWait", [{ nodeNames: ["n2"], deadNodeIds: [] }]);
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("node", "rm", "n2", "--force");
  expect(cli.stderr).toMatch(/n2 may have the newest data of shop_data.*confirm-dead n2/);
});

test("`node rm` promises no new second copy of a volume whose current data is on a node that is down", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: backend.model.nowMs });
  backend.model.lose(N1);
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("node", "rm", "n2");
  expect(cli.stderr).toContain("may be all that is left of shop_data");
  expect(cli.stderr).not.toContain("makes a new one");
});

test("in a script, `node rm` also names the services that will stop", async () => {
  const cli = new Harness({ client: (await serveShop()).client });
  await cli.run("node", "rm", "n1");
  expect(cli.stderr).toContain("shop_store would stop");
});

test("the advice to use an old copy on a removed node says to add its host first", async () => {
  const { backend, client } = await serveShop();
  const advice = async () => recoveryAdvice(await client("GET /v1/volumes/{ref}", { ref: "shop_data" }), () => 0);
  expect(await advice()).not.toContain("add its host");
  backend.model.state.node.delete(N2);
  expect(await advice()).toContain("first add its host again");
});

test("`node rm` names a volume that has separate data on each node", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [N1, N2] }));
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("node", "rm", "n2");
  expect(cli.stderr).toContain("keeps its own data of shop_data");
});

test("a node's volumes are measured although one is the old copy of data on a removed node", async () => {
  const { backend, client, id } = await serveShop();
  const [lineage, movedFrom] = [nextLineage("move"), { generation: "move", nodeIds: [N2] }];
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [N1], staleNodeIds: [N2], lineage, movedFrom }));
  backend.model.state.node.delete(N1);
  const sizes = (await client("GET /v1/volume-sizes")).filter(({ node }) => node === "n2");
  expect(sizes.map(({ isUnreachable }) => isUnreachable)).toEqual([undefined]);
});

// Tests which old data `davit volume prune` deletes by itself, and which data the user must name.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { keepData } from "#core/commands/volumes/delayed-deletions.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { recordDataDeleted } from "#core/commands/volumes/volume-deletions.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { deploy, deployAnyway, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";

/** The volume was created on n1 and has moved to n2. */
async function serveMovedVolume() {
  const { backend, client } = await serve();
  const { model } = backend;
  for (const name of ["n1", "n2", "n3"]) model.node(name);
  for (const [id, status] of model.state.nodeStatus)
    model.state.nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const { id } = await client("GET /v1/volumes/{ref}", { ref: "shop_data" });
  const cli = new Harness({ client });
  const complete = async (keptAs?: string): Promise<void> => {
    // A transfer completes only after the volume's tasks have stopped.
    model.state.task.clear();
    for (const transfer of model.state.volumeTransfer.keys())
      await backend.mutate(completeTransfer(asId(transfer), new Map(keptAs === undefined ? [] : [[id, keptAs]])));
    backend.run(60_000);
  };
  const move = async (node: string): Promise<void> => {
    await client("POST /v1/volumes/{ref}/move", { ref: id, body: { node } });
    await complete();
  };
  const importData = async (keptAs: string): Promise<void> => {
    await backend.mutate(importVolume({ ref: id, worldOf: () => backend.world() }));
    await complete(keptAs);
  };
  /** Returns the data that is being deleted, such as "shop_data on n1". */
  const prune = async (...args: string[]): Promise<readonly string[]> => {
    expect(await cli.run("volume", "prune", "--yes", "--detach", ...args), cli.stderr).toBe(0);
    const deletions = await client("GET /v1/volume-deletions");
    return deletions.flatMap(({ volume, nodes }) => nodes.map(({ node }) => `${volume} on ${node}`));
  };
  await move("n2");
  return { backend, client, cli, id: asId<"volume">(id), move, importData, prune };
}

test("`volume prune` without a name deletes the old copies that moves have left", async () => {
  const { cli, move, prune } = await serveMovedVolume();
  await move("n3");
  expect(await prune()).toEqual(["shop_data on n1", "shop_data on n2"]);
  expect(cli.stdout).not.toContain("warning");
});

test("`volume prune --node` deletes the old copy on that node only, and keeps replaced data", async () => {
  const { cli, move, importData, prune } = await serveMovedVolume();
  await move("n3");
  await importData("shop_data.replaced-1");
  for (const [args, error] of [
    [["--node", "n3"], "no volume has old data on 'n3'"],
    [["--node", "n1", "--all"], "cannot be used with --node"],
  ] as const) {
    expect(await cli.run("volume", "prune", "shop_data", "--yes", ...args)).not.toBe(0);
    expect(cli.stderr).toContain(error);
  }
  expect(await prune("--node", "n1")).toEqual([]);
  expect(await prune("shop_data", "--node", "n1")).toEqual(["shop_data on n1"]);
});

test("`volume prune` without a name keeps an old copy that was written after the move", async () => {
  const { backend, cli, prune } = await serveMovedVolume();
  backend.changedOldCopies = ["shop_data"];
  expect(await prune()).toEqual([]);
  expect(cli.stderr).toContain("the old data on n1 may have writes that the current data lacks");
});

test("after a promotion, `volume prune` deletes the data of the returned node only if the volume is named", async () => {
  const { backend, client, cli, id, prune } = await serveMovedVolume();
  const { model } = backend;
  model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: asId("n1"), snapshotAtMs: model.nowMs });
  model.lose(asId("n2"));
  await client("POST /v1/volumes/{ref}/promote", { ref: id });
  model.reconnect(asId("n2"));
  backend.run(60_000);
  expect(await prune()).toEqual([]);
  expect(cli.stderr).toContain("the old data on n2 may have writes that the current data lacks");
  expect(await prune("shop_data")).toEqual(["shop_data on n2"]);
  expect(cli.stdout).toContain("warning: it may have writes that exist nowhere else");
});

test("after an import, `volume prune` deletes the replaced data and the copy of an earlier move only if they are named", async () => {
  const { importData, prune } = await serveMovedVolume();
  for (const name of ["shop_data.replaced-1", "shop_data.replaced-2"]) await importData(name);
  expect([await prune(), await prune("--all")]).toEqual([[], []]);
  expect(await prune("shop_data.replaced-1")).toEqual(["shop_data.replaced-1 on n2"]);
  expect(await prune("shop_data")).toEqual([
    "shop_data on n1",
    "shop_data.replaced-1 on n2",
    "shop_data.replaced-2 on n2",
  ]);
});

test("no command deletes an old copy if the node with the current data has failed but still counts as ready", async () => {
  const { backend, cli, prune } = await serveMovedVolume();
  backend.sizeOf = (node) => (node === "n2" ? expect.fail("connection closed") : 4_096);
  expect(await prune("shop_data", "--force")).toEqual([]);
  expect(cli.stderr).toContain("its current data is on n2, which does not answer");
  expect(await cli.run("node", "rm", "n1", "--volumes", "--yes")).not.toBe(0);
});

test("the API refuses to delete old copies if the volume's node no longer has the current data", async () => {
  const { backend, client, id } = await serveMovedVolume();
  backend.goneVolumes = ["shop_data"];
  await expect(client("DELETE /v1/volumes/{ref}/old-copies", { ref: id })).rejects.toThrow("is gone from n2");
});

test("`volume prune` needs --force if a size is unknown, or if the current data is only an empty folder", async () => {
  const { backend, cli, prune } = await serveMovedVolume();
  backend.volumeSizes = async () => new Map();
  expect(await prune("shop_data")).toEqual([]);
  expect(cli.stderr).toContain("davit cannot measure and compare the data on n2, n1");
  backend.volumeSizes = async (node) => new Map([["shop_data", node === "n2" ? 4_096 : 8_192]]);
  expect(await prune("shop_data")).toEqual([]);
  expect(await prune("shop_data", "--force")).toEqual(["shop_data on n1"]);
});

test("`volume prune --all` keeps a volume that davit has found on a host, until the user forces the deletion", async () => {
  const { backend, client, cli, id, prune } = await serveMovedVolume();
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  const { volume } = backend.model.state;
  volume.set(id, { ...(volume.get(id) ?? expect.fail("no volume")), isUnclaimed: true });
  expect(await prune("--all")).not.toContain("shop_data on n2");
  expect(cli.stderr).toContain("keeping shop_data: davit has found it on a host, or the coordinator was restored");
  expect(await prune("--all", "--force")).toContain("shop_data on n2");
});

test("`volume prune --all` keeps a volume that a service has left in a rollback, unless it is named", async () => {
  const { backend, client, cli, prune } = await serveMovedVolume();
  await deployAnyway(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_renamed" })]));
  backend.run(60_000);
  expect((await prune("--all")).join()).not.toContain("shop_data on n2");
  expect(await cli.run("service", "rollback", "shop_store", "--detach"), cli.stderr).toBe(0);
  backend.run(60_000);
  const volumeNames = async (): Promise<readonly string[]> => (await client("GET /v1/volumes")).map(({ name }) => name);
  await prune("--all");
  expect(await volumeNames()).toEqual(["shop_data", "shop_renamed"]);
  expect(cli.stderr).toContain("keeping shop_renamed: shop_store used it until a deployment or a rollback");
  await prune("--all", "shop_renamed");
  expect(await volumeNames()).toEqual(["shop_data"]);
});

test("`rollout abort` warns if the service returns to another volume", async () => {
  const { backend, client, cli } = await serveMovedVolume();
  await deployAnyway(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_renamed" })]));
  backend.run(100);
  expect(await cli.run("rollout", "abort", "shop_store", "--detach"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain("What it has written since stays in shop_renamed");
});

test("`volume prune` fails if its deletion is cancelled, and succeeds when it is repeated", async () => {
  const { backend, cli } = await serveMovedVolume();
  const pruneUntil = async (end: ReturnType<typeof recordDataDeleted>): Promise<unknown> => {
    const exitCode = cli.run("volume", "prune", "--yes");
    await expect.poll(() => backend.model.state.volumeDeletion.size, { interval: 1, timeout: 10_000 }).toBe(1);
    await backend.mutate(end);
    return await exitCode;
  };
  expect(await pruneUntil(keepData("shop_data", asId("n1"), "container look uses it"))).not.toBe(0);
  expect(cli.stderr).toContain("shop_data on n1 is not deleted, because container look uses it");
  expect(await pruneUntil(recordDataDeleted("shop_data", asId("n1"), true))).toBe(0);
});

test("`volume prune` deletes the old copy of a move even if it keeps another old copy of that volume", async () => {
  const { backend, client, cli, id, move, prune } = await serveMovedVolume();
  await client("POST /v1/volumes/{ref}/use", { ref: id, body: { node: "n1" } });
  backend.run(60_000);
  await move("n3");
  expect(await prune()).toEqual(["shop_data on n1"]);
  expect(cli.stderr).toContain("the old data on n2 may have writes");
});

test("`node rm --volumes` names the data that `volume rm --keep-data` has left, and needs a confirmation", async () => {
  const { backend, client, cli } = await serveMovedVolume();
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  expect(await cli.run("volume", "rm", "shop_data", "--keep-data"), cli.stderr).toBe(0);
  expect(await cli.run("node", "rm", "n2", "--volumes")).not.toBe(0);
  expect(cli.stderr).toContain("n2 may have the only data of shop_data");
  const terminal = new Harness({ client, answers: ["n"] });
  await terminal.run("node", "rm", "n2", "--volumes");
  expect(terminal.stderr).toContain("the old data of removed volume shop_data");
});

test("`volume prune --force` finds replaced data by the name of its removed volume", async () => {
  const { backend, cli, importData, prune } = await serveMovedVolume();
  await importData("shop_data.replaced-1");
  expect(await cli.run("stack", "rm", "shop", "--yes", "--detach"), cli.stderr).toBe(0);
  backend.run(60_000);
  expect(await cli.run("volume", "rm", "shop_data", "--detach"), cli.stderr).toBe(0);
  expect(await prune("shop_data", "--force")).toContain("shop_data.replaced-1 on n2");
});

test("`volume prune --all` keeps an unused volume of a stack whose lost changes were dismissed", async () => {
  const { backend, client, prune } = await serveMovedVolume();
  for (const name of ["blog", "wiki"])
    await deploy(client, { ...stackOf(name, [serviceOf(name, "web")]), volumes: [volumeOf(name, `${name}_next`)] });
  const cluster = clusterOf(backend.model.state);
  const missing = [
    { kind: "service", name: "blog_db", stack: "blog", description: "", heldVolumes: ["blog_data"] },
  ] as const;
  const restore = { missing, uncheckedServices: [], uncheckedNodes: [] };
  backend.model.state.cluster.set(cluster.id, { ...cluster, restore });
  expect((await client("DELETE /v1/restore-warnings")).unresolved.join()).toContain("can now start on blog_data");
  await prune("--all");
  expect((await client("GET /v1/volumes")).map(({ name }) => name)).toEqual(["blog_next", "shop_data"]);
});

// Tests which old data `volume prune` keeps, and how waiting deletions are listed.

import { expect, test, vi } from "vitest";
import { asId } from "#core/base/ids.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { copyRisks } from "#core/volumes/data-risk.ts";
import { selectForPrune } from "#core/volumes/prune-selection.ts";
import { deploy } from "#test/api/serving.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { setList } from "#test/set-list.ts";
import { Harness } from "../../harness.ts";
import { N1, N2, serveShop, SHOP } from "../../served-shop.ts";

test("`volume ls` lists partial data that waits for its deletion on a node that is down", async () => {
  const { backend, client } = await serveShop();
  const { state } = backend.model;
  const stagingLeftovers = [{ nodeId: N2, name: "davit-incoming-v1", sinceMs: 0 }];
  setList(state, "stagingLeftover", stagingLeftovers);
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stderr).not.toContain("partial data");
  backend.model.lose(N2);
  await cli.run("volume", "ls");
  expect(cli.stderr).toContain("partial data (Docker volume davit-incoming-v1) may still be on n2: the node is down");
});

test("when a volume has no current data, `volume prune` deletes the volume's outdated copies only with --force", async () => {
  const { backend, client, id } = await serveShop();
  backend.model.state.volumePin.set(
    id,
    pinFrom({
      id,
      nodeIds: [],
      staleNodeIds: [N1, asId("removed")],
      hasReplacedData: true,
    }),
  );
  const cli = new Harness({ client, answers: ["n"] });
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("it has no current data, so the old data may be all that is left");
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
  await cli.run("volume", "prune", "--force");
  expect(cli.stdout.match(/the node is down/g)).toHaveLength(1);
});

test("`volume prune` warns if a volume's outdated copy is much larger than the current data, and keeps the copy if the current data is gone", async () => {
  const { backend, client } = await serveShop();
  const cli = new Harness({ client, answers: ["n"] });
  backend.sizeOf = (node) => (node === "n1" ? 4_096 : 90_000);
  await cli.run("volume", "prune", "--force");
  expect(cli.stdout).toContain("warning: the current data of shop_data has only 4.0 KiB");
  backend.volumeSizes = async () => new Map();
  backend.goneVolumes = ["shop_data"];
  await cli.run("volume", "prune", "--yes", "--force", "--detach");
  expect(cli.stderr).toContain("its current data is gone from n1");
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
});

test("if the only other node has an outdated copy, `volume forget` starts the service there with an empty volume, and `volume prune` keeps the outdated data", async () => {
  const { backend, client, id } = await serveShop();
  const { state } = backend.model;
  backend.model.lose(N1);
  const cli = new Harness({ client });
  const forgotten = cli.run("volume", "forget", "shop_data");
  await vi.waitFor(() => expect(cli.stderr).toContain("takes the place of the copy on n2"), { timeout: 20_000 });
  const [transfer = ""] = state.volumeTransfer.keys();
  await backend.mutate(completeTransfer(asId(transfer), new Map([[id, "shop_data.replaced-1"]])));
  backend.run(20_000);
  expect(await forgotten, cli.stderr).toBe(0);
  expect([...state.task.values()].filter(({ desired }) => desired === "running")).toMatchObject([{ nodeId: N2 }]);
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("it may have started empty after davit volume forget");
  expect(state.volumeDeletion.size).toBe(0);
  await cli.run("volume", "prune", "--yes", "--detach", "--force");
  expect([state.volumeDeletion.size, listsOf(state.volumePin.get(id))?.wasResetToEmpty]).toEqual([2, undefined]);
});

test("`volume prune` deletes nothing if the volume's current data became outdated while the command waited for confirmation", async () => {
  const { backend, client, id } = await serveShop();
  const cli = new Harness({ client, answers: ["y"] });
  const { state } = backend.model;
  vi.spyOn(cli.asked, "push").mockImplementation(() => {
    state.task.clear();
    return state.volumePin.set(id, pinFrom({ id, nodeIds: [N2], createdOnNodeIds: [N2], staleNodeIds: [N1] })).size;
  });
  expect(await cli.run("volume", "prune", "shop_data", "--detach")).not.toBe(0);
  expect(cli.stderr).toContain("the volumes have changed since they were listed");
  expect(state.volumeDeletion.size).toBe(0);
});

test("`volume ls` says that a failed deletion of volume data will be retried", async () => {
  const { backend, client } = await serveShop();
  const targets = [{ nodeId: N2, isKnownToHaveData: true, failure: "container db uses it" } as const];
  backend.model.state.volumeDeletion.set("shop_data", { id: "shop_data", targets, requestedAtMs: backend.model.nowMs });
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stderr).toContain("is still on n2: container db uses it; davit tries again by itself");
});

test("when a volume has started empty and its second copy is then promoted, `volume prune` still keeps the volume's outdated data", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.volumePin.set(
    id,
    pinFrom({ id, nodeIds: [N1], createdOnNodeIds: [N1], staleNodeIds: [N2], wasResetToEmpty: true }),
  );
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: nowMs });
  backend.model.lose(N1);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data"), cli.stderr).toBe(0);
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("it may have started empty");
});

test("`volume prune` keeps old data that is more than twice as large as the current data, unless it gets --force", async () => {
  const { backend, client } = await serveShop();
  backend.volumeSizes = async (node, names) => new Map(names.map((name) => [name, node === N1 ? 4_096 : 40_000_000]));
  const cli = new Harness({ client });
  await cli.run("volume", "prune", "--yes", "--detach");
  expect(cli.stderr).toContain("keeping the old data of shop_data: the current data of shop_data has only 4");
  expect(backend.model.state.volumeDeletion.size).toBe(0);
  await cli.run("volume", "prune", "--yes", "--detach", "--force");
  expect(backend.model.state.volumeDeletion.size).toBe(1);
});

test("`volume prune` keeps the old copies of all volumes of a service if one of them may be all that is left", async () => {
  const { client } = await serveShop();
  const [[data = expect.fail("no volume")], nodes] = await Promise.all([
    client("GET /v1/volumes"),
    client("GET /v1/nodes"),
  ]);
  const logs = { ...data, name: "shop_logs", isMissing: true as const };
  const other = { ...data, name: "blog_data", services: ["blog_db"] };
  const volumes = [data, logs, other];
  const selection = selectForPrune(
    { volumes, risks: copyRisks({ volumes, sizes: [], nodes, ageMsOf: () => 0 }) },
    { all: false, force: true, names: [] },
  );
  expect(selection.withStaleData).toEqual([other]);
  expect(selection.notes.join()).toContain("shop_data: shop_store needs it to use the old data of shop_logs");
});

test("`volume prune --all` keeps a volume that its stack has declared as external", async () => {
  const { backend, client } = await serveShop();
  await deploy(client, { ...SHOP, volumes: SHOP.volumes.map((volume) => ({ ...volume, external: true })) });
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(20_000);
  const cli = new Harness({ client });
  await cli.run("volume", "prune", "--all", "--force", "--yes", "--detach");
  expect(cli.stderr).toContain("keeping shop_data: its stack has declared it as external");
  expect(await client("GET /v1/volumes")).toMatchObject([{ nodes: ["n1"] }]);
});

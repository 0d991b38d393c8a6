// Tests the commands that list and inspect volumes, and that delete them or their outdated data.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { allLists, listsOf, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { join, serveMove, serveShop } from "./one-node-shop.ts";

test("`volume inspect` shows a volume's nodes and the services that mount it, and fails for an unknown volume", async () => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "inspect", "shop_data")).toBe(0);
  expect(JSON.parse(cli.stdout)).toMatchObject({
    name: "shop_data",
    nodes: ["n1"],
    services: ["shop_store"],
    index: 1,
  });
  expect(await cli.run("volume", "inspect", "shop_date")).not.toBe(0);
  expect(cli.stderr).toContain("shop_date");
});

test("`volume ls` shows a volume's size on each node, and `volume prune` deletes outdated copies of its data after confirmation", async () => {
  const { backend, client } = await serve();
  const [home, other] = [join(backend, "n1"), join(backend, "n2")];
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const [volume] = backend.model.state.volume.values();
  const id = volume?.id ?? asId<"volume">("");
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [home], staleNodeIds: [other] }));
  backend.sizeOf = (node) => {
    if (node === "n2") throw new Error("n2 does not answer");
    return 3 * 1_024 * 1_024;
  };
  const cli = new Harness({ client, answers: ["n", "y"] });
  expect(await cli.run("volume", "ls")).toBe(0);
  expect(cli.stdout).toMatch(/shop_data +local +n1, n2 \(old data\) +3.0 MiB, \? +shop_store\n/);
  expect(await cli.run("volume", "prune", "shop_data", "--force")).toBe(4);
  expect(cli.stderr).toContain("nothing was changed");
  expect(await cli.run("volume", "prune", "shop_data", "--force", "--detach")).toBe(0);
  expect(cli.stdout).toContain("old data of shop_data on n2: ?\n");
  expect(backend.model.state.volumeDeletion.get("shop_data")?.targets).toEqual([
    { nodeId: other, isKnownToHaveData: true },
  ]);
  expect(await cli.run("volume", "ls")).toBe(0);
  expect(cli.stderr).toContain("old data of volume shop_data is still on n2: it is being deleted\n");
  expect(await cli.run("volume", "prune")).toBe(0);
  expect(cli.stdout).toContain("there is nothing to delete");
});

test("`volume rm` rejects a volume in use, and removes it with its data once its stack is gone", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "rm", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("shop_store mounts it");
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  expect(await cli.run("volume", "prune", "--all")).not.toBe(0);
  expect(cli.stdout).toContain("volume shop_data: 4.0 KiB on n1\n");
  expect(cli.stderr).toContain("run the command again with --yes");
  expect(await cli.run("volume", "rm", "shop_data", "--detach")).toBe(0);
  expect(cli.stdout).toContain("removed volume shop_data\n");
  expect([...backend.model.state.volumeDeletion.keys()]).toEqual(["shop_data"]);
});

test("while a volume's node is down, `volume prune` keeps the volume's outdated copies and the data that an import replaced", async () => {
  const { backend, client } = await serveShop();
  const other = join(backend, "n2");
  const { volume, volumePin, volumeDeletion } = backend.model.state;
  const [data = expect.fail("no volume")] = volume.values();
  const [home = other] = listsOf(volumePin.get(data.id))?.nodeIds ?? [];
  volumePin.set(data.id, pinFrom({ id: data.id, nodeIds: [home], staleNodeIds: [other] }));
  const id = asId<"volume">("replaced");
  volume.set(id, { ...data, id, name: "shop_data.replaced-1", originalName: "shop_data" });
  backend.model.lose(home);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "prune", "--yes", "--detach")).toBe(0);
  expect(cli.stderr).toContain("keeping the old data of shop_data: its current data is on n1, which does not answer");
  expect([volumeDeletion.size, volume.size]).toEqual([0, 2]);
});

test("`davit status` reports a failing deletion of volume data, but not a deletion that is only waiting for its node", async () => {
  const { backend, client } = await serveShop();
  const nodeId = join(backend, "n2");
  const kindsWith = async (fields: { readonly failure?: string }): Promise<readonly string[]> => {
    const copies = [{ nodeId, isKnownToHaveData: true as const, ...fields }];
    backend.model.state.volumeDeletion.set("old", { id: "old", requestedAtMs: 0, targets: copies });
    const { problems } = await client("GET /v1/status");
    return problems.filter(({ subject }) => subject.kind === "volume").map(({ kind, reason }) => `${kind} ${reason}`);
  };
  expect(await kindsWith({ failure: "container x has it" })).toEqual(["volume_deletion_failed container x has it"]);
  backend.model.lose(nodeId);
  expect(await kindsWith({})).toEqual([]);
});

test("a volume's outdated copies cannot be deleted while the volume is being moved", async () => {
  const { backend, client } = await serveMove();
  const { volumePin, volumeDeletion } = backend.model.state;
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [asId("n2")] }));
  const cli = new Harness({ client });
  expect(await cli.run("volume", "prune", "--yes", "--detach")).toBe(0);
  await expect(client("DELETE /v1/volumes/{ref}/old-copies", { ref: "shop_data" })).rejects.toThrow("a transfer");
  expect(volumeDeletion.size).toBe(0);
});

test("the removal of a preview without --volumes says when its volumes expire, and so does `volume ls`", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  const body = stackOf("pr", [serviceOf("pr", "store", { replicas: 1, volume: "pr_data" })]);
  await client("PUT /v1/stacks/{name}", { name: "pr", body, expiresIn: "3600" });
  const cli = new Harness({ client });
  await cli.run("stack", "rm", "pr", "--detach");
  expect(cli.stderr).toContain("davit deletes these volumes when the preview expires, in 60 min: pr_data");
  expect(cli.stderr).not.toContain("these volumes stay");
  await cli.run("volume", "ls");
  expect(cli.stderr).toContain("pr_data belongs to a preview, so davit deletes it at ");
});

test("the old copy on a removed node is not confused with the data of a new node of the same name", async () => {
  const { backend, client } = await serveShop();
  const { volumePin, node, removedNode } = backend.model.state;
  const former = { ...(node.get("n1") ?? expect.fail("no node")), id: asId<"node">("old"), removedAtMs: 0 };
  removedNode.set(former.id, former);
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, staleNodeIds: [former.id] }));
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stdout).toMatch(/n1, former n1 \(old data\) +[^,]+, \? /);
});

test("a volume's outdated data cannot be deleted while a running task uses it", async () => {
  const { backend, client } = await serveShop();
  const { volumePin } = backend.model.state;
  const nodeIds = [join(backend, "n2")];
  for (const { id } of allLists(volumePin)) volumePin.set(id, pinFrom({ id, nodeIds, staleNodeIds: [asId("n1")] }));
  await expect(client("DELETE /v1/volumes/{ref}/old-copies", { ref: "shop_data" })).rejects.toThrow(
    "shop_store.1 uses it",
  );
});

test("`volume rm` asks in a terminal before it deletes data, and a script goes on", async () => {
  const { backend, client } = await serveShop();
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  const terminal = new Harness({ client, answers: ["n"] });
  expect(await terminal.run("volume", "rm", "shop_data")).toBe(4);
  expect([terminal.asked, backend.model.state.volume.size]).toEqual([["Delete the data of shop_data? [y/N] "], 1]);
  expect(await new Harness({ client }).run("volume", "rm", "shop_data", "--detach")).toBe(0);
  expect(backend.model.state.volume.size).toBe(0);
});

// Tests how the CLI shows a volume's second copy, and leads the user from there to `volume promote`.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { join, serveShop } from "./one-node-shop.ts";

test("`volume ls` shows a volume replica's age, and after the primary node is lost, `volume promote` switches to the replica on confirmation", async () => {
  const { backend, client } = await serve();
  const [home, other] = [join(backend, "n1"), join(backend, "n2")];
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(10_000);
  const { volume, volumePin, volumeReplica } = backend.model.state;
  const [id = asId<"volume">("")] = [...volume.values()].map((one) => one.id);
  const [from = home] = listsOf(volumePin.get(id))?.nodeIds ?? [];
  const to = from === home ? other : home;
  const cli = new Harness({ client, answers: ["n", "y"], nowMs: backend.model.nowMs });
  expect(await cli.run("volume", "promote", "shop_data")).not.toBe(0);
  expect(cli.stderr).toContain("there is no complete copy");
  volumeReplica.set(id, {
    id,
    volumeIds: [id],
    nodeId: to,
    snapshotAtMs: backend.model.nowMs - 180_000,
    lastError: "disk full",
  });
  // A global service that mounts the volume is also placed on the node of the copy.
  for (const nodeIds of [[from, to], [from]]) {
    volumePin.set(id, pinFrom({ id, nodeIds, createdOnNodeIds: [from], staleNodeIds: [to] }));
    expect(await cli.run("volume", "ls")).toBe(0);
    expect(cli.stdout).toContain(`  ${from}, ${to} (second copy, 3 min old)`);
  }
  expect(cli.stderr).toContain(`the copy of shop_data on ${to} is not being updated: disk full`);
  expect(await cli.run("volume", "prune")).toBe(0);
  expect(cli.stdout).toContain("there is nothing to delete");
  backend.model.lose(from);
  expect(await cli.run("volume", "promote", "shop_data")).toBe(4);
  expect(cli.stderr).toContain(
    `the copy of shop_data on ${to} is 3 min old: what was written later is only on ${from}`,
  );
  expect(listsOf(volumePin.get(id))?.nodeIds).toEqual([from]);
  expect(await cli.run("volume", "promote", "shop_data")).toBe(0);
  expect(listsOf(volumePin.get(id))).toMatchObject({ nodeIds: [to], staleNodeIds: [from] });
  expect(cli.stdout).toContain(`shop_data is used on ${to} from now on`);
});

test("after the node with a volume's data is removed, `status` and `volume promote` guide the user to the volume's second copy", async () => {
  const { backend, client } = await serveShop();
  const to = join(backend, "n2");
  const { volume, volumePin, volumeReplica } = backend.model.state;
  const [id = asId<"volume">("")] = [...volume.values()].map((one) => one.id);
  const nodeIds = listsOf(volumePin.get(id))?.nodeIds ?? [];
  volumeReplica.set(id, { id, volumeIds: [id], nodeId: to, snapshotAtMs: backend.model.nowMs });
  volumePin.set(id, pinFrom({ id, nodeIds, createdOnNodeIds: nodeIds, staleNodeIds: [to] }));
  backend.model.lose(asId<"node">("n1"));
  const cli = new Harness({ client, answers: ["y", "n", "y"], nowMs: backend.model.nowMs });
  expect(await cli.run("node", "rm", "--force", "n1"), cli.stderr).toBe(0);
  backend.run(20_000);
  await cli.run("status");
  expect(cli.stdout).toContain("run davit volume promote shop_data (the second copy on n2, 20 s old)");
  await cli.run("volume", "promote", "shop_data");
  expect(cli.stderr).toContain("what was written later is only on n1");
  await client("PATCH /v1/nodes/{ref}", { ref: "n2", body: { availability: "pause" } });
  expect(await cli.run("volume", "forget", "shop_data")).toBe(0);
  expect(cli.stderr).toContain("shop_data has a second copy on n2");
  await client("PATCH /v1/nodes/{ref}", { ref: "n2", body: { availability: "active" } });
  backend.run(20_000);
  expect((await client("GET /v1/services/{ref}", { ref: "shop_store" })).problem?.hint).toContain(
    "davit volume promote shop_data",
  );
  expect(await cli.run("volume", "promote", "shop_data"), cli.stderr).toBe(0);
  expect(listsOf(volumePin.get(id))?.nodeIds).toEqual([to]);
});

test("`volume ls` shows when the first sync of a volume replica is failing", async () => {
  const { backend, client } = await serveShop();
  const { volume, volumeReplica } = backend.model.state;
  const nodeId = join(backend, "n2");
  for (const { id } of volume.values()) volumeReplica.set(id, { id, volumeIds: [id], nodeId, lastError: "disk full" });
  const cli = new Harness({ client });
  await cli.run("volume", "ls");
  expect(cli.stdout).toContain("n2 (first copy failing)");
});

test("`volume promote` refuses a volume replica whose data was deleted from its node", async () => {
  const { backend, client } = await serveShop();
  const { volume, volumeReplica, volumePin } = backend.model.state;
  const [{ id } = expect.fail("no volume")] = volume.values();
  volumeReplica.set(id, { id, volumeIds: [id], nodeId: join(backend, "n2"), snapshotAtMs: 0 });
  backend.model.lose(asId("n1"));
  backend.goneVolumes = ["shop_data"];
  const cli = new Harness({ client });
  expect(await cli.run("volume", "promote", "shop_data", "--yes")).toBe(4);
  expect(cli.stderr).toContain("cannot promote the copy of shop_data: n2 no longer has shop_data");
  expect(listsOf(volumePin.get(id))?.nodeIds).toEqual(["n1"]);
});

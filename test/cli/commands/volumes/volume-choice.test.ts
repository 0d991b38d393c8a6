// Tests `volume use`, and the warnings when a service gets other data than before.

import { expect, test, vi } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { cancelTransfer, completeTransfer, nextTransferAction } from "#core/commands/volumes/transfer-stages.ts";
import { deploy, deployAnyway } from "#test/api/serving.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf, withPerReplicaVolumes } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { N1, N2, serveShop, serveShopWithReplacedData } from "../../served-shop.ts";

test("`volume ls` shows the date of a volume's outdated copy, and `volume use` restarts the running service on that copy", async () => {
  const { backend, client } = await serveShop();
  const cli = new Harness({ client, nowMs: backend.model.nowMs });
  await cli.run("volume", "ls");
  expect(cli.stdout).toMatch(/n1, n2 \(old data, used (2 h|120 min) ago\)/);
  const used = cli.run("volume", "use", "shop_data", "--node", "n2");
  await vi.waitFor(() => expect(cli.hasProgress).toBe(true), { timeout: 20_000 });
  expect(cli.stdout).toContain("shop_data is used on n2 from now on; the data on n1 stays until davit volume prune");
  backend.run(20_000);
  expect(await used, cli.stderr).toBe(0);
  const tasks = [...backend.model.state.task.values()].filter(({ desired }) => desired === "running");
  expect(tasks.map(({ nodeId }) => nodeId)).toEqual([N2]);
});

test("`volume ls` lists a node with an old copy once, also if a global service is placed there", async () => {
  const { backend, client, id } = await serveShop();
  const { volumePin } = backend.model.state;
  volumePin.set(id, pinFrom({ ...listsOf(volumePin.get(id)), id, nodeIds: [N1, N2], tiedNodeIds: [N1] }));
  const cli = new Harness({ client, nowMs: backend.model.nowMs });
  await cli.run("volume", "ls");
  expect(cli.stdout).toMatch(/n1 \(used by all services\), n2 \(old data, used [^)]*\) /);
});

test("`volume use` fails if no node is given, or if the node has no copy of the volume or does not answer", async () => {
  const { backend, client, id } = await serveShop();
  const cli = new Harness({ client });
  await cli.run("volume", "use", "shop_data");
  expect(cli.stderr).toContain("name the node that has the copy to use");
  backend.goneVolumes = ["shop_data"];
  await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach");
  expect(cli.stderr).toContain("that node has no such data");
  backend.model.lose(N2);
  await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach");
  expect(cli.stderr).toContain("n2 does not answer");
  expect(listsOf(backend.model.state.volumePin.get(id))?.nodeIds).toEqual([N1]);
});

test("`volume use` does not report an unrelated volume that changes its node at the same time", async () => {
  const { backend, client } = await serveShop();
  await deploy(client, stackOf("blog", [serviceOf("blog", "db", { replicas: 1, volume: "blog_data" })]));
  backend.run(10_000);
  const { volume, volumePin } = backend.model.state;
  const { id } = [...volume.values()].find(({ name }) => name === "blog_data") ?? expect.fail("no volume");
  volumePin.set(id, pinFrom({ id, nodeIds: [N1] }));
  const racingClient = new Proxy(client, {
    apply: (target, _this, args: readonly unknown[]): unknown => {
      if (args[0] === "POST /v1/volumes/{ref}/use") volumePin.set(id, pinFrom({ id, nodeIds: [N2] }));
      return Reflect.apply(target, undefined, args);
    },
  });
  const cli = new Harness({ client: racingClient });
  await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach");
  expect(cli.stdout).toContain("shop_data is used on n2");
  expect(cli.stdout).not.toContain("blog_data");
});

test.each(["on different nodes", "both in dispute"])(
  "`volume use` brings both volumes of a service to a node with their copies, also if they are %s",
  async (situation) => {
    const { backend, client, id } = await serveShop();
    const { state } = backend.model;
    const n3 = backend.model.node("n3");
    const store = serviceOf("shop", "store", { replicas: 1, volume: "shop_data" });
    const { container } = store.template;
    const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "shop_logs", target: "/logs" }]);
    const template = { ...store.template, container: { ...container, mounts } };
    await deploy(client, stackOf("shop", [{ ...store, template }]));
    const logs = [...state.volume.values()].find(({ name }) => name === "shop_logs")?.id ?? expect.fail("no volume");
    state.volumePin.set(logs, pinFrom({ id: logs, nodeIds: [n3], createdOnNodeIds: [n3], staleNodeIds: [N2] }));
    if (situation === "both in dispute")
      for (const volume of [id, logs])
        state.volumePin.set(
          volume,
          pinFrom({
            id: volume,
            nodeIds: [],
            staleNodeIds: [N1, N2],
            conflict: { kind: "diverged", nodes: ["n1", "n2"], lineages: [] },
          }),
        );
    backend.model.lose(n3);
    const cli = new Harness({ client });
    expect(await cli.run("volume", "use", "shop_data", "--node", "n2", "--detach", "--yes"), cli.stderr).toBe(0);
    expect([id, logs].map((volume) => listsOf(state.volumePin.get(volume))?.nodeIds)).toEqual([[N2], [N2]]);
  },
);

test("a volume's replaced data can be made current again even if the current data is on a different node", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  const { state } = backend.model;
  await client("POST /v1/volumes/{ref}/use", { ref: "replaced", body: {} });
  const [transfer = expect.fail("no transfer")] = state.volumeTransfer.values();
  expect(nextTransferAction(backend.world(), transfer)).toEqual({ kind: "activate" });
  const { events } = completeTransfer(transfer.id, new Map(transfer.volumeIds.map((id) => [id, "kept"])))(state);
  expect(events.at(-1)?.message).toContain("old data stays on n1; the old data on n2 stays as volume kept");
});

test("`volume use` changes nothing if the node refuses, or if a service mounts the replaced data", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  const use = (ref: string) => client("POST /v1/volumes/{ref}/use", { ref, body: { node: "n2" } });
  backend.refuseMove = () => {
    throw new DavitError("conflict", "its disk is full");
  };
  for (const ref of ["shop_data", "replaced"]) await expect(use(ref)).rejects.toThrow("its disk is full");
  const stack = stackOf("look", [serviceOf("look", "app", { replicas: 0, volume: "shop_data.replaced-1" })]);
  await deploy(client, { ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, external: true })) });
  await expect(use("replaced")).rejects.toThrow("it is used by look_app");
  const { nodes, transfer } = await client("GET /v1/volumes/{ref}", { ref: "shop_data" });
  expect([nodes, transfer]).toEqual([["n1"], undefined]);
});

test("scaling up and deploying both warn about a replica's data that `volume rm --keep-data` left behind", async () => {
  const { backend, client } = await serveShop();
  const stack = (replicas: number) =>
    stackOf("ring", [withPerReplicaVolumes(serviceOf("ring", "db", { replicas, volume: "ring_data" }))]);
  const cli = new Harness({ client });
  const warning = "an earlier volume ring_data.2 was removed without its data";
  for (const replicas of [2, 1]) {
    await deploy(client, stack(replicas));
    backend.run(60_000);
  }
  expect(await cli.run("volume", "rm", "ring_data.2", "--keep-data"), cli.stderr).toBe(0);
  const warningsOf = (replicas: number) =>
    deployStack(stack(replicas))(backend.model.state, commandContext(backend.model.nowMs)).result.warnings.join();
  expect([warningsOf(1).includes(warning), warningsOf(2).includes(warning)]).toEqual([false, true]);
  expect(await cli.run("scale", "ring_db=2", "--detach"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain(`warning: ${warning}`);
});

test("a replica that returns waits for the node on which `volume rm --keep-data` left its data", async () => {
  const { backend, client } = await serveShop();
  const cli = new Harness({ client });
  const db = withPerReplicaVolumes(serviceOf("ring", "db", { replicas: 1, volume: "ring_data" }));
  const nodes = async () => (await client("GET /v1/volumes/{ref}", { ref: "ring_data.1" })).nodes;
  const run = async (command: string) => {
    expect(await cli.run(...command.split(" ")), cli.stderr).toBe(0);
    backend.run(60_000);
  };
  await deploy(client, stackOf("ring", [db]));
  backend.run(60_000);
  const [home] = await nodes();
  await run("scale ring_db=0 --detach");
  await run("volume rm ring_data.1 --keep-data");
  await run(`node pause ${home}`);
  await run("scale ring_db=1 --detach");
  expect(await nodes()).toEqual([]);
  await run(`node activate ${home}`);
  expect(await nodes()).toEqual([home]);
});

test("`service rollback` warns if the earlier version mounts another volume", async () => {
  const { backend, client } = await serveShop();
  await deployAnyway(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_v2" })]));
  backend.run(60_000);
  const cli = new Harness({ client });
  expect(await cli.run("service", "rollback", "shop_store", "--detach"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain("warning: shop_store uses the volume shop_data again instead of shop_v2");
});

test("`volume use` cancels the deletion of old data on a node that is down, and leaves the current data in use", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  const id = asId<"volume">("replaced");
  backend.model.state.volumePin.set(id, pinFrom({ id, nodeIds: [N2], createdOnNodeIds: [N2] }));
  backend.model.lose(N2);
  const cli = new Harness({ client });
  expect(await cli.run("volume", "prune", "shop_data", "--force", "--yes"), cli.stderr).toBe(0);
  expect(cli.stderr).toContain("To keep it, run davit volume use shop_data --node n2");
  expect(await client("GET /v1/volume-deletions")).toHaveLength(2);
  expect(await cli.run("volume", "use", "shop_data", "--node", "n2")).not.toBe(0);
  expect(cli.stderr).toContain("on n2 is cancelled");
  expect(await client("GET /v1/volume-deletions")).toEqual([]);
  expect(await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).toMatchObject({ nodes: ["n1"], oldOn: ["n2"] });
});

test("a failure to bring replaced data back is not called an import", async () => {
  const { backend, client } = await serveShopWithReplacedData();
  const { state } = backend.model;
  await client("POST /v1/volumes/{ref}/use", { ref: "replaced", body: {} });
  const [{ id } = expect.fail("no transfer")] = state.volumeTransfer.values();
  const { events } = cancelTransfer(id, "given up")(state);
  expect(events[0]?.message).toBe("use of shop_data.replaced-1 for volume shop_data: given up");
});

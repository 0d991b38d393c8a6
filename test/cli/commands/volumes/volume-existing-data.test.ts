// Tests how a volume gets data that is already on a node, through a deployment or `volume adopt`, and that a preview
// never deletes such data.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { removeExpiredPreview, withLifetime } from "#core/commands/stacks/previews.ts";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { join, serveShop } from "./one-node-shop.ts";

test.each(["adopt", "forget"])(
  "`volume %s --node` warns if the given node has no known data of the volume, and prints the command that undoes the change",
  async (command) => {
    const { backend, client } = await serveShop();
    join(backend, "n2");
    backend.model.lose(asId("n1"));
    const cli = new Harness({ client });
    expect(await cli.run("volume", command, "shop_data", "--node", "n2")).toBe(0);
    expect(cli.stdout).toBe("shop_data is used on n2 from now on\n");
    expect(cli.stderr).toMatch(/no data of shop_data on n2.*EMPTY.*\n.*davit volume use shop_data --node n1/);
    const known = new Harness({ client });
    expect(await known.run("volume", command, "shop_data", "--node", "n2")).toBe(0);
    expect(known.stderr).toBe("");
  },
);

test("`volume adopt` says that the volume's backups pause", async () => {
  const { backend, client } = await serveShop();
  const { state, nowMs } = backend.model;
  for (const { id } of state.volume.values())
    state.volumeBackup.set(id, { id, repository: "/b", lastBackup: { atMs: nowMs, snapshot: "1a", bytes: 5 } });
  const cli = new Harness({ client });
  await cli.run("volume", "adopt", "shop_data", "--node", "n1");
  expect(cli.stderr).toContain("backups of shop_data pause");
});

test("`volume adopt` requires --node, so that a service cannot start on an empty volume by mistake", async () => {
  const { client } = await serveShop();
  const cli = new Harness({ client });
  expect(await cli.run("volume", "adopt", "shop_data")).toBe(2);
  expect(cli.stderr).toContain("--node");
});

test("after `volume rm --keep-data`, a preview stack with that volume is refused, and an ordinary deploy says which node has the data", async () => {
  const { backend, client } = await serveShop();
  await client("DELETE /v1/stacks/{name}", { name: "shop" });
  backend.run(60_000);
  await new Harness({ client }).run("volume", "rm", "shop_data", "--keep-data");
  const stack = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  await expect(backend.mutate(withLifetime(stack, 60_000, deployStack(stack)))).rejects.toThrow(
    "there is data under the name",
  );
  expect(JSON.stringify(await deploy(client, stack))).toContain("so it runs only on n1");
});

test.each(["n1", "n2"])("a new volume gets the data of a Docker volume of that name on %s", async (node) => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  backend.foreignVolumes.set(node, ["shop_data"]);
  const stack = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  expect(JSON.stringify(await deploy(client, stack))).toContain(
    `already exists on ${node}. The service gets that data`,
  );
  backend.run(10_000);
  const { nodes, otherDataOn } = await client("GET /v1/volumes/{ref}", { ref: "shop_data" });
  expect([nodes, otherDataOn]).toEqual([[node], undefined]);
  expect(JSON.stringify(await deploy(client, stack))).not.toContain("already exists");
});

test("a deployment is refused while a container uses the Docker volume that it would get, but a dry run is not", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  backend.foreignVolumes.set("n1", ["shop_data"]);
  backend.placeOn = () => ({ writers: ["old"] });
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  await client("PUT /v1/stacks/{name}", { name: "shop", body, dryRun: true });
  await expect(deploy(client, body)).rejects.toMatchObject({ dangers: [{ kind: "data_in_use" }] });
  expect(backend.model.state.volume.size).toBe(0);
});

test("a deployment gets a Docker volume on a node whose agent is too old to check it", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  backend.foreignVolumes.set("n1", ["shop_data"]);
  backend.placeOn = () => expect.fail("the agent has no such call");
  const { nodeStatus } = backend.model.state;
  for (const status of nodeStatus.values()) nodeStatus.set(status.id, { ...status, protocol: 11 });
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  expect(JSON.stringify(await deploy(client, body))).toContain("The service gets that data");
});

test("a token deploys a stack with more existing Docker volumes on one node than it may have streams there", async () => {
  const { backend, clientOf } = await serve();
  join(backend, "n1");
  const names = Array.from({ length: 70 }, (_, at) => `shop_data${at}`);
  backend.foreignVolumes.set("n1", names);
  const body = stackOf(
    "shop",
    names.map((volume, at) => serviceOf("shop", `store${at}`, { replicas: 1, volume })),
  );
  await deploy(await clientOf("deployer"), body);
  expect(backend.model.state.volume.size).toBe(names.length);
});

test("a confined token does not learn which container uses a Docker volume", async () => {
  const serving = await serve();
  join(serving.backend, "n1");
  serving.backend.foreignVolumes.set("n1", ["shop_data"]);
  serving.backend.placeOn = () => ({ writers: ["old"] });
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  await expect(deploy((await confinedTo(serving, "shop")).ci, body)).rejects.toThrow(
    /^cannot use shop_data: it is in use on its node$/,
  );
});

test.each([
  ["fails", "Docker is down", () => Promise.reject(new DavitError("unavailable", "Docker is down"))],
  ["does not answer", "it did not answer within 20 s", () => new Promise<void>(() => undefined)],
])("a deployment does not get a Docker volume if the check of its node %s", async (_, reason, answer) => {
  const clock = new FakeClock();
  const { backend, client } = await serve({ clock });
  join(backend, "n1");
  backend.foreignVolumes.set("n1", ["shop_data"]);
  const asked = Promise.withResolvers<void>();
  backend.beforeListing = () => {
    setImmediate(asked.resolve);
    return answer();
  };
  const body = stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]);
  const refusal = deploy(client, body).catch(String);
  await asked.promise;
  await clock.advance(20_000);
  expect(await refusal).toContain(`cannot check whether n1 already has data for shop_data: ${reason}`);
  expect(backend.model.state.volume.size).toBe(0);
});

test("a service waits for the node with a Docker volume of its volume's name, until the user lets it start empty", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  backend.foreignVolumes.set("n2", ["shop_data"]);
  backend.model.availability(asId("n2"), "pause");
  await deploy(client, stackOf("shop", [serviceOf("shop", "store", { replicas: 1, volume: "shop_data" })]));
  backend.run(60_000);
  const cli = new Harness({ client });
  await cli.run("status");
  expect(backend.model.running("shop_store")).toEqual([]);
  expect(cli.stdout.replaceAll(/\s+/g, " ")).toMatch(
    /its data is on n2, which is paused.*instead, run davit volume forget shop_data/,
  );
  expect(await cli.run("volume", "forget", "shop_data"), cli.stderr).toBe(0);
  backend.model.availability(asId("n2"), "active");
  backend.run(10_000);
  expect(await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).toMatchObject({
    nodes: ["n1"],
    otherDataOn: ["n2"],
  });
});

test("a preview's removal keeps a volume whose name had data on another node than the task's", async () => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2"]) join(backend, name);
  backend.foreignVolumes.set("n2", ["pr_data"]);
  const body = stackOf("pr", [serviceOf("pr", "store", { replicas: 1, volume: "pr_data" })]);
  await client("PUT /v1/stacks/{name}", { name: "pr", body, expiresIn: "60" });
  const { warnings } = await client("DELETE /v1/stacks/{name}", { name: "pr", volumes: true });
  expect([warnings[0], backend.model.state.volumeDeletion.size]).toEqual(["these volumes stay: pr_data", 0]);
});

test("the expiry of a preview deletes only Docker volumes that the cluster has created", async () => {
  const { backend } = await serveShop();
  const stack = stackOf("pr", [serviceOf("pr", "store", { replicas: 1, volume: "pr_data" })]);
  await backend.mutate(withLifetime(stack, 5_000, deployStack(stack)));
  backend.run(10_000);
  await backend.mutate(removeExpiredPreview("pr"));
  expect(backend.model.state.volumeDeletion.get("pr_data")?.targets).toMatchObject([
    { requiresClusterOwnership: true },
  ]);
});

// Tests which stored images give way when a push finds no room, and what the commands then say.

import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { imagesToKeep } from "#core/commands/images/image-space.ts";
import { UPLOAD_RESERVE_BYTES } from "#core/model/services/image.ts";
import { NoRoomError } from "#images/blob-store.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { classicFiles, digestOf, layerOf, tarOf } from "#test/images/archives.ts";
import { Harness } from "../../harness.ts";

const IMAGE_BYTES = 100_000;

/** The disk has room for four images, and has them: app:1 to app:4 were deployed in this order. */
async function fullCluster() {
  const serving = await serve();
  const { client, backend } = serving;
  const cwd = dirname(serving.socketPath);
  // The store compares this time with those of real files.
  backend.model.nowMs = Date.now();
  backend.model.node("n1");
  backend.disk.freeBytes = UPLOAD_RESERVE_BYTES + 4.5 * IMAGE_BYTES;
  const run = async (line: string, as = client) => {
    const cli = new Harness({ client: as, cwd });
    await cli.run(...line.split(" "));
    return cli.stdout + cli.stderr;
  };
  const push = async (tag: number, { size = 1, flags = "", as = client } = {}) => {
    const files = classicFiles(`app:${tag}`, [layerOf(String(tag), size * IMAGE_BYTES)]);
    writeFileSync(join(cwd, "app.tar"), await tarOf(files));
    return await run(`image push app.tar${flags}`, as);
  };
  const use = async (image: string, stack = "shop") => {
    await deploy(client, stackOf(stack, [serviceOf(stack, "web", { image })]));
    backend.model.run(90_000);
  };
  for (const tag of [1, 2, 3, 4]) {
    await push(tag);
    await use(`app:${tag}`);
  }
  const tags = async () => (await client("GET /v1/images")).map(({ name }) => Number(name.split(":")[1]));
  return { ...serving, run, push, use, tags };
}

test("a push without room displaces the oldest image, whose version can return only after it is pushed again", async () => {
  const { client, run, push, use, tags } = await fullCluster();
  const [oldest] = await client("GET /v1/images");

  expect(await push(5)).toMatch(/app:1@\w+ removed for lack of disk space; version 1 of shop_web cannot return/);
  expect(await tags()).toEqual([2, 3, 4, 5]);
  expect((await run("rollout history shop_web")).match(/cannot return: its image app:\d/g)).toEqual([
    "cannot return: its image app:1",
  ]);
  expect(await run("service rollback shop_web --to 1 --detach")).toContain("Push that image again");
  await expect(use(oldest?.reference ?? "")).rejects.toThrow("is not in the cluster");

  await push(1);
  await run("service rollback shop_web --to 1 --detach");
  expect(await client("GET /v1/services")).toMatchObject([{ image: oldest?.reference }]);
});

test("no stored image goes if the coordinator's own node can make room", async () => {
  const { backend, push, tags } = await fullCluster();
  backend.onEvictImages = () => void (backend.disk.freeBytes += IMAGE_BYTES);
  await push(5);
  expect(await tags()).toEqual([1, 2, 3, 4, 5]);
});

test("a push never displaces the running image, the one for a rollback, or one that waits for its deployment", async () => {
  const { push, tags } = await fullCluster();
  for (const tag of [1, 5]) await push(tag);
  expect(await push(6)).toContain("more free space");
  expect(await tags()).toEqual([1, 3, 4, 5]);
});

test("the image of a service without tasks stays, and so does one that a push under way relies on", async () => {
  const { backend, client, push, use, tags } = await fullCluster();
  await use("app:1", "idle");
  backend.model.scale("idle_web", 0);
  backend.model.run(90_000);
  await client("POST /v1/image-uploads", { body: { digests: [digestOf(layerOf("2"))] } });
  expect(await push(5)).toContain("more free space");
  expect(await tags()).toEqual([1, 2, 3, 4]);
});

test("a token for one stack displaces no image that it may not remove", async () => {
  const { push, tags, clientOf } = await fullCluster();
  expect(await push(5, { flags: " --stack blog", as: await clientOf("deployer", "blog") })).toContain("Ask an admin");
  expect(await tags()).toEqual([1, 2, 3, 4]);
});

test("a push that cannot fit removes nothing, and the status shows it until a push succeeds", async () => {
  const { backend, run, push, tags } = await fullCluster();
  expect(await push(5, { size: 7 })).toContain("more free space");
  expect(await tags()).toEqual([1, 2, 3, 4]);
  backend.storageController.start();
  onTestFinished(() => backend.storageController.stop());
  await expect.poll(() => run("status")).toContain("pushes are refused");
  await push(5);
  expect(await run("status")).not.toContain("pushes are refused");
});

test("an old image also gives way if only the standby has no room", async () => {
  const { backend, run, push, tags } = await fullCluster();
  for (const name of ["n2", "n3"]) backend.model.node(name);
  await run("standby add n2");
  backend.disk.freeBytes *= 2;
  backend.pair.onLayers = () => {
    if (backend.model.state.image.size > 3) throw new NoRoomError(IMAGE_BYTES, "on its standby");
  };
  await push(5);
  expect(await tags()).toEqual([2, 3, 4, 5]);
});

test("a node that is short of space keeps the current image, the previous one, and those that the coordinator lacks", async () => {
  const { backend } = await fullCluster();
  const kept = imagesToKeep(backend.model.state, ({ name }) => name !== "app:1");
  expect(kept.map((image) => /app:\d/.exec(image)?.[0] ?? "").sort()).toEqual(["app:1", "app:3", "app:4"]);
});

// Tests which images the agent removes from a node and which it keeps.

import { describe, expect, test } from "vitest";
import type { ResolveImageResponse } from "#core/protocol/image-calls.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { ImagePruner, isSpaceShort, KEEP_UNUSED_MS, selectImagesToPrune } from "#workers/agent/images/image-pruner.ts";
import { AgentWorld, IMAGE, taskAssignmentOf } from "../agent-world.ts";

const DAY_MS = 24 * 3_600_000;

describe("the image cleanup plan", () => {
  const used = { "web:v2": 2, "web:v1": 1, "sha256:ab": 0 };

  test("image cleanup removes long-unused images, least recently used first, and never one that is needed", () => {
    expect(selectImagesToPrune(used, new Set(["web:v1"]), new Set(), KEEP_UNUSED_MS + 3)).toEqual([
      "sha256:ab",
      "web:v2",
    ]);
    expect(selectImagesToPrune(used, new Set(), new Set(), KEEP_UNUSED_MS)).toEqual([]);
  });
});

describe("an image whose tag now points to another image", () => {
  const OLD = `sha256:${IMAGE}`;

  function collectorOf({ engine, disk, clock, core }: AgentWorld): ImagePruner {
    return new ImagePruner({
      engine,
      disk,
      clock,
      core,
      log: silentLog,
      diskSpace: () => ({ free: 50, total: 100 }),
      resolveImage: async () => expect.fail("the registry is asked only when the disk is nearly full"),
    });
  }

  test("an image that lost its tag is removed once no container uses it and its retention time has passed", async () => {
    const world = await new AgentWorld().start();
    const collector = collectorOf(world);
    await world.assign(taskAssignmentOf(1));
    world.engine.putImage(IMAGE, "sha256:new");
    await collector.prune();
    await world.clock.advance(KEEP_UNUSED_MS + DAY_MS);
    await collector.prune();
    expect([...world.engine.localImages.keys()]).toContain(OLD);
    await world.assign();
    await world.clock.advance(60_000);
    await collector.prune();
    await world.clock.advance(KEEP_UNUSED_MS + DAY_MS);
    await collector.prune();
    expect([...world.engine.localImages.values()].map(({ id }) => id)).not.toContain(OLD);
  });

  test("an image counts as used while a task has it, and until it is removed", async () => {
    const world = await new AgentWorld().start();
    const collector = collectorOf(world);
    await world.assign(taskAssignmentOf(1));
    expect([await collector.wasUsed(IMAGE), await collector.wasUsed("other:1")]).toEqual([true, false]);
    await collector.prune();
    await world.assign();
    expect(await collector.wasUsed(IMAGE)).toBe(true);
    await world.clock.advance(KEEP_UNUSED_MS + DAY_MS);
    await collector.prune();
    expect(await collector.wasUsed(IMAGE)).toBe(false);
  });

  test("an unused image is kept while it has another tag, which may not belong to davit", async () => {
    const world = await new AgentWorld().start();
    const collector = collectorOf(world);
    await world.assign(taskAssignmentOf(1));
    world.engine.putImage("mine:v1", OLD);
    await world.assign();
    await world.clock.advance(60_000);
    await collector.prune();
    await world.clock.advance(KEEP_UNUSED_MS + DAY_MS);
    await collector.prune();
    expect([...world.engine.localImages.keys()]).toEqual(["mine:v1"]);
  });
});

describe("a nearly full disk", () => {
  const PULLED = ["registry.lab/web:old", "registry.lab/web:kept"];

  /** Runs and removes tasks with two pulled images and the local IMAGE. Returns the images left after a collection. */
  async function imagesLeft(
    keptImages: readonly string[] | undefined,
    response: ResolveImageResponse = { digest: "sha256:ab" },
  ): Promise<readonly string[]> {
    const world = await new AgentWorld().start();
    const { engine, disk, clock, core } = world;
    for (const image of PULLED) engine.registryImages.add(image);
    const { container } = taskAssignmentOf(1);
    await world.assign(
      ...[...PULLED, IMAGE].map((image, at) => taskAssignmentOf(at + 1, { container: { ...container, image } })),
    );
    await world.assign();
    await clock.advance(60_000);
    for (const [name, image] of engine.localImages)
      if (PULLED.includes(name))
        engine.localImages.set(name, { ...image, repoDigests: ["registry.lab/web@sha256:ab"] });
    // Earlier versions left this entry.
    await disk.write("images.json", JSON.stringify({ "": clock.nowMs() }));
    const resolveImage = async (image: string) => (image.includes("@") ? response : { reason: "not a digest" });
    const diskSpace = () => ({ free: 1, total: 100 });
    const collection = new ImagePruner({
      engine,
      disk,
      clock,
      core,
      log: silentLog,
      diskSpace,
      resolveImage,
    }).prune();
    await clock.advance(1);
    if (keptImages !== undefined) core.onKeptImages(keptImages);
    await clock.advance(10_000);
    await collection;
    return [...engine.localImages.keys()].sort();
  }

  test("the agent removes images that it pulled, but keeps images of retained service versions and images built on the host", async () => {
    expect(await imagesLeft(["registry.lab/web:kept"])).toEqual(["registry.lab/web:kept", IMAGE]);
  });

  test("the agent keeps an image if the image's registry does not answer or no longer has the image", async () => {
    expect(await imagesLeft([], { reason: "registry.lab: it has no such image" })).toHaveLength(3);
  });

  test("the agent does not remove images before their retention time until a coordinator has told the agent which images to keep", async () => {
    expect(await imagesLeft(undefined)).toHaveLength(3);
  });
});

test("space is short on a small disk long before it is nearly full", () => {
  const isShort = (free: number, total: number) => isSpaceShort({ free: free * 1024 ** 3, total: total * 1024 ** 3 });
  expect([isShort(1.5, 4), isShort(2.5, 4), isShort(14, 100), isShort(16, 100)]).toEqual([true, false, true, false]);
});

test("an old image goes with the stopped container of its task, whose log is saved first", async () => {
  const [old, previous, running] = ["davit.invalid/app:1", "davit.invalid/app:2", "davit.invalid/app:3"] as const;
  const world = new AgentWorld([old, previous, running]);
  const savedImages: string[] = [];
  world.logStore = { configure: () => undefined, save: async ({ imageId }) => void savedImages.push(imageId) };
  const { engine, disk, clock, core } = await world.start();
  const { container } = taskAssignmentOf(1);
  const tasks = [old, previous, running].map((image, at) =>
    taskAssignmentOf(at + 1, { container: { ...container, image } }),
  );
  await world.assign(...tasks);
  await world.assign(...tasks.map((task, at) => (at < 2 ? { ...task, desired: "shutdown" as const } : task)));
  await clock.advance(60_000);
  const host = { diskSpace: () => ({ free: 1, total: 100 }), resolveImage: async () => ({ reason: "no registry" }) };

  const pruning = new ImagePruner({ engine, disk, clock, core, log: silentLog, ...host }).prune();
  await clock.advance(1);
  core.onKeptImages([previous]);
  await clock.advance(1_000);
  await pruning;

  expect([...engine.localImages.keys()]).toEqual([previous, running]);
  expect(savedImages).toEqual([`sha256:${old}`]);
  expect(core.engineView.containers).toHaveLength(2);
  expect(world.status(1)?.state).toBe("shutdown");
});

test("a pull that runs out of space is repeated after room was made, and its task does not fail", async () => {
  const world = new AgentWorld([]);
  let hasRoom = false;
  world.engine.registryImages.add(IMAGE);
  world.engine.duringPull = async () => {
    if (!hasRoom) throw new Error("failed to register layer: no space left on device");
  };
  world.makeRoom = async (isFull = false) => void (hasRoom = isFull);
  await world.start();
  await world.assign(taskAssignmentOf(1));
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 1 });
});

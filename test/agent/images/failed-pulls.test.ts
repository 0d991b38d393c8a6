// Tests when an agent asks other nodes for an image that it cannot pull.

import { expect, test } from "vitest";
import { AgentWorld, IMAGE, taskAssignmentOf } from "../agent-world.ts";

const PINNED = `${IMAGE}@sha256:${"a".repeat(64)}`;

/** The registry lacks the image. `peerError` is what the other nodes answer if they do not supply it. */
async function startTask(image: string, prepare: (world: AgentWorld) => unknown, peerError?: string) {
  const [world, asked] = [new AgentWorld([]), [] as string[]];
  world.copyImage = async (reference) => {
    asked.push(reference);
    if (peerError !== undefined) throw new Error(peerError);
    world.engine.putImage(reference);
  };
  prepare(await world.start());
  const container = { ...taskAssignmentOf(1).container, image };
  await world.assign(taskAssignmentOf(1, { container, resolvedFrom: { image: IMAGE, pullPolicy: "missing" } }));
  return { status: world.status(1), asked };
}

test.each([false, true])("a task gets its image from another node (the registry is down: %s)", async (isDown) => {
  const { status } = await startTask(PINNED, ({ engine }) => (engine.isRegistryDown = isDown));
  expect(status).toMatchObject({ state: "running", attempt: 1 });
});

test("if no node has the image, the reason is the registry's, unless the copy has filled the disk", async () => {
  const lacking = await startTask(PINNED, () => {}, "n2: it does not have the image");
  expect(lacking.status).toMatchObject({
    failureCause: "image_unknown",
    reason: expect.stringContaining("no other node"),
  });
  const full = await startTask(PINNED, () => {}, "n2: no space left on device");
  expect(full.status?.reason).toContain("the node's disk is full");
});

test.each<[string, string, (world: AgentWorld) => unknown]>([
  ["a tag without a digest, which may be another image there", IMAGE, () => {}],
  ["an image that the registry has", PINNED, ({ engine }) => engine.registryImages.add(PINNED)],
  ["an image for another architecture", PINNED, ({ engine }) => engine.foreignImages.add(PINNED)],
  ["an image that does not fit", PINNED, ({ engine }) => engine.fail("pullImage", "failed", "no space left on device")],
])("no other node is asked for %s", async (_, image, prepare) => {
  expect((await startTask(image, prepare)).asked).toEqual([]);
});

test("no other node is asked for an image that this node has, although it must be pulled each time", async () => {
  const world = new AgentWorld([PINNED]);
  const asked: string[] = [];
  world.copyImage = async (reference) => void asked.push(reference);
  (await world.start()).engine.isRegistryDown = true;
  const container = { ...taskAssignmentOf(1).container, image: PINNED, pullPolicy: "always" } as const;
  await world.assign(taskAssignmentOf(1, { container }));
  expect([world.status(1)?.state, asked]).toEqual(["running", []]);
});

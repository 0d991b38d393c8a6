// Tests what happens to the tasks of edge nodes that are cut off for longer than their lease, and when they return.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { templateFor, withSites } from "#test/fakes/sites.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";

const IN_SHOP = "node.site == shop";
const TWO = { kind: "replicated", replicas: 2 } as const;

function shopWithTwoTasks(constraint = IN_SHOP) {
  const sites = withSites();
  sites.world.deploy("web", TWO, templateFor(constraint));
  sites.world.run(12_000);
  return { ...sites, idsBefore: taskIds(sites.world) };
}

function taskIds(world: WorldModel): readonly string[] {
  return world.tasks("web").map(({ id }) => id);
}

describe("a site that is cut off", () => {
  test("tasks that can run nowhere else get no replacement, even if their nodes return one after the other", () => {
    const { world, shop1, shop2, idsBefore } = shopWithTwoTasks();
    for (const id of [shop1, shop2]) world.lose(id);
    world.run(30_000);
    expect(world.tasks("web")[0]?.waitReason).toMatch(/is lost, and no other node can run the task/);
    world.reconnect(shop2);
    world.run(50_000);
    world.reconnect(shop1);
    world.run(12_000);
    expect(taskIds(world)).toEqual(idsBefore);
    expect(world.live("web").map(({ waitReason }) => waitReason)).toEqual([undefined, undefined]);
  });

  test("the task of a node that does not return moves when its neighbour has been back for a minute", () => {
    const { world, shop1, shop2 } = shopWithTwoTasks();
    for (const id of [shop1, shop2]) world.lose(id);
    world.run(1_000);
    world.reconnect(shop2);
    world.run(59_000);
    expect(world.running("web")).toHaveLength(1);
    world.run(10_000);
    expect(world.running("web").map(({ nodeId }) => nodeId)).toEqual([shop2, shop2]);
  });

  test("a task does not move to a neighbour that is silent too, although the neighbour's longer lease is valid", () => {
    const { world, shop1, shop2, idsBefore } = shopWithTwoTasks();
    world.lose(shop1);
    world.heardMs.set(shop2, world.nowMs - 90_000);
    world.run(12_000);
    expect(taskIds(world)).toEqual(idsBefore);
  });

  test("the task of a single lost node moves at once to a node that its constraints allow", () => {
    const { world, shop1, shop2 } = shopWithTwoTasks();
    world.lose(shop1);
    world.run(5_000);
    expect(world.running("web").map(({ nodeId }) => nodeId)).toEqual([shop2, shop2]);
  });

  test("a canary on a silent edge node does not give another replica a second canary", () => {
    const { world, shop1, shop2 } = shopWithTwoTasks();
    const strategy = { kind: "canary", canaries: { tasks: 1 }, weight: 10 } as const;
    world.availability(shop2, "pause");
    world.deploy("web", TWO, templateFor(IN_SHOP, { image: "web:v2" }), { strategy });
    world.run(5_000);
    world.availability(shop2, "active");
    world.presence.set(shop1, "silent");
    world.run(5_000);
    expect(world.live("web").map(({ nodeId, specVersion }) => `${nodeId} ${specVersion}`)).toEqual([
      "shop1 1",
      "shop2 1",
      "shop1 2",
    ]);
  });

  test("a job's task that can run nowhere else keeps working", () => {
    const { world, lab1 } = withSites();
    world.deploy("web", { kind: "replicated-job", completions: 1, concurrency: 1 }, templateFor("node.site == lab"));
    world.run(1_500);
    const idsBefore = taskIds(world);
    world.lose(lab1);
    world.run(12_000);
    expect(world.live("web").map(({ id }) => id)).toEqual(idsBefore);
    expect(idsBefore).toHaveLength(1);
  });

  test.each([TWO, { kind: "global" } as const])(
    "a deployment does not wait for the site, which gets the new version when it is back (%j)",
    (mode) => {
      const { world, shop1, shop2 } = withSites();
      world.deploy("web", mode, templateFor(IN_SHOP));
      world.run(12_000);
      world.lose(shop1);
      world.presence.set(shop2, "silent");
      world.deploy("web", mode, templateFor(IN_SHOP, { image: "web:v2" }));
      world.run(1_000);
      expect(progressView(world.world(), "web", false)).toMatchObject({
        done: true,
        ok: true,
        message:
          "none of its nodes is online; edge nodes that are offline get changes when they are back: shop1, shop2",
      });
      const message = (): string | undefined => world.state.rollout.get("web")?.message;
      expect(message()).toMatch(/^no task runs it yet; .*: shop1, shop2$/);
      world.nowMs += 7 * 86_400_000;
      world.run(1_000);
      world.reconnect(shop1);
      world.planUntilIdle();
      expect(message()).toMatch(/still run an earlier version: shop1; .*: shop2$/);
      world.run(30_000);
      expect(message()).toMatch(/^the update reached .*: shop2$/);
      world.reconnect(shop2);
      world.run(30_000);
      expect(message()).toBe("the update reached edge nodes after they came back");
      expect(world.running("web").map(({ specVersion }) => specVersion)).toEqual([2, 2]);
    },
  );
});

// Tests stop-first updates while the host of one replica is down, and the coordinator does not know that yet.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import { NEVER_TWICE, three, versions } from "./rollout-fixtures.ts";

const N3 = asId<"node">("n3");
const ONE_PER_NODE = { constraints: [], spreadOver: [], maxPerNode: 1, platforms: [] } as const;

/** Like a member of a database, a lost task has no other node to go to. */
function threeMembers(): WorldModel {
  const world = new WorldModel();
  for (const name of ["n1", "n2", "n3"]) world.node(name);
  world.deploy("web", three, template({ placement: ONE_PER_NODE }));
  world.run(12_000);
  return world;
}

function startUpdate(world: WorldModel, parallelism = 1, lease = {}): void {
  world.deploy("web", three, template({ image: "web:v2", placement: ONE_PER_NODE, ...lease }), {
    order: "stop-first",
    parallelism,
  });
  world.run(4_000);
}

function servingOldSlots(world: WorldModel): readonly number[] {
  return world.live("web").flatMap(({ slot, specVersion, nodeId }) => (specVersion === 1 && nodeId ? slot : []));
}

/** No node confirms new routes, so each stop stays in its first phase. */
function withUnconfirmedRoutes(): WorldModel {
  const world = threeMembers();
  world.routesGeneration = 1;
  return world;
}

test("an update stops no task while the host of another one is silent, and continues when that host answers", () => {
  const world = threeMembers();
  world.presence.set(N3, "silent");
  startUpdate(world);
  expect(servingOldSlots(world)).toEqual([1, 2, 3]);
  world.reconnect(N3);
  world.run(60_000);
  expect(versions(world)).toEqual([2, 2, 2]);
  expect(world.plan()).toEqual([]);
});

describe.each([
  ["prepared", {}],
  ["not placed", NEVER_TWICE],
])("with a replacement that is %s", (_, lease) => {
  test("a task that has only left the routes returns to them when another one's host is lost", () => {
    const world = withUnconfirmedRoutes();
    startUpdate(world, 1, lease);
    expect(servingOldSlots(world)).toEqual([2, 3]);
    world.lose(N3);
    world.run(30_000);
    expect(world.told).toContain("keep web.1 running: n3 does not respond, so too few tasks would remain");
    expect(servingOldSlots(world)).toEqual([1, 2, 3]);
    expect(versions(world)).not.toContain(2);
    world.reconnect(N3);
    world.run(120_000);
    expect(versions(world)).toEqual([2, 2, 2]);
    expect(world.plan()).toEqual([]);
  });
});

test("with a parallelism of two and one lost host, one of two stops goes ahead", () => {
  const world = withUnconfirmedRoutes();
  startUpdate(world, 2);
  expect(servingOldSlots(world)).toEqual([3]);
  world.lose(N3);
  world.planUntilIdle();
  expect(servingOldSlots(world)).toEqual([1, 3]);
});

test("the loss of a host without a replica cancels no stop", () => {
  const world = withUnconfirmedRoutes();
  startUpdate(world);
  world.lose(world.node("n4"));
  world.planUntilIdle();
  expect(servingOldSlots(world)).toEqual([2, 3]);
});

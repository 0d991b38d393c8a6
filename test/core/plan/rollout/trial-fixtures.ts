// Provides fixtures for canary and blue-green tests: a service with four replicas on three nodes, and a second version
// that runs next to it.

import { expect } from "vitest";
import type { Task } from "#core/model/records.ts";
import type { Rollout } from "#core/model/services/rollout.ts";
import type { UpdatePolicy, UpdateStrategy } from "#core/model/services/update-policy.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

export const four = { kind: "replicated", replicas: 4 } as const;
export const CANARY = { kind: "canary", canaries: { percent: 25 }, weight: 10 } as const satisfies UpdateStrategy;
export const GREEN: UpdateStrategy = { kind: "blue-green", holdMs: 0, keepMs: 60_000 };

export function running(): WorldModel {
  const world = new WorldModel();
  for (const name of ["n1", "n2", "n3"]) world.node(name);
  world.deploy("web", four, template());
  world.run(12_000);
  return world;
}

/** Deploys a second version with the given strategy, and advances time until its tasks are healthy. */
export function withSecondVersion(strategy: UpdateStrategy, update: Partial<UpdatePolicy> = {}): WorldModel {
  const world = running();
  world.deploy("web", four, template({ image: "web:v2" }), { strategy, ...update });
  world.run(3_000);
  return world;
}

export function rollout(world: WorldModel): Rollout {
  return world.state.rollout.get("web") ?? expect.fail("no rollout");
}

export function tasksOfVersion(world: WorldModel, version: number): readonly Task[] {
  return world.live("web").filter((task) => task.specVersion === version);
}

/** Returns the IDs of the tasks, sorted. */
export function ids(tasks: readonly Task[]): readonly string[] {
  return tasks.map((task) => task.id as string).sort();
}

export function weights(world: WorldModel, version: number): readonly number[] {
  return tasksOfVersion(world, version).map((task) => task.weight);
}

export function expectSteadyState(world: WorldModel): void {
  expect(world.plan()).toEqual([]);
}

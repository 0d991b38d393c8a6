// Provides fixtures for rollout tests: a service with three replicas on three nodes, and a placement constraint that
// none of the nodes meets.

import { template, WorldModel } from "#test/fakes/world-model.ts";

export const one = { kind: "replicated", replicas: 1 } as const;
export const three = { kind: "replicated", replicas: 3 } as const;

/** No node meets this constraint until a test adds one with the label. */
export const ON_SSD = {
  constraints: [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }],
  spreadOver: [],
  maxPerNode: 0,
  platforms: [],
} as const;

export function running(mode: Parameters<WorldModel["deploy"]>[1] = three): WorldModel {
  const world = new WorldModel();
  for (const name of ["n1", "n2", "n3"]) world.node(name);
  world.deploy("web", mode, template());
  world.run(12_000);
  return world;
}

export function versions(world: WorldModel): readonly number[] {
  return world
    .running("web")
    .map((task) => task.specVersion)
    .sort();
}

/** Such a task is not prepared: it gets no node until the task that it replaces has stopped. */
export const NEVER_TWICE = { onLeaseLost: "stop", leaseMs: 30_000 } as const;

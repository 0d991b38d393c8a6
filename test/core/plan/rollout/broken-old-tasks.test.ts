// Tests the limit of the rule that a rollout replaces all tasks at once if none of the old ones works.

import { expect, test } from "vitest";
import { template, WorldModel } from "#test/fakes/world-model.ts";

test("healthy old tasks whose replacements have failed keep running, although all other old tasks are broken", () => {
  const world = new WorldModel();
  world.node("n1");
  const mode = { kind: "replicated", replicas: 4 } as const;
  world.deploy("web", mode, template());
  world.run(12_000);
  for (const [id, version] of world.state.serviceVersion)
    world.state.serviceVersion.set(id, { ...version, stable: false });
  const oldTasks = world.live("web");
  const policy = { parallelism: 2, order: "stop-first", failureAction: "continue" } as const;
  world.deploy("web", mode, template({ image: "web:v2" }), policy);
  world.planUntilIdle();
  const prepared = world.live("web").filter(({ isPrepareOnly }) => isPrepareOnly === true);
  const healthyTasks = oldTasks.filter(({ id }) => prepared.some(({ replaces }) => replaces === id));
  for (const { id } of prepared) world.status(id, { state: "ready", attempt: 3 });
  for (const task of oldTasks) if (!healthyTasks.includes(task)) world.status(task.id, { healthy: false });
  world.planUntilIdle();
  expect(healthyTasks.map(({ id }) => world.live("web").some((task) => task.id === id))).toEqual([true, true]);
});

// Simulates a coordinator whose disk fills between a deployment and its plan.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Cluster } from "./world/cluster.ts";

test("a planner whose steps do not fit on the disk is not idle, and saves them when there is space again", () => {
  const cluster = new Cluster({ seed: "full disk", nodes: 1 });
  const { machine } = cluster;
  const { health } = machine.file;
  cluster.start();
  cluster.run(10_000);
  void machine.command((state, context) => {
    // The deployment itself is still written.
    cluster.simulation.scheduler.after(0, undefined, () => (machine.file.health = { ...health, isFull: true }));
    return deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]))(state, context);
  });
  const observe = (): unknown => [
    cluster.state.service.size,
    cluster.state.task.size,
    cluster.running?.coordinator.isIdle,
  ];
  cluster.run(2_500);
  expect(observe()).toEqual([1, 0, false]);
  machine.file.health = health;
  cluster.run(2_000);
  expect(observe()).toEqual([1, 1, true]);
});

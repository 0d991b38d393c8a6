// Tests redeploying an unchanged stack after its update failed.

import { expect, test } from "vitest";
import type { Command } from "#core/commands/base/command.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { applyChanges, type MutableState } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

function run<Result>(state: MutableState, command: Command<Result>) {
  const outcome = command(state, commandContext(1_000));
  applyChanges(state, outcome.changes);
  return outcome;
}

test("redeploying an unchanged stack retries a failed update, and further deploys change nothing", () => {
  const world = new WorldModel();
  world.node("n1");
  const shopOf = (image: string) => stackOf("shop", [serviceOf("shop", "web", { image, replicas: 1 })]);
  const stateNow = (): string | undefined => [...world.state.rollout.values()][0]?.state;
  run(world.state, deployStack(shopOf("web:v1")));
  world.run(12_000);
  world.missing.add("web:v2");
  run(world.state, deployStack(shopOf("web:v2")));
  world.run(5_000);
  expect(stateNow()).toBe("paused");
  world.missing.clear();
  const [again] = run(world.state, deployStack(shopOf("web:v2"))).result.steps;
  const failure = "paused: shop_web.1 on n1: image web:v2 was not found";
  expect(again).toMatchObject({ kind: "update", description: `its update is tried again (${failure})` });
  expect(run(world.state, deployStack(shopOf("web:v2"))).changes).toEqual([]);
  world.run(12_000);
  expect(stateNow()).toBe("completed");
  expect(run(world.state, deployStack(shopOf("web:v2"))).changes).toEqual([]);
});

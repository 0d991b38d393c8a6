// Tests functions during a cluster upgrade: which nodes run them, and when a new runtime replaces their tasks.

import { expect, test } from "vitest";
import type { NodeId } from "#core/base/ids.ts";
import { syncFunctionRuntime } from "#core/commands/services/function-runtime.ts";
import { updateService } from "#core/commands/services/services.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { FUNCTION_IMAGE } from "#core/model/functions/function.ts";
import { applyChanges } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

function cluster() {
  const world = new WorldModel();
  const [n1, n2] = [world.node("n1"), world.node("n2")];
  /** Reports the function runtime of a node and returns the resulting events. */
  const report = (id: NodeId, functionRuntime: string): readonly string[] => {
    const status = world.state.nodeStatus.get(id);
    if (status !== undefined)
      applyChanges(world.state, [{ op: "put", kind: "nodeStatus", record: { ...status, functionRuntime } }]);
    const { changes, events } = syncFunctionRuntime(world.state, 2_000);
    applyChanges(world.state, changes);
    expect(syncFunctionRuntime(world.state, 2_000).changes).toEqual([]);
    return events.map(({ type, subject }) => `${type} ${subject.name}`);
  };
  for (const id of [n1, n2]) report(id, "old");
  const services = [
    serviceOf("shop", "api", { image: FUNCTION_IMAGE, replicas: 2 }),
    serviceOf("shop", "web", { image: "web:v1", replicas: 1 }),
  ];
  applyChanges(world.state, deployStack(stackOf("shop", services))(world.state, commandContext(1_000)).changes);
  world.run(12_000);
  const tasks = () =>
    [...world.state.task.values()].filter(
      ({ desired, serviceId }) => desired === "running" && world.state.service.get(serviceId)?.name === "shop_api",
    );
  return { world, n1, n2, report, tasks };
}

test("no function is restarted while a node with an outdated agent would get no replacement", () => {
  const { world, n1, n2, report } = cluster();
  world.useOldAgent(n2);
  expect([...report(n1, "other"), ...report(n2, "other")]).toEqual([]);
});

test("once every node has a new version of the function runtime, each function is restarted exactly once and other services are not", () => {
  const { world, n1, n2, report, tasks } = cluster();
  const before = tasks().map(({ id }) => id);
  expect(report(n1, "new")).toEqual([]);
  expect(report(n2, "new")).toEqual(["service.restarted shop_api"]);
  world.run(12_000);
  expect(tasks().map(({ id }) => before.includes(id))).toEqual([false, false]);
});

test("the image of a function cannot be changed", () => {
  const update = updateService({ ref: "shop_api", patch: { image: "web:v2" } });
  expect(() => update(cluster().world.state, commandContext(2_000))).toThrow("it is a function");
});

test("a lost node does not delay the switch to a new function runtime", () => {
  const { world, n1, n2, report } = cluster();
  world.lose(n2);
  expect(report(n1, "new")).toEqual(["service.restarted shop_api"]);
});

test("switching to a new function runtime does not resume a function's paused update", () => {
  const { world, n1, n2, report } = cluster();
  world.missing.add(FUNCTION_IMAGE);
  for (const id of [n1, n2]) report(id, "broken");
  world.run(12_000);
  report(n1, "new");
  expect(report(n2, "new")).toEqual(["service.not_restarted shop_api"]);
});

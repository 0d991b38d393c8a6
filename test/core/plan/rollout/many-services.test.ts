// Tests that the work of one plan does not grow with the number of services times the number of tasks.

import { expect, test } from "vitest";
import { currentHistoryOf } from "#core/facts/stacks/deployment-history.ts";
import type { Task } from "#core/model/records.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

class CountingMap extends Map<string, Task> {
  passCount = 0;

  override values(): MapIterator<Task> {
    this.passCount += 1;
    return super.values();
  }
}

test("the outcome of a deployment of many services takes one pass over the tasks", () => {
  const model = new WorldModel();
  model.node("n1");
  for (let number = 1; number <= 10; number++)
    model.deploy(`s${number}`, { kind: "replicated", replicas: 1 }, template());
  model.run(60_000);
  const task = new CountingMap(model.state.task);
  const history = currentHistoryOf({ ...model.state, task }, "shop", [], [...model.state.service.values()]);
  expect(history.map(({ outcome }) => outcome)).toEqual(["succeeded"]);
  expect(task.passCount).toBe(1);
});

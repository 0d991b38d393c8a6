// Tests that one service cannot keep the planner from planning the others.

import { expect, test } from "vitest";
import { idSourceFrom } from "#core/base/ids.ts";
import type { PlacementSpec } from "#core/model/services/service-spec.ts";
import { plan, type PlanScope } from "#core/plan/plan.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const ONE = { kind: "replicated", replicas: 1 } as const;

/** Deploys the service `a` with these placement rules and an ordinary service `b`, and returns a function that plans. */
function planner(placement: Partial<PlacementSpec>, model = new WorldModel()) {
  model.node("n1");
  model.deploy("a", ONE, template({ placement: { ...template().placement, ...placement } }));
  model.deploy("b", ONE, template());
  return (scope: PlanScope = {}) => {
    const { steps } = plan(model.world(), model.nowMs, idSourceFrom("seed"), () => undefined, scope);
    return steps.flatMap((step) =>
      step.kind === "create" && step.task.nodeId !== undefined ? step.task.serviceId : [],
    );
  };
}

test.each(["constructor", "__proto__", "toString"])("the label name %s is one that no node has", (name) => {
  for (const attribute of [`node.labels.${name}`, `engine.labels.${name}`]) {
    expect(planner({ constraints: [{ attribute, operator: "==", value: "x" }] })()).toEqual(["b"]);
    expect(planner({ constraints: [{ attribute, operator: "exists", value: "" }] })()).toEqual(["b"]);
    expect(planner({ constraints: [{ attribute, operator: "!=", value: "x" }], spreadOver: [attribute] })()).toEqual([
      "a",
      "b",
    ]);
  }
  expect(planner({ platforms: [`linux/${name}`] })()).toEqual(["b"]);
});

test("if the planner fails for one service, it reports that service and plans the others", () => {
  const model = new WorldModel();
  const planWith = planner({ constraints: [null as never] }, model);
  expect(() => planWith()).toThrow("attribute");
  const failed: string[] = [];
  expect(planWith({ onServiceError: ({ name }) => void failed.push(name) })).toEqual(["b"]);
  expect(failed).toEqual(["a"]);
  model.deploy("a", ONE, template());
  expect(planWith()).toEqual(["a", "b"]);
});

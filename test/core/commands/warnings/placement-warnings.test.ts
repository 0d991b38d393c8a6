// Tests the warnings of a deploy whose placement requirements no node meets. Such a deploy is still accepted.

import { describe, expect, test } from "vitest";
import { placementWarnings } from "#core/commands/warnings/placement-warnings.ts";
import type { Constraint, PlacementSpec, ResourceAmounts } from "#core/model/services/service-spec.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { stackOf } from "#test/fakes/stacks.ts";
import { WorldModel } from "#test/fakes/world-model.ts";
import { placing } from "../../place/placing.ts";

function world(): WorldModel {
  const model = new WorldModel();
  model.node("n1", { disk: "ssd", zone: "a" });
  model.node("n2", { disk: "hdd" });
  return model;
}

function warningsFor(placement: Partial<PlacementSpec>, reserved: Partial<ResourceAmounts> = {}): readonly string[] {
  return placementWarnings(world().state, [serviceOf("shop", "web", { template: placing(placement, reserved) })]);
}

function singleConstraint(
  attribute: string,
  value: string,
  operator: Constraint["operator"] = "==",
): Partial<PlacementSpec> {
  return { constraints: [{ attribute, operator, value }] };
}

describe("placement warnings", () => {
  test.each([
    [
      "of a label that no node has, with the nearest",
      singleConstraint("node.labels.dsk", "ssd"),
      "no node meets 'node.labels.dsk == ssd'; did you mean label disk?",
    ],
    [
      "of a value that no node has, with the nearest",
      singleConstraint("node.labels.disk", "sdd"),
      "no node meets 'node.labels.disk == sdd'; did you mean ssd?",
    ],
    [
      "for a node that does not exist",
      singleConstraint("node.hostname", "n3"),
      "no node meets 'node.hostname == n3'; did you mean n1?",
    ],
    [
      "for a label with no similar one",
      singleConstraint("node.labels.gpu", "", "exists"),
      "no node meets 'node.labels.gpu exists'",
    ],
    [
      "of what to spread over",
      { spreadOver: ["node.labels.zon"] },
      "no node has label zon, so tasks cannot be spread by its values; did you mean label zone?",
    ],
    ["of a platform", { platforms: ["linux/arm64"] }, "no node can run linux/arm64"],
  ] as const)("a deploy warns when a placement rule matches no node (case: a warning %s)", (_, placement, sentence) => {
    expect(warningsFor(placement)).toEqual([`shop_web: ${sentence}`]);
  });

  test("a deploy warns of a generic resource that no node has, and shows the command that adds it", () => {
    expect(warningsFor({}, { generic: { gpu: 2 } })).toEqual([
      "shop_web: no node has 2 gpu: `davit node update NODE --generic gpu=2`",
    ]);
  });

  test("a deploy gives no placement warning if some node matches or if the cluster has no nodes yet", () => {
    expect(warningsFor(singleConstraint("node.labels.disk", "ssd"))).toEqual([]);
    expect(warningsFor(singleConstraint("node.labels.disk", "hdd", "!="))).toEqual([]);
    const nowhere = serviceOf("shop", "web", { template: placing(singleConstraint("node.labels.gpu", "1")) });
    expect(placementWarnings(new WorldModel().state, [nowhere])).toEqual([]);
  });

  test("placement warnings appear both in a dry run and in the real deploy", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    const stack = stackOf("shop", [
      serviceOf("shop", "web", { template: placing(singleConstraint("node.labels.gpu", "1")) }),
    ]);
    const sentence = "shop_web: no node meets 'node.labels.gpu == 1'";
    expect((await deploy(client, stack, { dryRun: true })).warnings).toEqual([sentence]);
    expect((await deploy(client, stack)).warnings).toEqual([sentence]);
  });
});

// Tests deployments in which a global service and a replicated service mount the same volume.

import { expect, test } from "vitest";
import { deployPartOfStack, deployStack } from "../../../../src/core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf, volumeOf } from "../../../fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

const REFUSAL = "would create an empty volume data on every node, and shop_db could start with one of them";
const database = (volume = "data") => serviceOf("shop", "db", { replicas: 1, volume });
const shipper = (stack: string, volume = "data") => serviceOf(stack, "shipper", { mode: { kind: "global" }, volume });

test("a global service of another stack may not mount a volume in which a database has data", () => {
  const { stack: _stack, ...volume } = volumeOf("logs", "data");
  const logs = { ...stackOf("logs", [shipper("logs")]), volumes: [{ ...volume, external: true }] };
  expect(() => new Shop().run(deployStack(logs))).toThrow(REFUSAL);
});

test("a global service of the same stack may not mount a volume in which a database has data", () => {
  const shop = new Shop();
  expect(() => shop.run(deployStack(stackOf("shop", [database(), shipper("shop")])))).toThrow(REFUSAL);
  expect(() => shop.run(deployPartOfStack(stackOf("shop", [shipper("shop")])))).toThrow(REFUSAL);
});

test("a stack whose global and replicated services share a volume from the start deploys again and again, with a warning", () => {
  const shop = new Shop();
  const stack = stackOf("shop", [database("logs"), shipper("shop", "logs")]);
  for (let round = 0; round < 2; round++) {
    const warnings = shop.run(deployStack(stack)).warnings.filter((text) => text.includes("separate data"));
    expect(warnings).toEqual([expect.stringContaining("shop_db gets other data when it changes to another node")]);
    shop.settle();
  }
});

test("a global service and a replicated service share an NFS volume without a warning", () => {
  const volumes = [{ ...volumeOf("shop", "share"), driverOpts: { type: "nfs", o: "addr=nas", device: ":/share" } }];
  const stack = { ...stackOf("shop", [database("share"), shipper("shop", "share")]), volumes };
  expect(new Shop().run(deployStack(stack)).warnings.join()).not.toContain("separate data");
});

// Tests stacks that mount another stack's volume as an external one.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf, withPerReplicaVolumes } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

function reader(volume: string) {
  const service = serviceOf("stage", "db", { replicas: 1, volume });
  const stack = stackOf("stage", [service]);
  return deployStack({ ...stack, volumes: stack.volumes.map((spec) => ({ ...spec, external: true })) });
}

test("a stack can mount one of another stack's per-replica volumes by its numbered name, but not by the name without a number", () => {
  const shop = new Shop();
  shop.run(deployStack(stackOf("ring", [withPerReplicaVolumes(serviceOf("ring", "db", { volume: "ring_data" }))])));
  shop.settle();
  expect(() => shop.run(reader("ring_data"))).toThrow("ring_data exists once for each replica");
  expect(shop.run(reader("ring_data.1")).stack).toBe("stage");
});

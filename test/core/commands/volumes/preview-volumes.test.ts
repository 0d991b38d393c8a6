// Tests a stack that mounts the volume of a preview.

import { expect, test } from "vitest";
import { deployStack } from "../../../../src/core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf, volumeOf } from "../../../fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

test("a deployment warns if it mounts a volume that is deleted when a preview expires", () => {
  const shop = new Shop();
  const blog = stackOf("blog", [serviceOf("blog", "web", { replicas: 1, volume: "data" })]);
  const warnings = (): string =>
    shop.run(deployStack({ ...blog, volumes: [{ ...volumeOf("blog", "data"), external: true }] })).warnings.join();
  expect(warnings()).not.toContain("preview");
  const { volume } = shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, expiresAtMs: shop.world.nowMs + 60_000 });
  expect(warnings()).toContain("volume data belongs to the preview shop");
});

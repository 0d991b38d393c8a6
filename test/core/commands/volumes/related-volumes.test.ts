// Tests that volumes which one service mounts together get the same node, even if other services use them first.

import { expect, test } from "vitest";
import { deployStack } from "../../../../src/core/commands/stacks/deploy-stack.ts";
import { scaleService } from "../../../../src/core/commands/services.ts";
import { planEmptyStart } from "../../../../src/core/commands/volumes/empty-start.ts";
import { findByNameOrId } from "../../../../src/core/commands/resolve.ts";
import type { ServiceSpec } from "../../../../src/core/model/service-spec.ts";
import { serviceOf, stackOf } from "../../../fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";
import { listsOf } from "../../../fakes/pins.ts";

function withVolumes(name: string, ...volumes: readonly string[]): ServiceSpec {
  const service = serviceOf("shop", name, { replicas: 1, volume: "data" });
  const { container } = service.template;
  const mounts = volumes.flatMap((volume) => container.mounts.map((one) => ({ ...one, volume, target: `/${volume}` })));
  return { ...service, template: { ...service.template, container: { ...container, mounts } } };
}

/** `db` has data already. `cache` is placed before `web`, which needs the volumes of both. */
function shopWithTwoVolumes(): Shop {
  const shop = new Shop();
  const services = [
    serviceOf("shop", "db", { replicas: 1, volume: "data" }),
    withVolumes("cache", "logs"),
    withVolumes("web", "data", "logs"),
  ];
  shop.run(deployStack(stackOf("shop", services)));
  shop.settle();
  return shop;
}

const nodesOfPins = ({ world }: Shop): readonly string[] =>
  [...world.state.volumePin.values().map((pin) => listsOf(pin))].map(({ nodeIds }) => nodeIds.join());

test("a new volume is created on the node of a volume that another service mounts together with it", () => {
  const shop = shopWithTwoVolumes();
  expect(nodesOfPins(shop)).toEqual([shop.dataNode, shop.dataNode]);
});

test("after `volume forget`, a service that mounts only that volume does not take it away from the other volumes", () => {
  const shop = shopWithTwoVolumes();
  const scale = (replicas: number): void => {
    for (const ref of ["shop_db", "shop_web"]) shop.run(scaleService({ ref, replicas }));
    shop.settle();
  };
  scale(0);
  shop.forget();
  scale(1);
  const { world } = shop;
  const volume = findByNameOrId("volume", world.state.volume.values(), "data");
  expect(nodesOfPins(shop)).toEqual(["", shop.dataNode]);
  expect(planEmptyStart(world.world(), world.nowMs, volume)?.nodeId).toBe(shop.dataNode);
});

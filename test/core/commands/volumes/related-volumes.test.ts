// Tests that volumes which one service mounts together get the same node, even if other services use them first.

import { expect, test } from "vitest";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { scaleService } from "#core/commands/services/services.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { planEmptyStart } from "#core/commands/volumes/empty-start.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { allLists } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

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
  allLists(world.state.volumePin).map(({ nodeIds }) => nodeIds.join());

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

test("a move is refused if `x-davit.with` would keep the service from its data, unless the partner moves too", () => {
  const moveWith = (partner: ServiceSpec) => {
    const shop = new Shop();
    const db = serviceOf("shop", "db", { replicas: 1, volume: "data" });
    const follower = withVolumes("web", "logs");
    const placement = { ...follower.template.placement, with: partner.name };
    shop.run(
      deployStack(stackOf("shop", [db, partner, { ...follower, template: { ...follower.template, placement } }])),
    );
    shop.settle();
    const { nodeId } =
      shop.world.state.task.values().find(({ volumes }) => volumes.includes("logs")) ?? expect.fail("no task");
    const node = [...shop.world.state.node.values()].find(({ id }) => id !== nodeId)?.name;
    return () => shop.run(moveVolume({ ref: "logs", node, worldOf: (state) => ({ ...shop.world.world(), state }) }));
  };
  expect(moveWith(serviceOf("shop", "cache", { replicas: 1 }))).toThrow("shop_web must run with shop_cache");
  expect(moveWith(withVolumes("cache", "logs"))).not.toThrow();
});

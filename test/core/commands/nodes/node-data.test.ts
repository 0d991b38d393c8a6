// Tests what happens to a volume's data when its node is removed, when the host rejoins, and when a user runs `davit
// volume forget`.

import { describe, expect, test } from "vitest";
import {
  volumesOnRemovedNodes,
  volumesOnlyOn,
  findFormerNode,
  reassignVolumeData,
} from "#core/commands/nodes/node-data.ts";
import { applyChanges } from "#core/model/world.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { Shop } from "../shop-with-data.ts";

const ADDRESS = { host: "10.0.0.99", port: 22 };

describe("removal of a node that has volume data", () => {
  test("when the node with a volume's data is removed, the service waits with a reason that names the volume, and does not start elsewhere without its data", () => {
    const shop = new Shop();
    expect(volumesOnlyOn(shop.world.state, shop.dataNode).map(({ name }) => name)).toEqual(["data"]);
    expect(shop.remove(shop.dataNode)).toEqual(["data"]);
    expect(shop.place).toBe(
      `volume data: its data is on ${shop.dataNode}, which was removed; \`davit node add\` brings the host back, \`davit status\` shows the ways to go on without it`,
    );
    expect(shop.world.state.removedNode.get(shop.dataNode)).toMatchObject({ name: shop.dataNode, cleanup: {} });
  });

  test("when a volume's node is removed, the volume is recreated on another node if its data was deleted or never written", () => {
    const deleted = new Shop();
    expect(deleted.remove(deleted.dataNode, ["data"])).toEqual([]);
    expect(deleted.place).toBe(deleted.other);
    const unused = new Shop();
    const { id } = unused.pin ?? expect.fail("no pin");
    unused.world.state.volumePin.set(id, pinFrom({ id, nodeIds: [unused.dataNode] }));
    expect(unused.remove(unused.dataNode)).toEqual([]);
    expect(unused.place).toBe(unused.other);
  });

  test("a global service continues with its volumes on the other nodes when one node is removed", () => {
    const shop = new Shop({ kind: "global" });
    expect(shop.remove(shop.dataNode)).toEqual([]);
    expect(shop.pin?.nodeIds).toEqual([shop.other]);
  });
});

describe("rejoin of a removed host", () => {
  const joinedAgain = (shop: Shop, hasVolume: boolean, formerId?: string): readonly string[] => {
    const { state } = shop.world;
    const former = formerId === undefined ? {} : { formerId };
    const removed = findFormerNode(state, { hostKey: `key of ${shop.dataNode}`, address: ADDRESS, ...former });
    if (removed === undefined) expect.fail("the host is not known again");
    expect(volumesOnRemovedNodes(state)).toEqual(["data"]);
    const id = shop.join("back", `key of ${shop.dataNode}`);
    const { changes, found } = reassignVolumeData(state, removed, id, new Map([["data", hasVolume]]));
    applyChanges(state, changes);
    shop.settle();
    return found;
  };

  test("when the removed host with a service's data rejoins, the service resumes with that data, even if the host's name and address have changed", () => {
    const shop = new Shop();
    shop.remove(shop.dataNode);
    expect(joinedAgain(shop, true)).toEqual(["data"]);
    expect(shop.place).toBe("back");
    expect(shop.pin).toEqual({ id: shop.pin?.id, nodeIds: ["back"], createdOnNodeIds: ["back"] });
    expect(shop.world.state.removedNode.size).toBe(0);
  });

  test("when a removed host rejoins without the volume's data, the service keeps waiting and says why", () => {
    const shop = new Shop();
    shop.remove(shop.dataNode);
    expect(joinedAgain(shop, false)).toEqual([]);
    expect(shop.place).toContain(
      `its data was on ${shop.dataNode}, which was removed, and the host joined again without it`,
    );
    shop.forget();
    expect([shop.other, "back"]).toContain(shop.place);
  });

  test("when several hosts share an SSH host key, a removed node is recognised only by its known address or its former node ID", () => {
    const shop = new Shop();
    const { state } = shop.world;
    shop.remove(shop.dataNode);
    const hostKey = `key of ${shop.dataNode}`;
    const address = state.removedNode.get(shop.dataNode)?.address ?? ADDRESS;
    shop.join("clone", hostKey);
    expect(findFormerNode(state, { hostKey, address: ADDRESS })).toBeUndefined();
    expect(findFormerNode(state, { hostKey, address })?.id).toBe(shop.dataNode);
    expect(findFormerNode(state, { hostKey: "new", address: ADDRESS, formerId: shop.dataNode })?.id).toBe(
      shop.dataNode,
    );
    expect(findFormerNode(state, { hostKey: "installed anew", address })?.id).toBe(shop.dataNode);
  });
});

describe("volume forget", () => {
  test("after `volume forget`, a service starts with an empty volume on another node, and the old data is reused only if the user selects the old node", () => {
    const shop = new Shop();
    shop.world.lose(shop.dataNode);
    shop.world.run(2_000);
    expect(shop.place).toBe(shop.dataNode);
    shop.forget();
    expect(shop.place).toBe(shop.other);
    expect(shop.pin).toMatchObject({
      nodeIds: [shop.other],
      createdOnNodeIds: [shop.other],
      staleNodeIds: [shop.dataNode],
    });
    shop.world.reconnect(shop.dataNode);
    shop.settle();
    shop.world.lose(shop.other);
    shop.forget();
    expect(shop.place).toContain("1 node has old data of volume data");
    shop.forget(shop.dataNode);
    expect(shop.place).toBe(shop.dataNode);
  });

  test("`volume forget` is rejected while a task uses the data", () => {
    const shop = new Shop();
    expect(() => shop.forget()).toThrow(
      expect.objectContaining({
        message: `cannot forget the data of data: shop_db.1 uses it on ${shop.dataNode}`,
        hint: `stop it first: \`davit service scale shop_db=0\`, or \`davit node drain ${shop.dataNode}\``,
      }),
    );
  });
});

// Tests the deletion of volume data when a stack is removed with its volumes. No data remains on any node, and no new
// volume starts with stale data.

import { describe, expect, test } from "vitest";
import { volumeDeletionViews } from "#api/views/volumes/volume-views.ts";
import { reassignVolumeData } from "#core/commands/nodes/node-data.ts";
import { removeNode } from "#core/commands/nodes/nodes.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { cancelDeletionOfLastCopy, deletionBlocker } from "#core/commands/volumes/delayed-deletions.ts";
import { recordDataDeleted, recordDeletionFailure } from "#core/commands/volumes/volume-deletions.ts";
import { importVolume } from "#core/commands/volumes/volume-transfers.ts";
import { removeStaleData, removeVolume } from "#core/commands/volumes/volumes.ts";
import type { PendingDataDeletion } from "#core/model/nodes/host-leftovers.ts";
import { applyChanges } from "#core/model/world.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

const REMOVE = removeStack({ name: "shop", volumes: true });

function copiesOf({ world }: Shop): readonly PendingDataDeletion[] {
  return world.state.volumeDeletion.get("data")?.targets ?? [];
}

describe("stack removal with volumes", () => {
  test("removing a stack with its volumes schedules the deletion of their data on every node, and records on which node the data was used", () => {
    const shop = new Shop();
    const { steps, warnings } = shop.run(REMOVE);
    expect(steps.at(-1)).toMatchObject({
      subject: { kind: "volume", name: "data" },
      description: `its data on ${shop.dataNode} is deleted`,
    });
    expect(warnings).toEqual([]);
    expect(copiesOf(shop)).toEqual([{ nodeId: shop.dataNode, isKnownToHaveData: true }, { nodeId: shop.other }]);
  });

  test("the removal of a volume that mounts a host folder says that the files stay", () => {
    const shop = new Shop();
    const { volume } = shop.world.state;
    const driverOpts = { type: "none", o: "bind", device: "/srv/data" };
    for (const one of volume.values()) volume.set(one.id, { ...one, driverOpts });
    expect(shop.run(REMOVE).steps.at(-1)?.description).toBe(
      "its files stay in /srv/data, and only the Docker volume on n1 is deleted",
    );
  });

  test("when a removed stack is deployed again, it does not start on a node until its old volume data there is deleted", () => {
    const shop = new Shop();
    shop.run(REMOVE);
    shop.settle();
    shop.run(recordDataDeleted("data", shop.other, false));
    shop.world.lose(shop.other);
    shop.deploy();
    expect(shop.place).toBe("1 node has old data of volume data to delete; 1 node is down");
    shop.run(recordDataDeleted("data", shop.dataNode, true));
    shop.settle();
    expect(shop.place).toBe(shop.dataNode);
    expect(shop.world.state.volumeDeletion.size).toBe(0);
  });

  test("volume data is deleted only when no task uses it and its node is reachable", () => {
    const shop = new Shop();
    shop.run(REMOVE);
    const hindrance = () => deletionBlocker(shop.world.world(), "data", { nodeId: shop.dataNode });
    expect(hindrance()).toBe("used");
    shop.settle();
    expect(hindrance()).toBeUndefined();
    shop.world.lose(shop.dataNode);
    expect(hindrance()).toBe("down");
  });

  test("a pending deletion of volume data on a removed node resumes when the host rejoins", () => {
    const shop = new Shop();
    shop.remove(shop.dataNode);
    shop.run(REMOVE);
    const { state } = shop.world;
    expect(deletionBlocker(shop.world.world(), "data", { nodeId: shop.dataNode })).toBe("removed");
    const removed = state.removedNode.get(shop.dataNode) ?? expect.fail("the node is forgotten");
    const id = shop.join("back");
    applyChanges(state, reassignVolumeData(state, removed, id, new Map([["data", true]])).changes);
    expect(copiesOf(shop)).toContainEqual({ nodeId: id, isKnownToHaveData: true, wasHostAway: true });
    expect(state.removedNode.size).toBe(0);
  });

  test("removing a node cancels a pending deletion of volume data there if the volume was never used on it or the data is already deleted", () => {
    const shop = new Shop();
    shop.run(REMOVE);
    shop.settle();
    shop.run(removeNode(shop.other));
    expect(copiesOf(shop)).toEqual([{ nodeId: shop.dataNode, isKnownToHaveData: true }]);
    shop.run(removeNode(shop.dataNode, { isHostCleaned: true, deletedVolumeNames: new Set(["data"]) }));
    expect([shop.world.state.volumeDeletion.size, shop.world.state.removedNode.size]).toEqual([0, 0]);
  });

  test("the data of an external volume is kept when its stack is removed with volumes", () => {
    const shop = new Shop();
    const volume = { name: "theirs", stack: "shop", driver: "local", driverOpts: {}, labels: {}, external: true };
    const stack = stackOf("shop", [serviceOf("shop", "db", { volume: "theirs" })]);
    shop.run(deployStack({ ...stack, volumes: [volume] }));
    shop.run(REMOVE);
    expect([...shop.world.state.volumeDeletion.keys()]).toEqual(["data"]);
  });

  test("a failed deletion of volume data is recorded only once for the same reason", () => {
    const shop = new Shop();
    shop.run(REMOVE);
    const kept = recordDeletionFailure("data", shop.dataNode, "container backup has it");
    expect(kept(shop.world.state).events).toHaveLength(1);
    shop.run(kept);
    expect(kept(shop.world.state).changes).toEqual([]);
    expect(copiesOf(shop)[0]?.failure).toBe("container backup has it");
  });
});

describe("stale volume data", () => {
  test("a volume's outdated data on a node is deleted on request, even before the volume is recreated, and the volume can then start empty there", () => {
    const shop = new Shop();
    shop.run(removeStaleData("data"));
    expect(copiesOf(shop)).toEqual([]);
    shop.world.lose(shop.dataNode);
    shop.world.lose(shop.other);
    shop.forget();
    expect(shop.pin).toMatchObject({ nodeIds: [], staleNodeIds: [shop.dataNode] });
    shop.run(removeStaleData("data"));
    expect(copiesOf(shop)).toEqual([{ nodeId: shop.dataNode, isKnownToHaveData: true, wasHostAway: true }]);
    shop.run(recordDataDeleted("data", shop.dataNode, true));
    shop.world.reconnect(shop.dataNode);
    shop.settle();
    expect(shop.place).toBe(shop.dataNode);
    expect(shop.pin).toEqual({
      id: shop.pin?.id,
      nodeIds: [shop.dataNode],
      createdOnNodeIds: [shop.dataNode],
      hasReplacedData: true,
    });
  });

  test("a volume's outdated data on a node can be deleted once the task that used it there has ended", () => {
    const shop = new Shop();
    shop.world.lose(shop.dataNode);
    shop.forget(shop.other);
    shop.settle();
    shop.world.reconnect(shop.dataNode);
    shop.settle();
    const hindrance = () => deletionBlocker(shop.world.world(), "data", { nodeId: shop.dataNode });
    shop.run(removeStaleData("data"));
    expect(hindrance()).toBe("used");
    shop.settle();
    expect(hindrance()).toBeUndefined();
    expect(shop.place).toBe(shop.other);
  });
});

test("an unused volume can be removed with or without its data", () => {
  for (const withData of [true, false]) {
    const shop = new Shop();
    shop.run(removeStack({ name: "shop", volumes: false }));
    shop.settle();
    shop.run(removeVolume("data", withData));
    expect(shop.world.state.volume.size).toBe(0);
    expect(copiesOf(shop)).toEqual(
      withData ? [{ nodeId: shop.dataNode, isKnownToHaveData: true }, { nodeId: shop.other }] : [],
    );
  }
});

/** Requests the deletion of the stale data on the first node, which is down. */
function shopWithPendingDeletion(): Shop {
  const shop = new Shop();
  shop.world.lose(shop.dataNode);
  shop.world.lose(shop.other);
  shop.forget();
  shop.run(removeStaleData("data"));
  return shop;
}

test("assigning a volume to a node cancels the pending deletion of the volume's data on that node", () => {
  const shop = shopWithPendingDeletion();
  shop.forget(shop.dataNode);
  expect(copiesOf(shop)).toEqual([]);
  shop.world.reconnect(shop.dataNode);
  shop.settle();
  expect(shop.place).toBe(shop.dataNode);
});

test("while a volume's data is being deleted on a node, the volume cannot be assigned to that node or imported there", () => {
  const shop = shopWithPendingDeletion();
  shop.world.reconnect(shop.dataNode);
  shop.settle();
  shop.settle();
  const reason = `its old data on ${shop.dataNode} is being deleted`;
  expect(() => shop.forget(shop.dataNode)).toThrow(reason);
  const upload = importVolume({ ref: "data", node: shop.dataNode, worldOf: () => shop.world.world() });
  expect(() => shop.run(upload)).toThrow(reason);
});

describe("an old copy that was pruned while its node was down", () => {
  function shopWithReturnedNode() {
    const shop = new Shop();
    shop.world.lose(shop.dataNode);
    shop.forget(shop.other);
    shop.run(removeStaleData("data"));
    shop.world.reconnect(shop.dataNode);
    shop.settle();
    shop.settle();
    const blocker = () => deletionBlocker(shop.world.world(), "data", { nodeId: shop.dataNode });
    const keep = () => shop.run(() => cancelDeletionOfLastCopy(shop.world.world(), "data", shop.dataNode));
    return { shop, blocker, keep };
  }

  test("an outdated copy of a volume is deleted if the node with the current data responds", () => {
    const { shop, blocker, keep } = shopWithReturnedNode();
    keep();
    expect([blocker(), copiesOf(shop).length]).toEqual([undefined, 1]);
  });

  test("the deletion of an outdated volume copy waits while davit does not know whether the node with the current data is alive", () => {
    const { shop, blocker, keep } = shopWithReturnedNode();
    shop.world.presence.set(shop.other, "silent");
    keep();
    expect([blocker(), copiesOf(shop).length]).toEqual(["last copy", 1]);
  });

  test("an outdated volume copy awaiting deletion is kept and listed again if the node with the current data is lost", () => {
    const { shop, keep } = shopWithReturnedNode();
    shop.world.lose(shop.other);
    keep();
    expect([copiesOf(shop), shop.pin?.staleNodeIds]).toEqual([[], [shop.dataNode]]);
  });

  test("the separate data of a global service on another node does not count as the current data", () => {
    const { shop, blocker, keep } = shopWithReturnedNode();
    const pin = shop.pin ?? expect.fail("the volume has no node");
    const nodeIds = [shop.other, shop.world.node("n9")];
    shop.world.state.volumePin.set(pin.id, pinFrom({ ...pin, nodeIds, tiedNodeIds: [shop.other] }));
    shop.world.lose(shop.other);
    expect(blocker()).toBe("last copy");
    keep();
    expect([copiesOf(shop), shop.pin?.staleNodeIds]).toEqual([[], [shop.dataNode]]);
  });

  test("davit cancels the deletion of a volume's outdated data and lists that data again if the current data was deleted outside davit", () => {
    const { shop, keep } = shopWithReturnedNode();
    const pin = shop.pin ?? expect.fail("the volume has no node");
    shop.world.state.volumePin.set(pin.id, pinFrom({ ...pin, isMissing: true }));
    keep();
    expect([copiesOf(shop), shop.pin?.staleNodeIds]).toEqual([[], [shop.dataNode]]);
  });
});

test("a removed volume's data is deleted even if a new volume with the same name is on a lost node", () => {
  const shop = new Shop();
  shop.world.lose(shop.dataNode);
  shop.run(REMOVE);
  shop.run(recordDataDeleted("data", shop.other, false));
  shop.settle();
  shop.deploy();
  expect(shop.place).toBe(shop.other);
  shop.world.reconnect(shop.dataNode);
  shop.settle();
  shop.settle();
  shop.world.lose(shop.other);
  expect(deletionBlocker(shop.world.world(), "data", { nodeId: shop.dataNode })).toBeUndefined();
});

test("a failed volume deletion on a node that is not known to have the volume's data is listed only while that node answers", () => {
  const shop = new Shop();
  const listedNodes = (): readonly string[] =>
    volumeDeletionViews(shop.world.world()).flatMap(({ nodes }) => nodes.map(({ node }) => node));
  shop.run(REMOVE);
  shop.run(recordDeletionFailure("data", shop.other, "no answer"));
  expect(listedNodes()).toEqual([shop.dataNode, shop.other]);
  shop.world.lose(shop.other);
  expect(listedNodes()).toEqual([shop.dataNode]);
});

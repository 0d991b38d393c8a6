// Tests moving a volume with its service. The service runs during the first copy, stops for the final sync, and starts
// on the target node. The source is kept until the data has arrived.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { backupReadiness } from "#core/commands/backups/due-backups.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import {
  cancelTransfer,
  beginCutover,
  nextTransferAction,
  completeTransfer,
  recordTransferFailure,
} from "#core/commands/volumes/transfer-stages.ts";
import { useVolumeData } from "#core/commands/volumes/use-volume-data.ts";
import { nextReplicaAction } from "#core/commands/volumes/volume-replicas.ts";
import { importVolume, moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import type { VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import type { State, World } from "#core/model/world.ts";
import { allLists } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

const worldOf =
  (shop: Shop) =>
  (state: State): World => ({ ...shop.world.world(), state });

function move(shop: Shop, node: string): VolumeTransfer | undefined {
  shop.run(moveVolume({ ref: "data", node, worldOf: worldOf(shop) }));
  return [...shop.world.state.volumeTransfer.values()][0];
}

function startMove(shop: Shop): VolumeTransfer {
  const transfer = move(shop, shop.other);
  if (transfer === undefined) expect.fail("nothing moves");
  return transfer;
}

function stage(shop: Shop): string {
  const [transfer] = shop.world.state.volumeTransfer.values();
  return transfer === undefined ? "none" : nextTransferAction(shop.world.world(), transfer).kind;
}

function hold(shop: Shop, { id }: VolumeTransfer): void {
  shop.run(beginCutover(id, worldOf(shop), shop.world.nowMs));
  shop.settle();
}

describe("volume move", () => {
  test("a volume move keeps the service running during the first copy, stops it for the final sync, and starts it on the target node", () => {
    const shop = new Shop();
    const transfer = startMove(shop);
    shop.settle();
    expect([stage(shop), shop.place]).toEqual(["copy", shop.dataNode]);
    shop.run(beginCutover(transfer.id, worldOf(shop), shop.world.nowMs));
    expect(stage(shop)).toBe("wait");
    shop.settle();
    expect([stage(shop), shop.place]).toEqual(["activate", `volume data moves to ${shop.other}`]);
    shop.run(completeTransfer(transfer.id));
    shop.settle();
    expect([stage(shop), shop.place]).toEqual(["none", shop.other]);
    expect(shop.pin).toMatchObject({
      nodeIds: [shop.other],
      createdOnNodeIds: [shop.other],
      staleNodeIds: [shop.dataNode],
    });
  });

  test("a volume move stops the service's only task without draining its connections", () => {
    const shop = new Shop();
    const [task] = shop.world.state.task.values();
    hold(shop, startMove(shop));
    expect(shop.world.state.task.get(task?.id ?? "")).toMatchObject({ isLastServing: true });
  });

  test("on a node with a davit 0.2.0 agent, a volume move or import is refused, and a move in progress lets its service run again and waits", () => {
    const shop = new Shop();
    const transfer = startMove(shop);
    hold(shop, transfer);
    shop.world.useOldAgent(shop.dataNode, 4);
    expect(stage(shop)).toBe("unlock");
    shop.run(recordTransferFailure(transfer.id, "too old"));
    expect(stage(shop)).toBe("wait");
    shop.run(cancelTransfer(transfer.id, "cancelled"));
    expect(() => startMove(shop)).toThrow("too old to copy data");
    expect(() => shop.run(importVolume({ ref: "data", worldOf: worldOf(shop) }))).toThrow("too old to copy data");
  });

  test("when a volume move fails after the service has stopped, the service resumes on the source node", () => {
    const shop = new Shop();
    const transfer = startMove(shop);
    hold(shop, transfer);
    shop.run(recordTransferFailure(transfer.id, "no answer"));
    shop.settle();
    expect([stage(shop), shop.place]).toEqual(["copy", shop.dataNode]);
    expect(shop.world.state.volumeTransfer.get(transfer.id)).toMatchObject({ lastError: "no answer" });
  });

  test("a volume move waits and the service resumes when the target node is lost; the move ends if the volume's data is no longer assigned to a node", () => {
    const shop = new Shop();
    const transfer = startMove(shop);
    hold(shop, transfer);
    shop.world.lose(shop.other);
    expect(stage(shop)).toBe("unlock");
    shop.run(recordTransferFailure(transfer.id, "away"));
    expect(stage(shop)).toBe("wait");
    shop.forget(shop.dataNode);
    shop.world.state.volumePin.clear();
    expect(stage(shop)).toBe("cancel");
  });

  test("requesting the same volume move again continues it, and requesting a move back to the source node cancels it", () => {
    const shop = new Shop();
    const transfer = startMove(shop);
    expect(move(shop, shop.other)).toBe(transfer);
    move(shop, shop.dataNode);
    expect(stage(shop)).toBe("none");
    expect(shop.pin).toMatchObject({ nodeIds: [shop.dataNode] });
  });

  test("a volume move is rejected if the service cannot run on the target node or that node does not answer", () => {
    const shop = new Shop();
    const other = shop.world.state.node.get(shop.other);
    if (other === undefined) expect.fail("there is no other node");
    shop.world.state.node.set(shop.other, { ...other, availability: "drain" });
    expect(() => move(shop, shop.other)).toThrow(/shop_db cannot run there: .*draining/);
    shop.world.state.node.set(shop.other, other);
    shop.world.lose(shop.other);
    expect(() => move(shop, shop.other)).toThrow(`${shop.other} does not answer`);
  });
});

describe("backups and the second copy during a transfer", () => {
  const WAITING = { copy: "wait", backup: "wait", verify: "wait", restore: "wait" };
  const CONTINUING = { copy: "copy", backup: "proceed", verify: "proceed", restore: "fail" };

  function protectedShop(): { readonly shop: Shop; readonly nextSteps: () => Record<string, string> } {
    const shop = new Shop();
    const nodeId = shop.join("n3");
    const [volume] = shop.world.state.volume.values();
    if (volume === undefined) expect.fail("there is no volume");
    const { id } = volume;
    shop.world.state.volume.set(id, { ...volume, copy: {}, backup: { repository: "n3:/srv/backups" } });
    const nextSteps = (): Record<string, string> => {
      const world = shop.world.world();
      const readiness = (kind: "backup" | "verify" | "restore"): string =>
        backupReadiness(world, { id }, { id: asId("run"), kind, requestedAtMs: 0 }).kind;
      const copy = nextReplicaAction(world, { id, volumeIds: [id], nodeId }, shop.world.nowMs).kind;
      return { copy, backup: readiness("backup"), verify: readiness("verify"), restore: readiness("restore") };
    };
    return { shop, nextSteps };
  }

  test("they wait while a move copies data or stops the service, and continue while its target is lost", () => {
    const { shop, nextSteps } = protectedShop();
    const transfer = startMove(shop);
    expect(nextSteps()).toEqual(WAITING);
    shop.run(beginCutover(transfer.id, worldOf(shop), shop.world.nowMs));
    expect([stage(shop), nextSteps()]).toEqual(["wait", WAITING]);
    shop.world.lose(shop.other);
    shop.run(recordTransferFailure(transfer.id, "away"));
    expect(nextSteps()).toEqual(CONTINUING);
  });

  test("they continue while a move waits for the upgrade of its target", () => {
    const { shop, nextSteps } = protectedShop();
    startMove(shop);
    shop.world.useOldAgent(shop.other, 4);
    expect(nextSteps()).toEqual(CONTINUING);
  });

  test("they continue while a move waits for a container of `davit run`", () => {
    const { shop, nextSteps } = protectedShop();
    startMove(shop);
    const { service } = shop.world.state;
    for (const record of service.values()) service.set(record.id, { ...record, oneOffSourceId: record.id });
    expect(nextSteps()).toEqual(CONTINUING);
  });

  test("they wait for new data on the volume's node, but not for new data on another node that is lost", () => {
    const { shop, nextSteps } = protectedShop();
    shop.run(importVolume({ ref: "data", worldOf: worldOf(shop) }));
    expect([stage(shop), nextSteps()]).toEqual(["wait", WAITING]);
    const { volumeTransfer } = shop.world.state;
    for (const record of volumeTransfer.values())
      volumeTransfer.set(record.id, { ...record, to: shop.other, replacedNodeId: shop.dataNode });
    shop.world.lose(shop.other);
    expect(nextSteps()).toEqual(CONTINUING);
  });
});

test("a volume move ends when its target node is confirmed dead", () => {
  const shop = new Shop();
  startMove(shop);
  shop.world.lose(shop.other);
  expect(stage(shop)).toBe("wait");
  const target = shop.world.state.node.get(shop.other);
  if (target === undefined) expect.fail("there is no other node");
  shop.world.state.node.set(target.id, { ...target, confirmedDeadAtMs: shop.world.nowMs });
  expect(stage(shop)).toBe("cancel");
});

test("imported data replaces the data of a volume while its service is stopped", () => {
  const shop = new Shop();
  shop.run(importVolume({ ref: "data", worldOf: worldOf(shop) }));
  expect(stage(shop)).toBe("wait");
  shop.settle();
  expect([stage(shop), shop.place]).toEqual(["activate", "volume data gets new data"]);
  const [transfer] = shop.world.state.volumeTransfer.values();
  if (transfer === undefined) expect.fail("nothing arrives");
  shop.run(recordTransferFailure(transfer.id, "no answer"));
  expect(stage(shop)).toBe("activate");
  shop.run(completeTransfer(transfer.id));
  shop.settle();
  expect(shop.place).toBe(shop.dataNode);
  expect(() => shop.run(importVolume({ ref: "data", node: shop.other, worldOf: worldOf(shop) }))).toThrow(
    `its data is on ${shop.dataNode}`,
  );
  shop.run(cancelTransfer(transfer.id, "twice"));
  expect(shop.place).toBe(shop.dataNode);
});

test("a volume move ends when its source node is removed", () => {
  const shop = new Shop();
  startMove(shop);
  shop.remove(shop.dataNode);
  expect(stage(shop)).toBe("cancel");
});

test("`volume use` brings back the old copies of both volumes of a service after both were forgotten", () => {
  const shop = new Shop();
  const db = serviceOf("shop", "db", { replicas: 1, volume: "data" });
  const { container } = db.template;
  const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "logs", target: "/logs" }]);
  shop.run(
    deployStack(stackOf("shop", [{ ...db, template: { ...db.template, container: { ...container, mounts } } }])),
  );
  shop.settle();
  shop.settle();
  const volumeNamesOnNode = new Set(["data", "logs"]);
  for (const ref of volumeNamesOnNode) shop.run(abandonVolumeData({ ref, isConnected: () => false }));
  shop.run(useVolumeData({ ref: "data", node: shop.dataNode, worldOf: worldOf(shop), volumeNamesOnNode }));
  shop.settle();
  const pins = allLists(shop.world.state.volumePin);
  expect(pins.map(({ createdOnNodeIds }) => createdOnNodeIds)).toEqual([[shop.dataNode], [shop.dataNode]]);
  expect(shop.place).toBe(shop.dataNode);
});

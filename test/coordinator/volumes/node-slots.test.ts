// Tests how backups, restores, moves and deletions share the streams of one node.

import { expect, test, vi } from "vitest";
import { NodeSlots, slotsFor } from "#coordinator/volumes/node-slots.ts";
import { createToken } from "#core/commands/access/tokens.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { settle } from "#test/fakes/fake-clock.ts";

const CONFINED = ["a", "b", "c", "d", "e", "f"];

function setUp() {
  const shop = new Shop();
  for (const stack of CONFINED) shop.run(createToken({ name: stack, role: "deployer", stack, confined: true }));
  const { state } = shop.world;
  const onFree = vi.fn<() => void>();
  const nodeSlots = new NodeSlots(onFree);
  const { promise, resolve: endAll } = Promise.withResolvers<void>();
  /** Starts operations until one must wait, and returns how many have started. */
  const fill = (kind: Parameters<typeof slotsFor>[1], stack: string): number => {
    const slots = slotsFor(state, kind, stack, [state.node.get(shop.dataNode)]);
    let count = 0;
    for (; nodeSlots.findFull(slots) === undefined; count++) void nodeSlots.during(slots, () => promise);
    return count;
  };
  const restoreSlots = slotsFor(state, "restores", "shop", [state.node.get(shop.dataNode)]);
  return { fill, endAll, onFree, nodeSlots, restoreSlots };
}

test("all confined tokens together leave room on a node for other stacks, and all work leaves room for restores", () => {
  const { fill } = setUp();
  expect(CONFINED.map((stack) => fill("backups", stack))).toEqual([4, 4, 4, 4, 4, 0]);
  expect(fill("moves", "a")).toBe(0);
  expect([fill("backups", "shop"), fill("moves", "shop"), fill("deletions", "shop")]).toEqual([16, 4, 0]);
  expect([fill("restores", "a"), fill("restores", "b"), fill("restores", "shop")]).toEqual([4, 0, 4]);
});

test("one confined token cannot keep the backups of another waiting", () => {
  const { fill } = setUp();
  for (const kind of ["backups", "restores", "moves", "deletions"] as const) fill(kind, "a");
  expect(fill("backups", "b")).toBe(4);
});

test("work that waits for a node is woken when other work ends", async () => {
  const { fill, endAll, onFree } = setUp();
  fill("backups", "shop");
  endAll();
  await settle();
  expect(onFree).toHaveBeenCalledOnce();
  expect(fill("backups", "shop")).toBe(16);
});

test("operations that wait for a slot start when one is free, and a cancelled one never starts", async () => {
  const { fill, endAll, nodeSlots, restoreSlots } = setUp();
  fill("restores", "shop");
  const [cancelled, wanted] = [new AbortController(), new AbortController()];
  const operation = vi.fn<() => Promise<void>>(() => new Promise(() => {}));
  const waiting = nodeSlots.whenFree(restoreSlots, cancelled.signal, operation);
  for (let count = 0; count < 20; count++) void nodeSlots.whenFree(restoreSlots, wanted.signal, operation);
  cancelled.abort(new Error("cancelled"));
  await expect(waiting).rejects.toThrow("cancelled");
  expect(operation).not.toHaveBeenCalled();
  endAll();
  await settle();
  expect(operation).toHaveBeenCalledTimes(16);
});

// Tests what davit says when a service changes between two volumes at the same path.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { removeVolume } from "#core/commands/volumes/volumes.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

function dangersOf({ world }: Shop, stack: StackSpec) {
  return deployStack(stack)(world.state, commandContext(world.nowMs)).dangers?.map(({ message }) => message);
}

test.each([
  ["renamed", [expect.stringContaining("shop_db uses the volume data again instead of renamed")]],
  ["data", []],
])(
  "a stack rollback warns only if it switches a service back to a different volume (current volume: %s)",
  (volume, warnings) => {
    const shop = new Shop();
    shop.run(deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 1, image: "db:v2", volume })])));
    shop.settle();
    expect(shop.run(rollbackStack("shop")).warnings).toEqual(warnings);
  },
);

test("it is a danger if a service gets another volume at the same path, although the stack still declares both", () => {
  const next = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "other" })]);
  const dangers = dangersOf(new Shop(), { ...next, volumes: [...next.volumes, volumeOf("shop", "data")] });
  expect(dangers).toEqual([expect.stringContaining("shop_db gets the volume other instead of data")]);
});

test.each([
  [(path: string) => `${path}x`, 1],
  [(path: string) => `${path}/`, 0],
])("a deployment and a rollback say if the path of a volume is left without a mount (case %#)", (change, count) => {
  const db = serviceOf("shop", "db", { replicas: 1, volume: "data" });
  const { container } = db.template;
  const mounts = container.mounts.map((mount) => ({ ...mount, target: change(mount.target) }));
  const shop = new Shop();
  const changed = { ...db, template: { ...db.template, container: { ...container, mounts } } };
  const expected = Array.from({ length: count }, () =>
    expect.stringMatching(/no longer has the volume data at .* lost with each task/),
  );
  expect(dangersOf(shop, stackOf("shop", [changed]))).toEqual(expected);
  shop.run(deployStack(stackOf("shop", [changed])));
  shop.settle();
  expect(shop.run(rollbackStack("shop")).warnings).toEqual(expected);
});

test("a deployment that renames a volume says which service starts without the earlier data", () => {
  const next = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "other" })]);
  expect(dangersOf(new Shop(), next)?.join()).toContain("shop_db gets the volume other instead of data");
});

test("a volume that has data already takes the place of another without a danger", () => {
  const shop = new Shop();
  const [volume] = shop.addVolumes(1);
  const next = stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: volume ?? "" })]);
  expect(dangersOf(shop, next)).toEqual([]);
  expect(shop.run(deployStack(next)).warnings.join()).toContain("instead of data");
});

test("it is a danger if a new volume hides files of another, and if a mount is dropped with its volume", () => {
  const db = serviceOf("shop", "db", { replicas: 1, volume: "data" });
  const { container } = db.template;
  const inner = container.mounts.map((mount) => ({ ...mount, volume: "up", target: `${mount.target}/up` }));
  const withMounts = (mounts: typeof container.mounts) =>
    stackOf("shop", [{ ...db, template: { ...db.template, container: { ...container, mounts } } }]);
  expect(dangersOf(new Shop(), withMounts([...container.mounts, ...inner]))?.join()).toContain("are hidden");
  expect(dangersOf(new Shop(), withMounts([]))?.join()).toContain("no longer has the volume data");
});

test("an automatic rollback says that the writes of the failed version stay in another volume", () => {
  const shop = new Shop();
  shop.world.run(60_000);
  shop.world.broken.add("db:v2");
  const db = serviceOf("shop", "db", { replicas: 1, image: "db:v2", volume: "renamed" });
  shop.run(deployStack(stackOf("shop", [{ ...db, update: { ...db.update, failureAction: "rollback" } }])));
  shop.world.run(60_000);
  const [service] = shop.world.state.service.values();
  expect(service?.changeReason).toContain("shop_db uses the volume data again instead of renamed");
});

test("an update that fails after the earlier version's volume was removed pauses, and says why it is not rolled back", () => {
  const shop = new Shop();
  shop.world.run(60_000);
  const db = serviceOf("shop", "db", { replicas: 1, image: "db:v2", volume: "renamed" });
  const update = { ...db.update, failureAction: "rollback", monitorMs: 3_600_000 } as const;
  shop.run(deployStack(stackOf("shop", [{ ...db, update }])));
  shop.world.run(60_000);
  shop.run(removeVolume("data", true));
  for (const { id, desired } of shop.world.state.task.values())
    if (desired === "running") shop.world.status(id, { state: "failed", exitCode: 1, exhausted: true });
  shop.world.run(60_000);
  expect([...shop.world.state.rollout.values()]).toMatchObject([
    { state: "paused", message: expect.stringContaining("version 1, which needs the removed volume data") },
  ]);
  expect(
    shop.world.state.task.values().some((task) => task.desired === "running" && task.volumes.includes("data")),
  ).toBe(false);
});

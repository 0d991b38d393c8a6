// Tests that a restore of the coordinator gives a confined token neither another stack's data nor a way onto a host.

import { expect, test } from "vitest";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { checkTaskAccess, checkVolumeAccess, confine } from "#core/confinement/confine.ts";
import { volumeBlockReason } from "#core/facts/volumes/blocked-volumes.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, copyState } from "#core/model/world.ts";
import { blockVolumesUntilReported } from "#core/restore/block-volumes.ts";
import { reconcileInventories } from "#core/volume-history/reconcile-inventories.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { listsOf } from "#test/fakes/pins.ts";
import { serviceOf, stackOf, volumeOf, withPerReplicaVolumes } from "#test/fakes/stacks.ts";
import type { WorldModel } from "#test/fakes/world-model.ts";
import { apply, clusterOf as modelOf, lacking, restore } from "./restored-world.ts";

function withStack(service: ServiceSpec, isConfined = true): WorldModel {
  const world = modelOf(2);
  if (isConfined)
    world.state.userToken.set("ci", { id: "ci", stack: "shop", role: "deployer", confined: true } as never);
  apply(world, deployStack(stackOf("shop", [service])));
  return world;
}

/** A Docker volume with data of `volume` that `users` have started with. */
function stored(name: string, users: readonly string[], volume = name) {
  const stacks = users.map((service) => service.replace(/_db$/, ""));
  const lineage = { generation: name, supersedes: [] };
  return { name, labels: {}, history: { volume, dataId: name, lineage, role: "primary", stacks } } as const;
}

/** Lets n1 report these volumes to a restored coordinator, before n2 answers. Returns the volumes that the stack shop has then. */
function ownedAfter({ state, nowMs }: WorldModel, ...volumes: readonly ReturnType<typeof stored>[]): string[] {
  applyChanges(state, blockVolumesUntilReported(state, new Map(), { changes: [], notes: [] }).changes);
  const [inventories, context] = [new Map(), commandContext(nowMs)];
  for (const [node, reported] of Object.entries({ n1: volumes, n2: [] })) {
    inventories.set(node, new Map(reported.map((volume) => [volume.name, volume])));
    applyChanges(state, reconcileInventories(state, inventories, context).changes);
  }
  return [...state.volume.values()].filter(({ stack }) => stack === "shop").map(({ name }) => name);
}

const idle = (volume: string) => serviceOf("shop", "db", { replicas: 0, volume });

test.each([
  ["loses it if another stack has used it", "shop_a_data", ["shop_a_db"], true, false],
  ["keeps it if its own service has used it", "shop_a_data", ["shop_a_db", "shop_db"], true, true],
  ["loses imported data under a name that fits another stack", "shop_a_data", [], true, false],
  ["keeps imported data under a name that fits only itself", "shop_data", [], true, true],
  ["keeps imported data if it has no confined token", "shop_a_data", [], false, true],
])("a restored stack whose volume had no data in the backup %s", (_title, name, users, isConfined, keeps) => {
  const replaced = `${name}.replaced-1`;
  const owned = ownedAfter(withStack(idle(name), isConfined), stored(name, users), stored(replaced, users, name));
  expect(owned).toEqual(keeps ? [name, replaced] : []);
});

test("a restored stack loses all volumes of its replicas, and their template, if another stack has used one", () => {
  const service = withPerReplicaVolumes(serviceOf("shop", "db", { replicas: 2, volume: "shop_a_data" }));
  expect(ownedAfter(withStack(service), stored("shop_a_data.1", ["shop_db"]))).toHaveLength(3);
  expect(ownedAfter(withStack(service), stored("shop_a_data.7", ["shop_a_db"]))).toEqual([]);
});

test.each([true, false])(
  "a restore ends backups with a token's commands only if the service has since got a folder of the host (%s)",
  (hasBind) => {
    const service = serviceOf("shop", "db", { replicas: 1, volume: "shop_data" });
    const now = withStack(service);
    const backup = copyState(now.state);
    for (const volume of backup.volume.values())
      backup.volume.set(volume.id, {
        ...volume,
        backup: { repository: "/b", before: ["cat", "/host/file"] },
        hasCommandsFromConfinedToken: true,
      } as never);
    const { container } = service.template;
    const bind = { kind: "bind", source: "/srv", target: "/host", readOnly: false } as const;
    const changed = { ...container, image: "db:2", mounts: [...container.mounts, ...(hasBind ? [bind] : [])] };
    apply(now, deployStack(stackOf("shop", [{ ...service, template: { ...service.template, container: changed } }])));
    now.run(60_000);
    const { world, notes } = restore(now, backup);
    expect([...world.state.volume.values()].map((volume) => volume.backup === undefined)).toEqual([hasBind]);
    expect(notes.join().includes("shop_data is not backed up until you deploy")).toBe(hasBind);
    expect(lacking(world).join().includes("shop_data is no longer backed up")).toBe(hasBind);
  },
);

test("after a restore, a token's old service stays off a volume that was created again as a folder of the host, and so does the token", () => {
  const service = serviceOf("shop", "db", { replicas: 1, volume: "shop_data" });
  const now = withStack(service);
  const backup = copyState(now.state);
  apply(now, removeStack({ name: "shop", volumes: true }));
  now.run(60_000);
  now.state.volumeDeletion.clear();
  const driverOpts = { type: "none", o: "bind", device: "/srv" };
  apply(
    now,
    deployStack({
      ...stackOf("shop", [{ ...service, name: "shop_admin" }]),
      volumes: [{ ...volumeOf("shop", "shop_data"), driverOpts }],
    }),
  );
  now.run(60_000);
  const { world, notes } = restore(now, backup);
  const task = [...world.state.task.values()].find(({ desired }) => desired === "running") ?? expect.fail("no task");
  expect(() => checkTaskAccess({ token: "ci", pattern: "shop" }, world.state, task)).toThrow("driver_opts");
  world.run(60_000);
  const running = [...world.state.task.values()].filter(({ desired }) => desired === "running");
  expect(running.map(({ serviceId }) => world.state.service.get(serviceId)?.name)).toEqual(["shop_admin"]);
  expect(notes.join()).toContain("shop_db is stopped, because shop_data has other driver settings");
  expect(notes.join()).toContain("shop_data was created again with other driver settings");
});

test("a node that returns after it was confirmed dead is checked for reused names, and a token waits for that", () => {
  const world = withStack(serviceOf("shop", "db", { replicas: 1, volume: "shop_a_data" }));
  const { state } = world;
  const [volume = expect.fail("no volume")] = state.volume.values();
  const [lateId = expect.fail("no pin")] = listsOf(state.volumePin.get(volume.id))?.nodeIds ?? [];
  const [token, context] = [{ token: "ci", pattern: "shop" }, commandContext(world.nowMs)];
  const inventories = new Map();
  const reconcile = () => applyChanges(state, reconcileInventories(state, inventories, context).changes);
  applyChanges(state, blockVolumesUntilReported(state, new Map(), { changes: [], notes: [] }).changes);
  for (const node of state.node.values())
    if (node.id === lateId) state.node.set(node.id, { ...node, confirmedDeadAtMs: world.nowMs });
    else inventories.set(node.id, new Map());
  reconcile();
  const removal = confine(token, removeStack({ name: "shop", volumes: true }));
  expect(() => removal(state, context)).toThrow("has not listed its volumes");
  expect(() => checkVolumeAccess(token, state, volume)).toThrow("has not listed its volumes");
  inventories.set(lateId, new Map([["shop_a_data", stored("shop_a_data", ["shop_a_db"])]]));
  reconcile();
  expect(state.volume.get(volume.id)?.stack).toBeUndefined();
  expect(volumeBlockReason(state, volume)?.reason).toContain("the data of another stack");
});

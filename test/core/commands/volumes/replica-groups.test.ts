// Tests the second copy of a service that mounts two volumes, when the service comes and goes.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import { planVolumeReplicas } from "#core/commands/volumes/volume-replicas.ts";
import { applyChanges } from "#core/model/world.ts";
import { listsOf, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

const [N1, N2, N3] = [asId<"node">("n1"), asId<"node">("n2"), asId<"node">("n3")];

/** A database on n1 with the volumes `data` and `logs`, which both ask for a second copy. */
function twoVolumes() {
  const shop = new Shop();
  shop.join("n3");
  const db = serviceOf("shop", "db", { replicas: 1, volume: "data" });
  const { container } = db.template;
  const mounts = container.mounts.flatMap((mount) => [mount, { ...mount, volume: "logs", target: "/logs" }]);
  const stack = stackOf("shop", [{ ...db, template: { ...db.template, container: { ...container, mounts } } }]);
  shop.run(deployStack({ ...stack, volumes: stack.volumes.map((volume) => ({ ...volume, copy: {} })) }));
  for (let round = 0; round < 4; round++) shop.settle();
  const { state } = shop.world;
  const [data = expect.fail("no data"), logs = expect.fail("no logs")] = [...state.volume.values()].map(({ id }) => id);
  const plan = () => {
    applyChanges(state, planVolumeReplicas(shop.world.world(), shop.world.nowMs));
    return [...state.volumeReplica.values()];
  };
  return { shop, state, data, logs, plan };
}

test("the second copy of a group of two volumes stays complete when the stack is removed but its volumes are kept", () => {
  const { shop, state, data, logs, plan } = twoVolumes();
  const replica = { id: data, volumeIds: [data, logs], nodeId: N2, snapshotAtMs: 5 };
  state.volumeReplica.set(data, replica);
  shop.run(removeStack({ name: "shop", volumes: false }));
  expect(plan()).toEqual([replica]);
});

test("two volumes' separate replicas merge into one group when a service mounts both volumes, but not while one volume's data is missing", () => {
  const { state, data, logs, plan } = twoVolumes();
  const separate = [
    { id: data, volumeIds: [data], nodeId: N2, snapshotAtMs: 5 },
    { id: logs, volumeIds: [logs], nodeId: N3, snapshotAtMs: 5 },
  ];
  for (const replica of separate) state.volumeReplica.set(replica.id, replica);
  const pin = listsOf(state.volumePin.get(logs)) ?? expect.fail("no pin");
  state.volumePin.set(logs, pinFrom({ ...pin, isMissing: true }));
  expect(plan()).toEqual(separate);
  state.volumePin.set(logs, pinFrom(pin));
  expect(plan()).toEqual([{ id: data, volumeIds: [data, logs], nodeId: N2 }]);
});

test("a volume replica can be promoted even if the service's other volume is on another node", () => {
  const { shop, state, data, logs } = twoVolumes();
  state.volumeReplica.set(logs, { id: logs, volumeIds: [logs], nodeId: N3, snapshotAtMs: 5 });
  state.volumePin.set(data, pinFrom({ id: data, nodeIds: [N2], createdOnNodeIds: [N2] }));
  shop.world.lose(N1);
  shop.run(promoteVolumeReplica("logs", (current) => ({ ...shop.world.world(), state: current })));
  expect([data, logs].map((id) => listsOf(state.volumePin.get(id))?.nodeIds)).toEqual([[N2], [N3]]);
});
test.each([
  [{}, N3],
  [{ snapshotAtMs: 5 }, N2],
])(
  "a volume's second copy on a lost node is reassigned to another node only if the copy is incomplete (%j)",
  (fields, nodeId) => {
    const { shop, state, data, logs, plan } = twoVolumes();
    state.volumeReplica.set(data, { id: data, volumeIds: [data, logs], nodeId: N2, ...fields });
    shop.world.lose(N2);
    expect(plan()).toMatchObject([{ nodeId }]);
  },
);

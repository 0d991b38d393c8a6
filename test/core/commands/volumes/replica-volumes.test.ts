// Tests per-replica volumes. Each replica keeps its own volume across updates, drains, lost nodes, and scaling down and
// up again.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import type { Command } from "#core/commands/base/command.ts";
import { scaleService } from "#core/commands/services/services.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { removeVolume } from "#core/commands/volumes/volumes.ts";
import type { ServiceSpec, StackSpec, VolumeSpec } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import { recordUsedCopies } from "#core/volumes/used-copies.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { listsOf } from "#test/fakes/pins.ts";
import { serviceOf, stackOf, withPerReplicaVolumes } from "#test/fakes/stacks.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";
import { anyEvent, RandomScenario } from "../../plan/random-scenario.ts";

class Shop {
  readonly world = new WorldModel();

  constructor(nodes: number) {
    for (let number = 1; number <= nodes; number++) this.world.node(`n${number}`);
  }

  run<Result>(command: Command<Result>): Result {
    const outcome = command(this.world.state, commandContext(this.world.nowMs));
    applyChanges(this.world.state, outcome.changes);
    this.settle();
    return outcome.result;
  }

  settle(): void {
    this.world.run(20_000);
    applyChanges(this.world.state, recordUsedCopies(this.world.state));
    this.world.run(1_000);
  }

  /** The node that has the data of each per-replica volume, by volume name. */
  get volumeNodes(): Readonly<Record<string, string>> {
    const { volume, volumePin } = this.world.state;
    const own = [...volume.values()].filter(({ replica }) => replica !== undefined);
    return Object.fromEntries(
      own.map(({ id, name }) => [name, listsOf(volumePin.get(id))?.nodeIds.join() ?? ""]).sort(),
    );
  }

  /** The string "volume node" for each running task, sorted by slot. */
  get running(): readonly string[] {
    const [service] = this.world.state.service.values();
    const tasks = this.world.running(service?.id ?? "").filter(({ desired }) => desired === "running");
    return tasks.sort((a, b) => a.slot - b.slot).map(({ volumes, nodeId }) => `${volumes.join()} ${nodeId}`);
  }
}

function db(replicas: number, image = "db:v1"): ServiceSpec {
  return withPerReplicaVolumes(serviceOf("shop", "db", { replicas, image, volume: "shop_data" }));
}

function stack(replicas: number, image?: string): StackSpec {
  return stackOf("shop", [db(replicas, image)]);
}

describe("per-replica volumes", () => {
  test("per-replica volumes are spread over the nodes, each task gets its own volume again after an update, and agents treat them as ordinary volumes", () => {
    const shop = new Shop(3);
    expect(shop.run(deployStack(stack(3))).warnings).toEqual([]);
    const { volumeNodes } = shop;
    expect(Object.keys(volumeNodes)).toEqual(["shop_data.1", "shop_data.2", "shop_data.3"]);
    expect(new Set(Object.values(volumeNodes)).size).toBe(3);
    const expected = Object.entries(volumeNodes).map(([name, node]) => `${name} ${node}`);
    expect(shop.running).toEqual(expected);
    shop.run(deployStack(stack(3, "db:v2")));
    expect([shop.running, shop.volumeNodes]).toEqual([expected, volumeNodes]);
    const task = [...shop.world.state.task.values()].find(({ slot, desired }) => slot === 2 && desired === "running");
    if (task === undefined) expect.fail("there is no second replica");
    const work = taskAssignment(shop.world.state, task);
    expect(work.container.mounts).toEqual([
      { kind: "volume", volume: "shop_data.2", target: "/data", readOnly: false },
    ]);
    expect(work.volumes).toMatchObject([{ name: "shop_data.2", mustExist: true, checksDriver: true }]);
  });

  test("when the node with one per-replica volume is lost, the task that uses that volume waits while the service's other tasks keep running", () => {
    const shop = new Shop(3);
    shop.run(deployStack(stack(2)));
    const home = shop.volumeNodes["shop_data.1"] ?? "";
    shop.world.lose(shop.world.state.node.get(home)?.id ?? expect.fail("no home"));
    shop.settle();
    expect(shop.running).toEqual([`shop_data.2 ${shop.volumeNodes["shop_data.2"]}`]);
    const waiting = [...shop.world.state.task.values()].find(({ slot }) => slot === 1)?.waitReason;
    expect(waiting).toBe(`volume shop_data.1: its data is on ${home}, which is down`);
  });

  test("per-replica volumes keep their data after a scale-down, are reused after a scale-up, and are deleted only explicitly", () => {
    const shop = new Shop(3);
    shop.run(deployStack(stack(3)));
    const { volumeNodes } = shop;
    const { warnings } = shop.run(deployStack(stack(1)));
    expect(warnings).toEqual([
      "shop_db: shop_data.2, shop_data.3 keep their data for when you scale up again; `davit volume rm` deletes it",
    ]);
    expect(shop.volumeNodes).toEqual(volumeNodes);
    shop.run(scaleService({ ref: "shop_db", replicas: 2 }));
    expect(shop.running).toEqual([1, 2].map((slot) => `shop_data.${slot} ${volumeNodes[`shop_data.${slot}`]}`));
    expect(() => shop.run(removeVolume("shop_data.2", true))).toThrow("shop_db mounts it");
    shop.run(removeVolume("shop_data.3", true));
    expect(Object.keys(shop.volumeNodes)).toEqual(["shop_data.1", "shop_data.2"]);
    shop.run(removeStack({ name: "shop", volumes: false }));
    for (const { name } of [...shop.world.state.volume.values()].filter(({ replica }) => replica !== undefined))
      shop.run(removeVolume(name, true));
    expect(shop.world.state.volume.size).toBe(0);
  });

  test("a single per-replica volume can be moved without the others", () => {
    const shop = new Shop(3);
    shop.run(deployStack(stack(2)));
    const worldOf = (state: typeof shop.world.state) => ({ ...shop.world.world(), state });
    const free = [...shop.world.state.node.keys()].find((id) => !Object.values(shop.volumeNodes).includes(id)) ?? "";
    const move = (ref: string) => moveVolume({ ref, node: free, worldOf: worldOf as never });
    expect(() => shop.run(move("shop_data"))).toThrow("each replica has a volume of its own");
    shop.run(move("shop_data.2"));
    const [transfer] = shop.world.state.volumeTransfer.values();
    expect(transfer?.volumeIds.map((id) => shop.world.state.volume.get(id)?.name)).toEqual(["shop_data.2"]);
  });
});

test("a deploy is rejected if it asks for per-replica volumes or replication on a volume that cannot support them", () => {
  const shop = new Shop(1);
  const refusal = (spec: StackSpec): string => {
    try {
      deployStack(spec)(shop.world.state, commandContext(1));
    } catch (error) {
      return String(error);
    }
    return "accepted";
  };
  const [volume] = stack(1).volumes;
  if (volume === undefined) expect.fail("there is no volume");
  expect(refusal({ ...stack(1), volumes: [{ ...volume, external: true }] })).toContain(
    "cannot be combined with external",
  );
  expect(refusal({ ...stack(1), volumes: [{ ...volume, driverOpts: { device: "/srv", o: "bind" } }] })).toContain(
    "device",
  );
  expect(refusal(stackOf("shop", [{ ...db(1), mode: { kind: "global" } }]))).toContain("separate volume on each node");
  const { perReplica: _each, ...shared } = volume;
  const nfs = { type: "nfs", o: "addr=10.0.0.9", device: ":/x" };
  const copied = (changes: Partial<VolumeSpec>): string =>
    refusal({ ...stackOf("shop", []), volumes: [{ ...shared, copy: {}, ...changes }] });
  expect(copied({ copy: { everyMs: 1_000 } })).toContain("copy_every is too short");
  expect(copied({ driverOpts: nfs })).toContain("it is on a file server that every node can reach");
  expect(refusal({ ...stack(1), volumes: [shared] })).toContain("the mount and the volume disagree on perReplica");
  expect(refusal({ ...stack(1), volumes: [volume, { ...shared, name: "shop_data.7" }] })).toContain("shop_data.7");
  shop.run(deployStack(stackOf("shop", [serviceOf("shop", "db", { replicas: 1, volume: "shop_data" })])));
  expect(refusal(stack(1))).toContain("per_replica of a volume cannot change");
});

test("under random node and task events, a per-replica volume stays on its node and is used only by tasks with its replica number", async () => {
  const events = fc.array(
    anyEvent.filter(({ kind }) => kind !== "deploy" && kind !== "remove"),
    { minLength: 5, maxLength: 25 },
  );
  await fc.assert(
    fc.property(events, (happening) => {
      const story = new RandomScenario();
      const { model } = story;
      model.volume("own");
      const declared = model.state.volume.get("own");
      if (declared !== undefined) model.state.volume.set("own", { ...declared, perReplica: true });
      const own = withPerReplicaVolumes({ template: template({ volume: "own" }) });
      model.deploy("store", { kind: "replicated", replicas: 3 }, own.template);
      story.step(1_000);
      const volumeNodes = new Map([...model.state.volumePin].map(([id, pin]) => [id, listsOf(pin).nodeIds]));
      expect(volumeNodes.size).toBe(3);
      for (const event of happening) story.apply(event);
      story.heal();
      for (const [id, nodeIds] of volumeNodes) expect(listsOf(model.state.volumePin.get(id))?.nodeIds).toEqual(nodeIds);
      for (const { slot, volumes } of model.tasks("store")) expect(volumes).toEqual([`own.${slot}`]);
    }),
    { seed: 23, numRuns: 40 },
  );
});

// Tests what `on_lease_lost: stop` needs beyond the rules of one slot: nodes with a watchdog, fencing tokens, volumes
// whose data was given up, and the checks of a deployment.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId, type NodeId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { shouldAutoPromote } from "#core/commands/volumes/promote-volume-replica.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { LEASE_MS } from "#core/model/nodes/lease.ts";
import type { NodeStatus, Task } from "#core/model/records.ts";
import type { ContainerSpec, ServiceSpec, TaskTemplate } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const LEASED = { onLeaseLost: "stop", leaseMs: 30_000 } as const;
const EDGE_ONLY = [{ attribute: "node.edge", operator: "==", value: "true" }] as const;
/** The replacement delay of 42.16 s, from the moment at which the node counts as lost. */
const REST_OF_DELAY_MS = 42_160 - LEASE_MS;

function writer(more: Partial<TaskTemplate> = {}, volume?: string): ServiceSpec {
  return serviceOf("shop", "db", { replicas: 1, template: { ...LEASED, ...more }, ...(volume && { volume }) });
}

class Scene {
  readonly world = new WorldModel();
  #commands = 0;

  constructor(nodes = 3) {
    this.world.routesGeneration = 1;
    for (let number = 1; number <= nodes; number++) this.world.node(`n${number}`);
  }

  run<Result>(command: Command<Result>): Result {
    const outcome = command(this.world.state, commandContext(this.world.nowMs, `command ${++this.#commands}`));
    applyChanges(this.world.state, outcome.changes);
    return outcome.result;
  }

  deploy(...services: readonly ServiceSpec[]): readonly string[] {
    const { warnings } = this.run(deployStack(stackOf("shop", services)));
    this.advance(5_000);
    return warnings;
  }

  /** As in the coordinator, each commit creates a new generation. */
  advance(ms: number): void {
    const { world } = this;
    for (let passed = 0; passed < ms; passed += 500) {
      world.run(500);
      world.routesGeneration += 1;
      for (const id of world.state.node.keys())
        world.progress.set(asId(id), { routesApplied: world.routesGeneration, assignmentsApplied: 0 });
    }
    world.planUntilIdle();
  }

  /** The task of the service that is meant to run. */
  task(name = "db"): Task {
    const service = [...this.world.state.service.values()].find((one) => one.name === `shop_${name}`);
    return this.world.live(service?.id ?? "").at(-1) ?? expect.fail(`${name} has no task`);
  }

  progress(): ProgressView {
    return progressView(this.world.world(), this.task().serviceId, false);
  }

  loseNodeOfWriter(): NodeId {
    const nodeId = this.task().nodeId ?? expect.fail("the writer has no node");
    this.world.lose(nodeId);
    return nodeId;
  }

  forget(): void {
    this.run(abandonVolumeData({ ref: "data", isConnected: (id) => this.world.presence.get(id) === "ready" }));
  }

  report(nodeId: string, facts: Partial<NodeStatus>): void {
    const { watchdog: _, ...status } = this.world.state.nodeStatus.get(nodeId) ?? expect.fail("no such node");
    this.world.state.nodeStatus.set(nodeId, { ...status, ...facts });
  }
}

describe("placement", () => {
  test.each([
    [{}, "has no working watchdog for on_lease_lost: stop (its agent has none: run `davit upgrade`)"],
    [{ watchdog: { problem: "it does not run" } }, "has no working watchdog for on_lease_lost: stop (it does not run)"],
  ])("a task with a lease waits for a node with a working watchdog, and says why (%j)", (facts, reason) => {
    const scene = new Scene(1);
    scene.report("n1", facts);
    scene.deploy(writer(), serviceOf("shop", "web"));
    expect(scene.task().waitReason).toContain(reason);
    expect([scene.task().nodeId, scene.task("web").nodeId]).toEqual([undefined, "n1"]);
    scene.report("n1", { watchdog: {} });
    scene.advance(1_000);
    expect(scene.task().nodeId).toBe("n1");
  });

  test("a task waits for a node whose lease is not longer than its own, and says why", () => {
    const scene = new Scene(0);
    scene.world.edgeNode("pi1", "shop");
    const placement = { ...writer().template.placement, constraints: EDGE_ONLY };
    scene.deploy(writer({ placement }));
    expect(scene.task().waitReason).toContain(
      "has a lease of 60 s, which is longer than the task's (x-davit.lease: 30s)",
    );
    scene.world.edgeNode("pi2", "shop", { leaseMs: 30_000 });
    scene.advance(1_000);
    expect(scene.task().nodeId).toBe("pi2");
  });

  test("a deployment keeps waiting while a new node tests its watchdog, and fails if the test fails", () => {
    const scene = new Scene(1);
    scene.report("n1", { watchdog: { problem: "it is being tested", isTesting: true } });
    scene.deploy(writer());
    expect(scene.progress()).toMatchObject({ state: "unplaceable", done: false });
    scene.report("n1", { watchdog: { problem: "it does not run" } });
    expect(scene.progress()).toMatchObject({ state: "unplaceable", done: true });
  });

  test("a task with `on_lease_lost: stop` gets a higher fencing token each time it is placed, also after a restore of the coordinator, and other tasks get no token", () => {
    const scene = new Scene(4);
    const token = (name = "db"): string | undefined =>
      taskAssignment(scene.world.state, scene.task(name)).container.env["DAVIT_FENCING_TOKEN"];
    scene.deploy(writer(), serviceOf("shop", "web"));
    expect([token(), token("web")]).toEqual(["1000000000002", undefined]);
    scene.loseNodeOfWriter();
    scene.advance(45_000);
    expect(token()).toMatch(/^10000000000[89]\d$/);
    scene.world.epoch = 2;
    scene.world.routesGeneration = 1;
    scene.world.availability(scene.task().nodeId ?? expect.fail(), "drain");
    scene.advance(60_000);
    expect(token()).toMatch(/^2000000000\d{3}$/);
  });

  test("a service that is removed and deployed again waits for the lease of its old task on a lost node", () => {
    const scene = new Scene();
    scene.deploy(writer());
    const lostNode = scene.loseNodeOfWriter();
    scene.run(removeStack({ name: "shop", volumes: false }));
    scene.advance(1_000);
    scene.deploy(writer());
    scene.advance(REST_OF_DELAY_MS - 8_000);
    expect(scene.task().waitReason).toContain(`the old shop_db.1 on ${lostNode} stops first`);
    expect(scene.progress().done).toBe(false);
    scene.advance(4_000);
    expect(scene.task().nodeId).toBeDefined();
  });
});

describe("a volume whose data is given up", () => {
  const worker = serviceOf("shop", "worker", { replicas: 1, volume: "data" });

  test("after `volume forget`, no service mounts the volume until the lease of the task that last wrote to it has expired", () => {
    const scene = new Scene();
    scene.deploy(writer({}, "data"), worker);
    const lostNode = scene.loseNodeOfWriter();
    scene.forget();
    scene.advance(REST_OF_DELAY_MS - 1_000);
    for (const name of ["db", "worker"])
      expect(scene.task(name).waitReason).toBe(
        `the old shop_db.1 on ${lostNode} stops first: ${lostNode} is lost, and the old task may run there until its lease has expired`,
      );
    scene.advance(3_000);
    expect(scene.task().nodeId).toBeDefined();
    expect(scene.task("worker").nodeId).toBe(scene.task().nodeId);
  });

  test("after `volume forget`, the task that last wrote to the volume is marked to stop before any new task is placed, even if its lease expired long ago", () => {
    const scene = new Scene();
    scene.deploy(writer({}, "data"), worker);
    scene.loseNodeOfWriter();
    scene.world.nowMs += 600_000;
    scene.forget();
    scene.world.planUntilIdle();
    expect([scene.task().nodeId, scene.task("worker").nodeId]).toEqual([undefined, undefined]);
    scene.world.routesGeneration += 1;
    scene.world.planUntilIdle();
    expect([scene.task().nodeId, scene.task("worker").nodeId]).not.toContain(undefined);
  });

  test("a volume's second copy is promoted automatically only after the lease of the task that writes to the volume has expired", () => {
    const scene = new Scene();
    const { world } = scene;
    scene.deploy(writer({ leaseMs: 600_000 }, "data"));
    const [volume = expect.fail("no volume")] = world.state.volume.values();
    world.state.volume.set(volume.id, { ...volume, copy: { everyMs: 60_000, promoteMs: 3_600_000 } });
    const nodeId = asId<"node">(scene.loseNodeOfWriter() === "n1" ? "n2" : "n1");
    const replica = { id: volume.id, volumeIds: [volume.id], nodeId, snapshotAtMs: world.nowMs };
    world.nowMs += 600_000;
    expect(shouldAutoPromote(world.world(), replica, world.nowMs)).toBe(false);
    world.nowMs += 10_000;
    expect(shouldAutoPromote(world.world(), replica, world.nowMs)).toBe(true);
  });
});

describe("a deployment", () => {
  const container = (more: Partial<ContainerSpec>): Partial<TaskTemplate> => ({
    container: { ...template().container, ...more },
  });

  test.each([
    ["it must be from 20 s to 1 h", { leaseMs: 19_000 }],
    ["cgroup_parent is not possible", container({ runtime: { cgroupParent: "a.slice" } })],
    ["cpu_shares is not possible", container({ runtime: { cpuShares: 512 } })],
    ["blkio_config.weight is not possible", container({ runtime: { blkio: { weight: 100 } } })],
    ["remove the variable DAVIT_FENCING_TOKEN", container({ env: { DAVIT_FENCING_TOKEN: "1" } })],
  ])("a setting that conflicts with on_lease_lost: stop is refused: %s", (message, more) => {
    expect(() => new Scene().deploy(writer(more))).toThrow(message);
  });

  test("deploying a service whose tasks stop without a coordinator gives a warning only if the coordinator has no standby", () => {
    const deploy = deployStack(stackOf("shop", [writer(), serviceOf("shop", "web")]));
    const warnings = (hasStandby: boolean): readonly string[] =>
      deploy(new Scene().world.state, { ...commandContext(1), hasStandby }).result.warnings;
    expect(warnings(false)).toEqual([
      "shop_db: its tasks stop when no coordinator runs for 30 s, and the coordinator has no standby: `davit standby add NODE`",
    ]);
    expect(warnings(true)).toEqual([]);
  });

  test("changing `on_lease_lost` from `keep` to `stop` warns that the running tasks have no lease yet", () => {
    const scene = new Scene();
    const warning =
      "shop_db: its present tasks have no lease, so on_lease_lost: stop holds only once they have all stopped";
    scene.deploy(serviceOf("shop", "db", { replicas: 1 }));
    expect(scene.deploy(writer())).toContain(warning);
    scene.advance(20_000);
    expect(scene.deploy(writer({ leaseMs: 40_000 }))).not.toContain(warning);
  });
});

// Tests when a task's address can be reused: only after every node that is still in the cluster, even a silent one, has
// applied routes without it.

import { describe, expect, test } from "vitest";
import type { NodeId } from "#core/base/ids.ts";
import { WorldModel, template } from "#test/fakes/world-model.ts";

/** Returns a cluster of two nodes, and a function that makes nodes acknowledge a new routes generation. */
function twoNodeCluster(): {
  world: WorldModel;
  acknowledge: (...nodes: readonly NodeId[]) => void;
  n1: NodeId;
  n2: NodeId;
} {
  const world = new WorldModel();
  world.routesGeneration = 10;
  const [n1, n2] = [world.node("n1"), world.node("n2")];
  const acknowledge = (...nodes: readonly NodeId[]): void => {
    world.routesGeneration += 1;
    for (const id of nodes) world.progress.set(id, { assignmentsApplied: 0, routesApplied: world.routesGeneration });
  };
  acknowledge(n1, n2);
  return { world, acknowledge, n1, n2 };
}

function onN1(image: string) {
  const constraints = [{ attribute: "node.hostname", operator: "==", value: "n1" }] as const;
  return template({
    image,
    placement: { constraints, spreadOver: [], maxPerNode: 0, platforms: [] },
    restart: { condition: "any", delayMs: 1_000, maxAttempts: 0, windowMs: 0 },
  });
}

/** Stops all tasks of the service. The nodes in `by` acknowledge each routes change. */
function stopService(
  world: WorldModel,
  name: string,
  acknowledge: (...nodes: readonly NodeId[]) => void,
  ...by: NodeId[]
): void {
  world.scale(name, 0);
  for (let turn = 0; turn < 4; turn++) {
    world.planUntilIdle();
    acknowledge(...by);
    world.planUntilIdle();
    world.stepAgents();
  }
  world.planUntilIdle();
}

describe("reuse of task addresses", () => {
  test("a stopped task's IP address stays reserved until every node, even a lost one, has acknowledged a network configuration without it", () => {
    const { world, acknowledge, n1, n2 } = twoNodeCluster();
    world.deploy("web", { kind: "replicated", replicas: 1 }, onN1("web"));
    world.run(2_000);
    const [task] = world.tasks("web");
    expect(task?.address).toBe("10.210.1.10");
    world.lose(n2);
    stopService(world, "web", acknowledge, n1);
    expect(world.tasks("web")).toEqual([]);
    const freed = world.state.quarantinedAddress.get("10.210.1.10");
    expect(freed?.generation).toBeGreaterThan(11);
    acknowledge(n1);
    world.planUntilIdle();
    expect(world.state.quarantinedAddress.has("10.210.1.10")).toBe(true);
    world.reconnect(n2);
    world.planUntilIdle();
    expect(world.state.quarantinedAddress.has("10.210.1.10")).toBe(true);
    acknowledge(n2);
    world.planUntilIdle();
    expect(world.state.quarantinedAddress.has("10.210.1.10")).toBe(false);
    expect(world.plan()).toEqual([]);
  });

  test("a stopped task's IP address becomes reusable without waiting for an acknowledgement from a removed node", () => {
    const { world, acknowledge, n1, n2 } = twoNodeCluster();
    world.deploy("web", { kind: "replicated", replicas: 1 }, onN1("web"));
    world.run(2_000);
    world.lose(n2);
    stopService(world, "web", acknowledge, n1);
    world.state.node.delete(n2);
    world.planUntilIdle();
    expect(world.state.quarantinedAddress.size).toBe(0);
  });

  test("a stopped task's IP address stays reserved after the task's record is deleted", () => {
    const { world, n1 } = twoNodeCluster();
    world.deploy("web", { kind: "replicated", replicas: 1 }, onN1("web"));
    world.run(2_000);
    world.state.node.delete(n1);
    world.planUntilIdle();
    expect(world.tasks("web").every((task) => task.nodeId !== n1)).toBe(true);
    expect(world.state.quarantinedAddress.get("10.210.1.10")?.generation).toBe(world.routesGeneration + 1);
  });

  test("when all task addresses are reserved, a new task waits as long as a connected node may still route to those addresses", () => {
    const { world, acknowledge, n1, n2 } = twoNodeCluster();
    world.deploy("many", { kind: "replicated", replicas: 241 }, onN1("many"));
    world.run(2_000);
    world.scale("many", 0);
    world.planUntilIdle();
    acknowledge(n1, n2);
    stopService(world, "many", acknowledge, n1);
    world.deploy("web", { kind: "replicated", replicas: 1 }, onN1("web"));
    world.planUntilIdle();
    expect(world.tasks("web")[0]?.waitReason).toContain(
      "addresses stay reserved until all nodes have stopped routing to them",
    );
    acknowledge(n1, n2);
    world.planUntilIdle();
    expect(world.tasks("web")[0]).toMatchObject({ nodeId: n1, address: expect.stringMatching(/^10\.210\.1\./) });
  });

  test("when all free IP addresses are reserved only because a lost node may still route to them, the one that was freed first is reused", () => {
    const { world, acknowledge, n1, n2 } = twoNodeCluster();
    world.deploy("first", { kind: "replicated", replicas: 1 }, onN1("first"));
    world.deploy("many", { kind: "replicated", replicas: 240 }, onN1("many"));
    world.run(2_000);
    world.lose(n2);
    const address = world.tasks("first")[0]?.address;
    for (const name of ["first", "many"]) stopService(world, name, acknowledge, n1);
    acknowledge(n1);
    world.deploy("web", { kind: "replicated", replicas: 2 }, onN1("web"));
    world.run(2_000);
    const given = world.running("web").map((task) => task.address);
    expect(given).toHaveLength(2);
    expect(given[0]).toBe(address);
    expect(new Set(given).size).toBe(2);
    expect(world.plan()).toEqual([]);
  });
});

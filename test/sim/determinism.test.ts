// Tests that the same seed gives the same simulation. It simulates a lost node twice with one seed and once with
// another.

import { describe, expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { runSeed } from "./run-seed.ts";
import { Cluster } from "./world/cluster.ts";

/** Runs three replicas on three nodes, then powers off one node. */
function lostNode(seed: string): Cluster {
  const cluster = new Cluster({ seed, nodes: 3 });
  cluster.start();
  cluster.run(5_000);
  void cluster.machine.command(deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: 3 })])));
  cluster.run(20_000);
  cluster.nodes[1]?.powerOff();
  cluster.run(15_000);
  return cluster;
}

describe("a simulated cluster", () => {
  test("a simulated cluster replaces only the tasks of a node that lost power, and uses the node again when it returns", () => {
    const cluster = lostNode("lost");
    const running = cluster.nodes.map((host) => host.engine.running.length);
    expect(running.reduce((sum, one) => sum + one, 0)).toBe(3);
    expect(running[1]).toBe(0);
    cluster.nodes[1]?.powerOn();
    cluster.run(30_000);
    expect(cluster.nodes.map((host) => host.engine.running.length)).toEqual([1, 1, 1]);
  });

  test("a simulation repeats exactly with the same seed, and differs with another seed", () => {
    const first = lostNode("1").simulation;
    const second = lostNode("1").simulation;
    expect(second.journal.hash).toBe(first.journal.hash);
    expect(second.scheduler.count).toBe(first.scheduler.count);
    expect(lostNode("2").simulation.journal.hash).not.toBe(first.journal.hash);
  });

  test("a simulation of volumes repeats exactly with the same seed, and differs with another seed", () => {
    const hashOf = (seed: number): string => runSeed({ seed, isAboutVolumes: true, stormMs: 90_000 }).hash;
    const first = hashOf(1);
    expect(hashOf(1)).toBe(first);
    expect(hashOf(2)).not.toBe(first);
  });
});

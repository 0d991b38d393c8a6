// Tests that nodes update their routes without a coordinator after a container dies, a node dies or a link breaks. Each
// case runs with several seeds.

import { describe, expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const SEEDS = [1, 2, 3, 4, 5, 6];
/** The same peer report interval as on real machines. */
const INTERVAL_MS = 500;
const PROPAGATION_MS = 1_000;
const SILENT_MS = 4_000;
/** 1.25 s until a peer counts as silent, 0.9 s for two probes, and some time to apply the rules. */
const FAILOVER_MS = 2_400;

type Scenario = { readonly cluster: Cluster; readonly victim: Host; readonly others: readonly Host[] };

/** Starts a task on each node, then powers off the coordinator. */
function clusterWithoutCoordinator(seed: number, nodes = 4): Scenario {
  const cluster = new Cluster({ seed: `peers ${seed}`, nodes, drift: 0.002 });
  cluster.simulation.peerIntervalMs = INTERVAL_MS;
  cluster.start();
  cluster.run(3_000);
  void cluster.machine.command(deployStack(stackOf("shop", [serviceOf("shop", "web", { mode: { kind: "global" } })])));
  cluster.run(30_000);
  for (const host of cluster.nodes) expect(routedAddresses(host)).toHaveLength(nodes);
  cluster.machine.powerOff();
  cluster.run(20_000);
  const [victim, ...others] = cluster.nodes;
  if (victim === undefined) throw new Error("the cluster has nodes");
  return { cluster, victim, others };
}

/** Returns the addresses that a node's packet rules route to. */
function routedAddresses(host: Host): readonly string[] {
  return [...host.rules.table].flatMap(([address, { standing }]) => (standing === "in" ? [address] : [])).sort();
}

function addressOn(host: Host): string {
  return host.engine.running.flatMap((container) => container.request?.task.address ?? [])[0] ?? "";
}

describe.each(SEEDS)("routing without a coordinator (seed %i)", (seed) => {
  test("without a coordinator, all nodes keep routing traffic to healthy tasks", () => {
    const { cluster } = clusterWithoutCoordinator(seed);
    cluster.run(120_000);
    for (const host of cluster.nodes) expect(routedAddresses(host)).toHaveLength(4);
  });

  test("without a coordinator, all nodes stop routing to a dead container within a second, and resume once it is ready again", () => {
    const { cluster, victim } = clusterWithoutCoordinator(seed);
    const address = addressOn(victim);
    const container = victim.engine.running.find(({ request }) => request !== undefined);
    if (container === undefined) throw new Error("a task runs there");
    victim.engine.exit(container, 137);
    let isOut = false;
    cluster.run(
      PROPAGATION_MS,
      () => (isOut ||= cluster.nodes.every((host) => !routedAddresses(host).includes(address))),
    );
    expect(isOut).toBe(true);
    cluster.run(20_000);
    for (const host of cluster.nodes) expect(routedAddresses(host)).toContain(address);
  });

  test("without a coordinator, other nodes stop routing to a powered-off node's task within seconds, and resume when the node returns", () => {
    const { cluster, victim, others } = clusterWithoutCoordinator(seed);
    const address = addressOn(victim);
    victim.powerOff();
    cluster.run(FAILOVER_MS);
    for (const host of others) expect(routedAddresses(host)).toHaveLength(3);
    for (const host of others) expect(routedAddresses(host)).not.toContain(address);
    victim.powerOn();
    cluster.run(40_000);
    for (const host of cluster.nodes) expect(routedAddresses(host)).toContain(address);
  });

  test("without a coordinator, nodes keep routing to a container whose agent died, and stop when the container dies too", () => {
    const { cluster, victim, others } = clusterWithoutCoordinator(seed);
    const address = addressOn(victim);
    victim.isSupervised = false;
    victim.killAgent();
    cluster.run(30_000);
    for (const host of others) expect(routedAddresses(host)).toContain(address);
    const container = victim.engine.running.find(({ request }) => request !== undefined);
    if (container !== undefined) victim.engine.exit(container, 1);
    cluster.run(SILENT_MS);
    for (const host of others) expect(routedAddresses(host)).not.toContain(address);
  });

  test("without a coordinator, two nodes with traffic that cannot reach each other stop routing to each other's tasks, while other nodes route to both", () => {
    const { cluster, victim, others } = clusterWithoutCoordinator(seed);
    const [second, third] = others;
    if (second === undefined || third === undefined) throw new Error("four nodes were asked for");
    const { network } = cluster.simulation;
    for (const host of cluster.nodes) host.hasMeshTraffic = true;
    cluster.run(7_000);
    network.cut(victim.address, second.address);
    network.cut(second.address, victim.address);
    cluster.run(FAILOVER_MS);
    expect(routedAddresses(second)).not.toContain(addressOn(victim));
    expect(routedAddresses(victim)).not.toContain(addressOn(second));
    expect(routedAddresses(third)).toHaveLength(4);
    network.heal(victim.address);
    cluster.run(SILENT_MS);
    expect(routedAddresses(second)).toHaveLength(4);
    expect(routedAddresses(victim)).toHaveLength(4);
  });
});

describe("idle nodes, which watch only the next node of a ring", () => {
  function framesPerMinute(cluster: Cluster): readonly number[] {
    for (const host of cluster.nodes) host.peerFrameCount = 0;
    cluster.run(60_000);
    return cluster.nodes.map((host) => host.peerFrameCount);
  }

  function inRingOrder({ nodes }: Cluster): readonly Host[] {
    return nodes.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  }

  test("among ten nodes, each exchanges two heartbeats a second, and more only while it has traffic", () => {
    const { cluster, victim } = clusterWithoutCoordinator(1, 10);
    // With each peer, a node exchanges four more heartbeats a minute, and the challenges of about two test connections.
    const idleLimit = 2 * 61 + 9 * (4 + 3);
    expect(Math.max(...framesPerMinute(cluster))).toBeLessThanOrEqual(idleLimit);
    victim.hasMeshTraffic = true;
    expect(framesPerMinute(cluster)[0]).toBeGreaterThan(9 * 55);
    victim.hasMeshTraffic = false;
    cluster.run(65_000);
    expect(Math.max(...framesPerMinute(cluster))).toBeLessThanOrEqual(idleLimit);
  });

  test("among five nodes, each link is tested by one of its ends every 28 seconds, and by the other every five minutes", () => {
    const { cluster } = clusterWithoutCoordinator(1, 5);
    cluster.run(60_000);
    for (const host of cluster.nodes) host.peerDialCount = 0;
    cluster.run(600_000);
    for (const { peerDialCount } of cluster.nodes) {
      expect(peerDialCount).toBeGreaterThanOrEqual(2 * 20 + 2 * 2);
      expect(peerDialCount).toBeLessThanOrEqual(2 * 22 + 2 * 2);
    }
  });

  test("nodes without tasks exchange no heartbeats", () => {
    const cluster = new Cluster({ seed: "no tasks", nodes: 3 });
    cluster.simulation.peerIntervalMs = INTERVAL_MS;
    cluster.start();
    cluster.run(20_000);
    expect(Math.max(...framesPerMinute(cluster))).toBeLessThanOrEqual(2 * 2 * 2 * 2);
  });

  test("when neighbours in the ring die one after the other, all nodes stop routing to each as fast as to the first", () => {
    const { cluster } = clusterWithoutCoordinator(1, 6);
    for (const victim of inRingOrder(cluster).slice(0, 4)) {
      victim.powerOff();
      cluster.run(FAILOVER_MS);
      const survivors = cluster.nodes.filter(({ isUp }) => isUp);
      for (const host of survivors) expect(routedAddresses(host)).toEqual(survivors.map(addressOn).sort());
      cluster.run(10_000);
    }
  });

  test("when three neighbours in the ring die at once, all nodes stop routing to them within seconds", () => {
    const { cluster } = clusterWithoutCoordinator(1, 6);
    const ring = inRingOrder(cluster);
    for (const victim of ring.slice(0, 3)) victim.powerOff();
    cluster.run(FAILOVER_MS + 2 * INTERVAL_MS);
    for (const host of ring.slice(3)) expect(routedAddresses(host)).toEqual(ring.slice(3).map(addressOn).sort());
  });

  test("two idle nodes that are no neighbours in the ring notice a broken link between them within 35 seconds", () => {
    const { cluster } = clusterWithoutCoordinator(1, 4);
    const [first, , third] = inRingOrder(cluster);
    if (first === undefined || third === undefined) throw new Error("four nodes were asked for");
    cluster.simulation.network.cut(first.address, third.address);
    cluster.simulation.network.cut(third.address, first.address);
    cluster.run(35_000);
    expect(routedAddresses(first)).not.toContain(addressOn(third));
    expect(routedAddresses(third)).not.toContain(addressOn(first));
  });
});

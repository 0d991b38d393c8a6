// Simulates a replaced coordinator whose host boots again and at first reaches only some nodes. The majority of the
// nodes decides which coordinator keeps running.

import { expect, test } from "vitest";
import { confirmDead } from "#core/commands/nodes/nodes.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Cluster } from "./world/cluster.ts";
import type { CoordinatorMachine } from "./world/coordinator-machine.ts";
import type { Host } from "./world/host.ts";

type Split = { readonly cluster: Cluster; readonly old: CoordinatorMachine; readonly first: Host };

/**
 * Creates a partition in which n1 accepts the old coordinator and all other nodes the new one, then heals it.
 * `beforeHealing` runs during the partition.
 */
function split(nodes: number, beforeHealing: (cluster: Cluster) => void = () => {}): Split {
  const cluster = new Cluster({ seed: `old coordinator ${nodes}`, nodes });
  const { machine, simulation } = cluster;
  const [first, ...others] = cluster.nodes;
  if (first === undefined) throw new Error("a cluster has nodes");
  cluster.start();
  cluster.run(3_000);
  void machine.command(deployStack(stackOf("shop", [serviceOf("shop", "web", { replicas: nodes })])));
  cluster.run(20_000);
  const old = cluster.addStaleCoordinator(machine.file.copy());
  simulation.network.isolate(first.address);
  simulation.network.isolate(old.address);
  machine.kill();
  cluster.run(20_000);
  simulation.network.healAll();
  for (const from of [old, first])
    for (const to of [machine, ...others]) simulation.network.cut(from.address, to.address);
  old.start();
  // after several restarts, the old coordinator's epoch is higher than the new one's
  for (let start = 0; start < 3; start++) {
    old.kill();
    cluster.run(3_000);
  }
  beforeHealing(cluster);
  simulation.network.healAll();
  cluster.run(40_000);
  return { cluster, old, first };
}

function readyNodes({ nodes }: Cluster, machine: CoordinatorMachine): readonly string[] {
  return nodes.filter(({ id }) => machine.running?.coordinator.isReady(id) === true).map(({ name }) => name);
}

function containersOf({ nodes }: Cluster): readonly string[] {
  return nodes.flatMap(({ engine }) => engine.running.map(({ id }) => id));
}

/** Deploys a service with a task on each node, and returns the nodes that run it. */
function deployEverywhere(cluster: Cluster, machine: CoordinatorMachine = cluster.machine): readonly string[] {
  void machine.command(deployStack(stackOf("more", [serviceOf("more", "all", { mode: { kind: "global" } })])));
  cluster.run(30_000);
  return cluster.nodes
    .filter(({ engine }) => engine.running.some(({ request }) => request?.task.serviceName === "more_all"))
    .map(({ name }) => name);
}

test("when two coordinators compete, the one accepted by two of three nodes keeps working and the other exits", () => {
  const { cluster, old } = split(3);
  expect(cluster.machine.refused).toBeUndefined();
  expect(old.refused).toContain("2 of 3 nodes (n2, n3)");
  expect(deployEverywhere(cluster)).toEqual(["n2", "n3"]);
});

test("when a node rejects the coordinator, the command that repairs the node appears in the node's status message and in a single event", () => {
  const { cluster, first } = split(3);
  const refusal = cluster.running?.coordinator.refusalReasonOf(first.id);
  expect(refusal).toContain("run as root on n1: `cd /var/lib/davit && rm -rf epoch.json work.json routes.json");
  expect(cluster.running?.coordinator.statusMessageOf(first.id)).toBe(refusal);
  const events = cluster.machine.file.events.filter(({ type }) => type === "node.refused");
  expect(events.map(({ message }) => message)).toEqual([`n1 ${refusal}`]);
});

test("a node that was repaired after rejecting its coordinator accepts new tasks, even though its previous coordinator had a higher epoch", () => {
  const { cluster, first } = split(3, (apart) => {
    void apart.oldMachines[0]?.command(deployStack(stackOf("stale", [serviceOf("stale", "web")])));
    apart.run(10_000);
  });
  expect(first.core?.assignments.version?.epoch).toBeGreaterThan(cluster.running?.epoch ?? Infinity);
  first.forgetCoordinator();
  cluster.run(30_000);
  expect(cluster.running?.coordinator.refusalReasonOf(first.id)).toBeUndefined();
  expect(deployEverywhere(cluster)).toEqual(["n1", "n2", "n3"]);
});

test("a coordinator can restart while one node rejects it, as long as most nodes accept it", () => {
  const { cluster } = split(3);
  cluster.machine.kill();
  cluster.run(4_000);
  expect(readyNodes(cluster, cluster.machine)).toEqual(["n2", "n3"]);
});

test("a coordinator exits if the cluster's only node refuses the coordinator", () => {
  const { cluster, old } = split(1);
  expect(cluster.machine.refused).toContain("1 of 1 nodes (n1)");
  expect(readyNodes(cluster, old)).toEqual(["n1"]);
});

test("when two nodes each accept a different coordinator, both coordinators wait and change nothing until one node is repaired", () => {
  const { cluster, old, first } = split(2);
  const before = containersOf(cluster);
  expect([cluster.machine.refused, old.refused]).toEqual([undefined, undefined]);
  expect(old.running?.coordinator.statusMessageOf(first.id)).toContain("(1 of 2 do; refused by n2)");
  expect(cluster.nodes.map(({ id }) => old.running?.coordinator.coordinatorPauseOf(id)?.isAcceptedByNode)).toEqual([
    true,
    false,
  ]);
  expect(deployEverywhere(cluster, old)).toEqual([]);
  expect(deployEverywhere(cluster)).toEqual([]);
  expect(containersOf(cluster)).toEqual(before);
  old.isSupervised = false;
  old.kill();
  first.forgetCoordinator();
  expect(deployEverywhere(cluster)).toEqual(["n1", "n2"]);
});

test("when two coordinators are each accepted by one node, confirming one of those nodes dead ends the tie", () => {
  const { cluster } = split(2);
  void cluster.machine.command(confirmDead({ ref: "n1", isConnected: false }));
  expect(deployEverywhere(cluster)).toEqual(["n2"]);
});

test("an outdated coordinator changes nothing while the node that would break a tie is off, and exits once that node rejects the coordinator", () => {
  const { cluster, old } = split(3, ({ nodes }) => nodes[2]?.powerOff());
  expect(old.refused).toBeUndefined();
  expect(deployEverywhere(cluster, old)).toEqual([]);
  cluster.nodes[2]?.powerOn();
  cluster.run(40_000);
  expect(old.refused).toBeDefined();
  expect(readyNodes(cluster, cluster.machine)).toEqual(["n2", "n3"]);
});

test("a coordinator keeps working when one of the nodes that accepted it is confirmed dead", () => {
  const { cluster } = split(3);
  cluster.nodes[2]?.powerOff();
  cluster.run(20_000);
  void cluster.machine.command(confirmDead({ ref: "n3", isConnected: false }));
  expect(deployEverywhere(cluster)).toEqual(["n2"]);
});

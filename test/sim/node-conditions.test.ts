// Simulates nodes whose disk, memory, mesh or ingress fails. The tests read the stored conditions and the containers.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { type ServiceChanges, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const SETTLE_MS = 60_000;

function setDiskFull({ engine }: Host, isDiskFull: boolean): void {
  engine.trouble = { ...engine.trouble, isDiskFull };
}

const FAULTS: Readonly<Record<string, (host: Host, isActive: boolean) => void>> = {
  disk: setDiskFull,
  memory: (host, isActive) => void (host.isMemoryLow = isActive),
  ingress: (host, isActive) => void (host.rules.isIngressPortTaken = isActive),
  mesh: (host, isActive) => void (host.dropsMeshInput = isActive),
};

function start(nodes = 3): { readonly cluster: Cluster; readonly host: Host } {
  const cluster = new Cluster({ seed: "node conditions", nodes });
  cluster.start();
  cluster.run(20_000);
  return { cluster, host: cluster.nodes[1] ?? expect.fail("there is a second node") };
}

function deploy(cluster: Cluster, changes: ServiceChanges): void {
  void cluster.machine.command(deployStack(stackOf("shop", [serviceOf("shop", "web", changes)])));
  cluster.run(20_000);
}

function conditionsOf({ nodes, state }: Cluster): readonly string[] {
  return nodes.flatMap(({ id, name }) =>
    Object.keys(state.nodeStatus.get(id)?.conditions ?? {}).map((condition) => `${name} ${condition}`),
  );
}

function hostsWithContainers({ nodes }: Cluster): readonly Host[] {
  return nodes.filter(({ engine }) => engine.running.length > 0);
}

test.each(Object.entries(FAULTS))(
  "a node has the condition %s while the fault lasts, also across restarts, and is the last choice for new tasks",
  (name, setFault) => {
    const { cluster, host } = start();
    setFault(host, true);
    cluster.run(SETTLE_MS);
    expect(conditionsOf(cluster)).toEqual([`n2 ${name}`]);
    host.killAgent();
    cluster.machine.kill();
    cluster.run(SETTLE_MS, () => conditionsOf(cluster).length !== 1);
    expect(conditionsOf(cluster)).toEqual([`n2 ${name}`]);
    deploy(cluster, { replicas: 3 });
    expect([...cluster.state.task.values()].filter(({ nodeId }) => nodeId === host.id)).toEqual([]);
    setFault(host, false);
    cluster.run(SETTLE_MS);
    expect(conditionsOf(cluster)).toEqual([]);
  },
);

test("when port 80 is in use, the node reports this as the reason for its 'ingress' condition, and reports no additional network error", () => {
  const { cluster, host } = start();
  host.rules.isIngressPortTaken = true;
  cluster.run(SETTLE_MS);
  const { conditions, networkError } = cluster.state.nodeStatus.get(host.id) ?? {};
  expect([conditions?.ingress?.reason, networkError]).toEqual(["port 80 is taken by nginx", undefined]);
});

test("a node keeps reporting a condition while the fault behind it comes and goes every few seconds", () => {
  const { cluster, host } = start();
  for (let round = 0; round < 5; round++)
    for (const isFull of [true, false]) {
      setDiskFull(host, isFull);
      cluster.run(6_000);
      expect(conditionsOf(cluster)).toEqual(["n2 disk"]);
    }
});

test.each([2, 3])(
  "in a cluster of %i nodes, none reports the 'mesh' condition when a peer is off for a while and then returns",
  (nodes) => {
    const { cluster, host } = start(nodes);
    const hasMeshCondition = (): boolean => conditionsOf(cluster).some((text) => text.endsWith("mesh"));
    host.powerOff();
    cluster.run(2 * SETTLE_MS, hasMeshCondition);
    host.powerOn();
    cluster.run(SETTLE_MS, hasMeshCondition);
    expect(conditionsOf(cluster)).toEqual([]);
  },
);

test("in a two-node cluster, the node whose firewall drops incoming packets gets the 'mesh' condition", () => {
  const { cluster, host } = start(2);
  host.dropsMeshInput = true;
  cluster.run(SETTLE_MS);
  expect(conditionsOf(cluster)).toEqual(["n2 mesh"]);
});

test.each([0, 1, 2])(
  "in an idle cluster of three, a node whose firewall drops incoming packets gets the 'mesh' condition while node %i is off",
  (index) => {
    for (const offset of [1, 2]) {
      const { cluster } = start();
      const host = cluster.nodes[(index + offset) % 3] ?? expect.fail("there are three nodes");
      cluster.nodes[index]?.powerOff();
      cluster.run(SETTLE_MS);
      host.dropsMeshInput = true;
      cluster.run(SETTLE_MS + 5_000);
      expect(conditionsOf(cluster)).toEqual([`${host.name} mesh`]);
    }
  },
);

/** Fills the disk of the node that runs the only task, and kills the task's container. Returns that node. */
function killOnFullDisk(cluster: Cluster): Host {
  const [home = expect.fail("the task runs")] = hostsWithContainers(cluster);
  setDiskFull(home, true);
  for (const container of home.engine.running) home.engine.exit(container, 137, false);
  cluster.run(SETTLE_MS);
  return home;
}

test("when a node cannot create a task's container, the task moves to another node", () => {
  const { cluster } = start();
  deploy(cluster, { replicas: 1 });
  const home = killOnFullDisk(cluster);
  expect(hostsWithContainers(cluster).map((host) => host === home)).toEqual([false]);
  expect([...cluster.state.taskStatus.values()][0]?.reason).toMatch(/^the node's disk is full/);
});

test("once a node's disk has free space again, the node gets tasks of the service that had failed there", () => {
  const { cluster } = start();
  deploy(cluster, { replicas: 1 });
  const home = killOnFullDisk(cluster);
  setDiskFull(home, false);
  cluster.run(SETTLE_MS);
  deploy(cluster, { replicas: 3 });
  expect(hostsWithContainers(cluster)).toHaveLength(3);
});

test("when a node cannot create a task's container, the task stays on that node if it writes to a host folder there", () => {
  const { cluster } = start();
  const mounts = [{ kind: "bind", source: "/srv/db", target: "/data", readOnly: false, createSource: true }] as const;
  deploy(cluster, { replicas: 1, template: { container: { ...template().container, mounts } } });
  const home = killOnFullDisk(cluster);
  setDiskFull(home, false);
  cluster.run(2 * SETTLE_MS);
  expect(hostsWithContainers(cluster).map((host) => host === home)).toEqual([true]);
});

test("when no node can create a task's container, the task is moved only twice", () => {
  const { cluster } = start(5);
  for (const host of cluster.nodes) setDiskFull(host, true);
  deploy(cluster, { replicas: 1 });
  cluster.run(5 * SETTLE_MS);
  expect(cluster.state.task.size).toBe(3);
});

// Simulates a node whose Docker engine stops or hangs, with its containers either surviving or stopping too. The tests
// read the API views and the hosts' actual containers and packet rules.

import { describe, expect, test } from "vitest";
import { taskView } from "#api/views/base/task-views.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { updateNode } from "#core/commands/nodes/nodes.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { type ServiceChanges, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import { type SimContainer, NO_ENGINE_FAULTS } from "./fakes/machine-engine.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const REPORTED_MS = 10_000;
const REPLACED_MS = 30_000;
const HTTP_CHECK = { health: { ...template().health, probe: { kind: "http", port: 80, path: "/" } } } as const;

/** Ways in which an engine fails while its containers keep running. */
const OUTAGES = {
  stops: ({ engine }: Host) => engine.daemonDown(true),
  hangs: ({ engine }: Host) => void (engine.trouble = { ...NO_ENGINE_FAULTS, hangs: 1 }),
};

function web(changes: ServiceChanges = {}): ServiceSpec {
  return serviceOf("shop", "web", { replicas: 1, ...changes });
}

function deploy(cluster: Cluster, spec: ServiceSpec): void {
  void cluster.machine.command(deployStack(stackOf("shop", [spec])));
}

/** Starts three nodes with this service. `home` is the host that runs its container, `box`. */
function running(spec: ServiceSpec): {
  readonly cluster: Cluster;
  readonly home: Host;
  readonly container: SimContainer;
} {
  const cluster = new Cluster({ seed: "engine outage", nodes: 3 });
  cluster.start();
  cluster.run(3_000);
  deploy(cluster, spec);
  cluster.run(30_000);
  const home = cluster.nodes.find(({ engine }) => engine.running.length > 0);
  const container = home?.engine.running[0];
  if (home === undefined || container === undefined) throw new Error("the service does not run");
  return { cluster, home, container };
}

function repair({ engine }: Host): void {
  engine.trouble = NO_ENGINE_FAULTS;
  engine.daemonUp();
}

function isReported({ state }: Cluster, { id }: Host): boolean {
  return state.nodeStatus.get(id)?.conditions?.engine !== undefined;
}

/** Returns the tasks that should be running. */
function tasks({ running: coordinating, state }: Cluster): readonly TaskView[] {
  if (coordinating === undefined) throw new Error("no coordinator runs");
  const world = coordinating.coordinator.worldOf(state);
  return [...state.task.values()].filter(({ desired }) => desired === "running").map((task) => taskView(world, task));
}

function containers({ nodes }: Cluster): readonly SimContainer[] {
  return nodes.flatMap(({ engine }) => engine.running);
}

function healthyElsewhere(cluster: Cluster, { name }: Host): number {
  return tasks(cluster).filter(({ node, healthy }) => node !== name && healthy === true).length;
}

/** Returns the nodes whose packet rules route connections to this container. */
function routingTo({ nodes }: Cluster, { request }: SimContainer): readonly Host[] {
  return nodes.filter(({ rules }) => rules.table.get(request?.task.address ?? "")?.standing === "in");
}

function isServed(cluster: Cluster): boolean {
  return containers(cluster).some((container) => routingTo(cluster, container).length > 0);
}

describe.each(Object.entries(OUTAGES))("a Docker engine that %s while its containers keep running", (_, fail) => {
  test("a node reports a Docker outage within 10 s and gets no new tasks, while its existing container keeps running", () => {
    const { cluster, home, container: box } = running(web({ template: HTTP_CHECK }));
    fail(home);
    cluster.run(REPORTED_MS);
    expect(isReported(cluster, home)).toBe(true);
    deploy(cluster, web({ template: HTTP_CHECK, replicas: 4 }));
    cluster.run(120_000);
    expect(healthyElsewhere(cluster, home)).toBe(3);
    expect(tasks(cluster).filter(({ node }) => node === home.name)).toMatchObject([{ healthy: true, attempt: 1 }]);
    expect(routingTo(cluster, box)).toHaveLength(3);
    repair(home);
    cluster.run(60_000);
    expect(isReported(cluster, home)).toBe(false);
    expect(home.engine.running).toEqual([box]);
    expect(containers(cluster)).toHaveLength(4);
  });

  test("when a task's process dies during a Docker outage, the task leaves load balancing and is replaced elsewhere, and no duplicate remains afterwards", () => {
    const { cluster, home, container: box } = running(web());
    fail(home);
    home.engine.exit(box, 137);
    cluster.run(REPORTED_MS);
    expect(routingTo(cluster, box)).toEqual([]);
    expect(tasks(cluster)).toMatchObject([{ state: "failed", reason: expect.stringContaining("Docker does not") }]);
    cluster.run(REPLACED_MS - REPORTED_MS);
    expect(healthyElsewhere(cluster, home)).toBe(1);
    repair(home);
    expect(cluster.run(120_000, () => !isServed(cluster))).toBe(true);
    expect(containers(cluster)).toHaveLength(1);
    expect(tasks(cluster)).toMatchObject([{ healthy: true, reason: "" }]);
  });

  test("during a Docker outage, a task whose HTTP health check fails leaves load balancing and is replaced on another node", () => {
    const { cluster, home, container: box } = running(web({ template: HTTP_CHECK }));
    fail(home);
    cluster.run(REPORTED_MS);
    box.isSick = true;
    cluster.run(REPLACED_MS);
    expect(routingTo(cluster, box)).toEqual([]);
    expect(healthyElsewhere(cluster, home)).toBe(1);
    expect(tasks(cluster).filter(({ node }) => node === home.name)).toMatchObject([{ healthy: false }]);
    cluster.run(90_000);
    repair(home);
    cluster.run(60_000);
    expect(home.engine.running).toEqual([]);
    expect(containers(cluster)).toHaveLength(1);
  });

  test("tasks that were assigned to a node just before it reported a Docker outage start on other nodes", () => {
    const { cluster, home } = running(web());
    fail(home);
    deploy(cluster, web({ replicas: 6 }));
    cluster.run(1_000);
    expect(tasks(cluster).filter(({ node }) => node === home.name)).toHaveLength(2);
    cluster.run(REPLACED_MS);
    expect(healthyElsewhere(cluster, home)).toBe(5);
    repair(home);
    cluster.run(120_000);
    expect(containers(cluster)).toHaveLength(6);
  });

  test("draining a node during a Docker outage moves its running task, and the old container stops when Docker is back", () => {
    const { cluster, home, container: box } = running(web());
    fail(home);
    cluster.run(REPORTED_MS);
    void cluster.machine.command(updateNode({ ref: home.id, patch: { availability: "drain" } }));
    expect(cluster.run(20_000, () => !isServed(cluster))).toBe(true);
    expect(tasks(cluster).filter(({ node }) => node === home.name)).toEqual([]);
    expect(routingTo(cluster, box)).toEqual([]);
    repair(home);
    cluster.run(60_000);
    expect(home.engine.running).toEqual([]);
  });

  test("when an agent restarts during a Docker outage, it still reports the outage, keeps a running task, and notices when that task exits", () => {
    const { cluster, home, container: box } = running(web());
    fail(home);
    cluster.run(REPORTED_MS);
    home.killAgent();
    expect(cluster.run(60_000, () => !isReported(cluster, home) || tasks(cluster).length > 1)).toBe(true);
    expect(routingTo(cluster, box)).toHaveLength(3);
    home.engine.exit(box, 137);
    cluster.run(REPLACED_MS);
    expect(healthyElsewhere(cluster, home)).toBe(1);
  });
});

describe("an engine that stops together with its containers", () => {
  test("when Docker and its containers stop and Docker restarts within a few seconds, no task moves to another node", () => {
    const { cluster, home } = running(web());
    home.engine.daemonDown(false);
    cluster.run(8_000);
    repair(home);
    cluster.run(60_000);
    expect(cluster.state.task.size).toBe(1);
    expect(tasks(cluster)).toMatchObject([{ node: home.name, healthy: true }]);
  });

  test("a task with local data waits with a reason while Docker is stopped on its node, and then restarts on the same node", () => {
    const { cluster, home } = running(web({ volume: "shop_data" }));
    home.engine.daemonDown(false);
    cluster.run(300_000);
    const reason = `volume shop_data: its data is on ${home.name}, which is waiting for Docker to answer`;
    expect(tasks(cluster)).toMatchObject([{ state: "failed", reason }]);
    repair(home);
    cluster.run(20_000);
    expect(tasks(cluster)).toMatchObject([{ node: home.name, healthy: true, reason: "" }]);
  });

  test("when Docker stops on a node, a task there is replaced only after its replace_after delay", () => {
    const { cluster, home } = running({ ...web(), replaceAfterMs: 120_000 });
    home.engine.daemonDown(false);
    cluster.run(119_000);
    expect(tasks(cluster)).toHaveLength(1);
    cluster.run(20_000);
    expect(healthyElsewhere(cluster, home)).toBe(1);
  });

  test("draining a node where Docker has stopped replaces its tasks without waiting for their replace_after delay", () => {
    const { cluster, home } = running({ ...web(), replaceAfterMs: 120_000 });
    home.engine.daemonDown(false);
    cluster.run(REPORTED_MS);
    void cluster.machine.command(updateNode({ ref: home.id, patch: { availability: "drain" } }));
    cluster.run(15_000);
    expect(tasks(cluster)).toMatchObject([{ healthy: true }]);
  });

  test("a task is replaced on another node if Docker does not work after its host reboots", () => {
    const { cluster, home } = running(web());
    home.powerOff();
    home.powerOn();
    home.engine.daemonDown(false);
    cluster.run(REPLACED_MS);
    expect(isReported(cluster, home)).toBe(true);
    expect(healthyElsewhere(cluster, home)).toBe(1);
  });

  test("an update of a global service skips a node where Docker has stopped, and updates that node when Docker is back", () => {
    const global = (image: string): ServiceSpec => web({ mode: { kind: "global" }, image });
    const { cluster, home } = running(global("web:v1"));
    const images = (): unknown => containers(cluster).map(({ request }) => request?.task.container.image);
    home.engine.daemonDown(false);
    cluster.run(REPORTED_MS);
    deploy(cluster, global("web:v2"));
    cluster.run(60_000);
    expect(images()).toEqual(["web:v2", "web:v2"]);
    repair(home);
    cluster.run(60_000);
    expect(images()).toEqual(["web:v2", "web:v2", "web:v2"]);
  });
});

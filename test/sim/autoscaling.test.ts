// Simulates autoscaling with the real controller, planner and agents. The nodes' counters come from a model: the load
// is shared by the running containers, each of which also uses a whole core in its first seconds.

import { expect, test } from "vitest";
import { AutoscaleController } from "#coordinator/scheduler/autoscale-controller.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { UsageReading } from "#core/model/nodes/usage-counters.ts";
import type { Node, Service } from "#core/model/records.ts";
import type { AutoscaleSpec, ServiceSpec } from "#core/model/services/service-spec.ts";
import { type ServiceChanges, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { template, UPDATE } from "#test/fakes/world-model.ts";
import { Cluster, type ClusterOptions } from "./world/cluster.ts";

const MINUTE_MS = 60_000;
const START_UP_MS = 8_000;
const CORES_PER_REQUEST = 0.01;
const BY_REQUESTS = { min: 1, max: 12, requestsPerSecond: 50 };
const BY_CPU = { min: 1, max: 12, cpuCores: 0.5 };
const SIGNALS = [
  ["requests", BY_REQUESTS],
  ["CPU", BY_CPU],
] as const;

class LoadedCluster {
  readonly cluster: Cluster;
  /** Requests a second. They all enter at the last node. */
  rate = 0;
  /** Each second, the rate differs by up to this fraction. */
  noise = 0;
  areFiguresMissing = false;
  readonly readNodes = new Set<string>();
  #requests = 0;
  readonly #cpuSeconds = new Map<string, number>();

  constructor(options: Partial<ClusterOptions> = {}) {
    this.cluster = new Cluster({ seed: "autoscaling", nodes: 3, ...options });
    this.cluster.simulation.peerIntervalMs = 30_000;
    for (const machine of this.cluster.members)
      machine.moreControllers = (context) => [new AutoscaleController(context, async (node) => this.#read(node))];
    this.cluster.start();
    this.cluster.run(10_000);
  }

  deploy(autoscale: AutoscaleSpec, changes: ServiceChanges = {}, fields: Partial<ServiceSpec> = {}): void {
    const ingress = [{ host: "shop.test", path: "/", port: 80, tls: "off" }] as const;
    const spec = { ...serviceOf("shop", "web", { replicas: 1, ...changes }), ingress, autoscale, ...fields };
    void this.cluster.machine.command(deployStack(stackOf("shop", [spec])));
  }

  run(forMs: number): void {
    const { simulation, nodes } = this.cluster;
    for (let passedMs = 0; passedMs < forMs; passedMs += 1_000) {
      const rate = this.rate * (1 + this.noise * (2 * simulation.chance.fraction() - 1));
      const containers = nodes.flatMap(({ engine }) => engine.running);
      this.#requests += rate;
      for (const { id, startedMs = 0, request } of containers) {
        const startUp = simulation.nowMs - startedMs < START_UP_MS ? 1 : 0;
        const cores = startUp + (rate * CORES_PER_REQUEST) / containers.length;
        const limit = request?.task.resources.limits.cpus || Infinity;
        this.#cpuSeconds.set(id, (this.#cpuSeconds.get(id) ?? 0) + Math.min(cores, limit));
      }
      this.cluster.run(1_000);
    }
  }

  get service(): Service {
    return [...this.cluster.state.service.values()][0] ?? expect.fail("the service exists");
  }

  get runningCount(): number {
    return this.cluster.nodes.flatMap(({ engine }) => engine.running).length;
  }

  /** The counts that autoscaling has set, in order. */
  get steps(): readonly unknown[] {
    const events = this.cluster.machine.file.events.filter(({ type }) => type === "service.autoscaled");
    return events.map(({ data }) => data?.["to"]);
  }

  #read(node: Node): UsageReading {
    const { nodes, simulation } = this.cluster;
    const host = nodes.find(({ id }) => id === node.id) ?? expect.fail("the node has a host");
    this.readNodes.add(host.name);
    if (this.areFiguresMissing && host.engine.running.length > 0) throw new Error("connection refused");
    const tasks = host.engine.running.map(({ id, labels }) => [
      labels["davit.task"],
      { containerId: id, ageMs: 0, cpuSeconds: this.#cpuSeconds.get(id) ?? 0 },
    ]);
    return {
      bootId: host.bootId,
      bootMs: simulation.nowMs,
      node: {},
      tasks: Object.fromEntries(tasks),
      services: { [this.service.id]: { requests: host === nodes.at(-1) ? this.#requests : 0 } },
    };
  }
}

/** Returns a cluster whose service has the four tasks that its load needs. */
function steady(autoscale: AutoscaleSpec, options?: Partial<ClusterOptions>): LoadedCluster {
  const world = new LoadedCluster(options);
  world.rate = 200;
  world.deploy(autoscale, { replicas: 4 });
  world.run(MINUTE_MS);
  expect(world.runningCount).toBe(4);
  return world;
}

test.each(SIGNALS)("a steady load with noise changes nothing when the target is %s", (_name, autoscale) => {
  const world = steady(autoscale);
  world.noise = 0.25;
  world.run(15 * MINUTE_MS);
  expect(world.steps).toEqual([]);
});

test.each(["start-first", "stop-first"] as const)(
  "a %s update causes no growth, although each new task uses a whole core while it starts",
  (order) => {
    const world = steady(BY_CPU);
    world.deploy(BY_CPU, { image: "web:v2" }, { update: { ...UPDATE, order, parallelism: 2 } });
    world.run(3 * MINUTE_MS);
    expect(world.cluster.state.rollout.get(world.service.id)).toMatchObject({ toVersion: 2, state: "completed" });
    expect([world.steps, world.runningCount]).toEqual([[], 4]);
  },
);

test("an update whose tasks crash causes no growth, and no problem of autoscaling", () => {
  const world = steady(BY_CPU);
  world.cluster.simulation.programs.set("web:bad", { pullMs: 10, readyMs: 0, ends: { afterMs: 3_000, exitCode: 1 } });
  world.deploy(BY_CPU, { image: "web:bad" }, { update: { ...UPDATE, failureAction: "continue" } });
  world.run(11 * MINUTE_MS);
  expect([world.steps, world.service.scalingObstacle]).toEqual([[], undefined]);
});

test.each(SIGNALS)("missing figures for %s cause no shrinking, and become a problem", (_name, autoscale) => {
  const world = steady(autoscale);
  [world.rate, world.areFiguresMissing] = [0, true];
  world.run(11 * MINUTE_MS);
  expect(world.steps).toEqual([]);
  expect(world.service.scalingObstacle).toMatchObject({
    cause: "figures",
    reason: expect.stringMatching(/connection refused/),
  });
  world.areFiguresMissing = false;
  world.run(7 * MINUTE_MS);
  expect([world.steps, world.service.scalingObstacle]).toEqual([[2, 1], undefined]);
});

test("after an eightfold step of load, enough tasks run within 20 s, and no version is added", () => {
  const world = new LoadedCluster();
  world.rate = 50;
  world.deploy(BY_REQUESTS);
  world.run(MINUTE_MS + 2_000);
  world.rate = 400;
  world.run(20_000);
  expect([world.runningCount, world.service.version]).toEqual([8, 1]);
  world.run(2 * MINUTE_MS);
  expect(world.steps.at(-1)).toBe(8);
});

test("tasks at their CPU limit are doubled once for each measurement of all of them", () => {
  const world = new LoadedCluster();
  const { resources } = template();
  world.rate = 180;
  world.deploy(BY_CPU, { template: { resources: { ...resources, limits: { ...resources.limits, cpus: 0.52 } } } });
  world.run(3 * MINUTE_MS);
  expect(world.steps).toEqual([2, 4]);
});

test("with a target for CPU, only the nodes that run the service are read", () => {
  const world = new LoadedCluster();
  world.run(MINUTE_MS);
  expect(world.readNodes.size).toBe(0);
  world.deploy(BY_CPU);
  world.run(MINUTE_MS);
  expect(world.readNodes.size).toBe(1);
});

test("a standby that takes over keeps the count, and does not shrink for five minutes", () => {
  const world = steady(BY_REQUESTS, { hasStandby: true, hasOldAgents: false });
  const primary = world.cluster.machine;
  world.rate = 0;
  world.run(2 * MINUTE_MS);
  primary.kill(20_000);
  world.run(5 * MINUTE_MS);
  expect(world.cluster.machine).not.toBe(primary);
  expect(world.service.mode).toMatchObject({ replicas: 4 });
  world.run(2 * MINUTE_MS);
  expect(world.service.mode).toMatchObject({ replicas: 1 });
});

test("the count does not change while canaries wait for their promotion", () => {
  const world = steady(BY_REQUESTS);
  const strategy = { kind: "canary", canaries: { tasks: 1 }, weight: 100, holdMs: 2 * MINUTE_MS } as const;
  world.deploy(BY_REQUESTS, { image: "web:v2" }, { update: { ...UPDATE, strategy } });
  world.rate = 400;
  world.run(2 * MINUTE_MS);
  expect(world.steps).toEqual([]);
  world.run(MINUTE_MS);
  expect(world.steps).toEqual([8]);
});

test("a service that needs more than its maximum for ten minutes has a problem until a deployment raises it", () => {
  const world = steady({ ...BY_REQUESTS, max: 4 });
  world.rate = 300;
  world.run(9 * MINUTE_MS);
  expect(world.service.scalingObstacle).toBeUndefined();
  world.run(2 * MINUTE_MS);
  world.cluster.machine.kill();
  world.run(2 * MINUTE_MS);
  expect(world.service.scalingObstacle).toMatchObject({
    cause: "maximum",
    reason: expect.stringMatching(/it needs 6 tasks .* its max is 4/),
  });
  world.deploy(BY_REQUESTS);
  world.run(20_000);
  expect([world.steps, world.service.scalingObstacle]).toEqual([[6], undefined]);
});

test("a service grows only by the tasks that the nodes can take, and has a problem after ten minutes", () => {
  const world = new LoadedCluster();
  world.rate = 400;
  world.deploy(BY_REQUESTS, { template: { placement: { ...template().placement, maxPerNode: 1 } } });
  world.run(12 * MINUTE_MS);
  expect([world.steps, world.runningCount, world.cluster.state.task.size]).toEqual([[3], 3, 3]);
  expect(world.service.scalingObstacle).toMatchObject({
    cause: "room",
    reason: expect.stringMatching(/it needs 8 tasks/),
  });
});

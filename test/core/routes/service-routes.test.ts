// Tests a service's section of the routes: which tasks are endpoints, their state (`standing`: in, waiting or out), and
// the section's other fields.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import type { Task } from "#core/model/records.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { JOB, template, WorldModel } from "#test/fakes/world-model.ts";

const web = asId<"service">("web");

function running(replicas: number, from = template()): WorldModel {
  const world = new WorldModel();
  world.node("n1");
  world.node("n2");
  world.deploy("web", { kind: "replicated", replicas }, from);
  world.run(4_000);
  return world;
}

function routesOf(world: WorldModel): ServiceRoutes | undefined {
  return buildServiceSection(world.state, web, world.tasks("web"));
}

function standings(world: WorldModel): readonly string[] {
  return routesOf(world)?.endpoints.map((endpoint) => `${endpoint.slot} ${endpoint.standing}`) ?? [];
}

describe("endpoint state", () => {
  test("a task's load balancer endpoint has the state 'in' while the task is running and healthy, and 'waiting' otherwise", () => {
    const world = running(2);
    expect(standings(world)).toEqual(["1 in", "2 in"]);
    const [first, second] = world.tasks("web");
    world.status(first?.id ?? asId(""), { healthy: false });
    world.status(second?.id ?? asId(""), { state: "failed", attempt: 2 });
    expect(standings(world)).toEqual(["1 waiting", "2 waiting"]);
  });

  test("a running task's load balancer endpoint has the state 'waiting' until the task's first health check result", () => {
    const world = new WorldModel();
    world.node("n1");
    world.deploy("web", { kind: "replicated", replicas: 1 }, template());
    world.planUntilIdle();
    expect(standings(world)).toEqual(["1 waiting"]);
    world.stepAgents();
    expect(world.running("web")).toHaveLength(1);
    expect(standings(world)).toEqual(["1 waiting"]);
  });

  test("a deregistered task's endpoint has the state 'out', and stays listed until the container has stopped", () => {
    const world = running(1);
    world.routesGeneration = 5;
    world.scale("web", 0);
    world.plan();
    expect(world.tasks("web")[0]).toMatchObject({ desired: "running", deregistration: { routesGeneration: 6 } });
    expect(standings(world)).toEqual(["1 out"]);
    for (const id of world.presence.keys()) world.progress.set(id, { assignmentsApplied: 0, routesApplied: 6 });
    world.planUntilIdle();
    expect(world.tasks("web")[0]).toMatchObject({ desired: "shutdown" });
    expect(standings(world)).toEqual(["1 out"]);
    world.stepAgents();
    expect(standings(world)).toEqual([]);
  });

  test("a task's endpoint has the state 'waiting' while its node is lost, and 'in' again when the node returns", () => {
    const world = running(2);
    const lost = world.tasks("web")[0]?.nodeId ?? asId<"node">("");
    world.lose(lost);
    expect(standings(world)).toEqual(["1 waiting", "2 in"]);
    world.reconnect(lost);
    expect(standings(world)).toEqual(["1 in", "2 in"]);
  });

  test("connections to a task on a lost node are given up only once it is replaced and another task serves", () => {
    const world = running(2);
    const [first, second] = world.tasks("web").map((task) => present(task));
    const isAbandoned = () => routesOf(world)?.endpoints[0]?.isAbandoned === true;
    world.lose(first?.nodeId ?? asId(""));
    expect(isAbandoned()).toBe(false);
    world.state.task.set(first?.id ?? "", { ...present(first), desired: "shutdown" });
    expect(isAbandoned()).toBe(true);
    world.status(second?.id ?? asId(""), { healthy: false });
    expect(isAbandoned()).toBe(false);
  });

  test("a task on a lost node stays in load balancing if it was last reported ready and no task is ready elsewhere", () => {
    const world = running(2);
    const [first, second] = world.tasks("web");
    world.status(second?.id ?? asId(""), { healthy: false });
    for (const task of [first, second]) world.lose(task?.nodeId ?? asId(""));
    expect(standings(world)).toEqual(["1 in", "2 waiting"]);
    world.reconnect(second?.nodeId ?? asId(""));
    world.status(second?.id ?? asId(""), { healthy: true });
    expect(standings(world)).toEqual(["1 waiting", "2 in"]);
  });

  test("a task on a lost node is not in load balancing if it had already failed or been deregistered", () => {
    const world = running(2);
    const [first, second] = world.tasks("web");
    world.status(first?.id ?? asId(""), { state: "failed", attempt: 1 });
    world.state.task.set(second?.id ?? "", {
      ...present(second),
      deregistration: { startedAtMs: 0, routesGeneration: 1 },
    });
    for (const task of [first, second]) world.lose(task?.nodeId ?? asId(""));
    expect(standings(world)).toEqual(["1 waiting", "2 out"]);
  });

  test("a task on a lost node stays in load balancing if the only other ready task has weight 0", () => {
    const world = running(2);
    const [first, second] = world.tasks("web");
    world.state.task.set(second?.id ?? "", { ...present(second), weight: 0 });
    world.lose(first?.nodeId ?? asId(""));
    expect(standings(world)).toEqual(["1 in", "2 in"]);
  });

  test("a task's load balancer endpoint is dropped when the task's node is removed", () => {
    const world = running(2);
    world.state.node.delete(world.tasks("web")[0]?.nodeId ?? "");
    expect(standings(world)).toEqual(["2 in"]);
  });

  test("a job's task is never in load balancing, but the job is still a member of its networks", () => {
    const world = new WorldModel();
    world.node("n1");
    const mode = { kind: "replicated-job", completions: 1, concurrency: 1 } as const;
    world.deploy("web", mode, template({ networks: [{ network: "shop", aliases: [] }] }), {}, JOB);
    world.planUntilIdle();
    world.stepAgents();
    expect(standings(world)).toEqual(["1 out"]);
    expect(routesOf(world)?.networks).toEqual([{ network: "shop", aliases: [] }]);
  });
});

describe("the routes section of a service", () => {
  test("a service's network configuration includes its named container ports, with each name once per protocol", () => {
    const port = (target: number, protocol: "tcp" | "udp", ...names: readonly string[]) =>
      ({ target, published: { from: target, to: target }, protocol, mode: "ingress", names }) as const;
    const ports = [port(80, "tcp", "web", "http"), port(81, "tcp", "http"), port(53, "udp", "web")];
    expect(routesOf(running(1, template({ ports })))?.namedPorts).toEqual([
      { name: "web", port: 80, protocol: "tcp" },
      { name: "http", port: 80, protocol: "tcp" },
      { name: "web", port: 53, protocol: "udp" },
    ]);
  });

  test("a service's network configuration includes the networks of every service version that still has tasks", () => {
    const on = (...networks: readonly string[]) =>
      template({
        image: networks.join("+"),
        networks: networks.map((network) => ({ network, aliases: [`${network}-web`] })),
      });
    const world = running(2, on("a", "b"));
    world.deploy("web", { kind: "replicated", replicas: 2 }, on("b", "c"));
    expect(routesOf(world)?.networks.map(({ network }) => network)).toEqual(["a", "b", "c"]);
    world.run(20_000);
    expect(routesOf(world)?.networks).toEqual([
      { network: "b", aliases: ["b-web"] },
      { network: "c", aliases: ["c-web"] },
    ]);
  });

  test("a removed service stays in the network configuration, without its address, until its last task has stopped", () => {
    const world = running(1);
    const service = world.state.service.get("web");
    if (service !== undefined) world.state.service.set("web", { ...service, address: "10.210.224.1" });
    expect(routesOf(world)?.address).toBe("10.210.224.1");
    world.state.service.delete("web");
    world.plan();
    world.plan();
    expect(routesOf(world)).toMatchObject({ name: "web", endpoints: [{ standing: "out" }] });
    expect(routesOf(world)).not.toHaveProperty("address");
    world.run(4_000);
    expect(routesOf(world)).toBeUndefined();
  });

  test("a service with network mode `host` has no entry in the network configuration sent to nodes", () => {
    const from = template();
    const world = running(1, { ...from, container: { ...from.container, networkMode: "host" } });
    expect(world.running("web")).toHaveLength(1);
    expect(routesOf(world)).toBeUndefined();
  });
});

describe("additional DNS names", () => {
  const withHostname = (hostname: string): ServiceRoutes["names"] => {
    const from = template();
    return routesOf(running(1, { ...from, container: { ...from.container, hostname } }))?.names;
  };

  test("a container's host name becomes an additional DNS name of its service, unless it contains a dot or differs per task", () => {
    expect(withHostname("foo")).toEqual(["foo"]);
    expect(withHostname("shop.example.com")).toBeUndefined();
    expect(withHostname("web-{{.Task.Slot}}")).toBeUndefined();
    expect(routesOf(running(1))?.names).toBeUndefined();
  });
});

function present(task: Task | undefined): Task {
  if (task === undefined) expect.fail("no task");
  return task;
}
